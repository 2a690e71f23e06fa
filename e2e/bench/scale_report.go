//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// The targets of -scale apply to largePods pods, and to targetPods.
const (
	largePods   = 10000
	maxLargeMiB = 300
)

// renderScale returns the report as plain text, at most 120 columns wide.
func renderScale(r *result) string {
	var b strings.Builder
	writeHeader(&b, r)
	b.WriteString("One round. Pairs are consumer / provider. CPU and writes last until the token Secrets are gone. MiB are peaks.\n")
	var failed []string
	for _, dimension := range dimensions() {
		points := slices.DeleteFunc(slices.Clone(r.Points), func(p point) bool { return p.Dimension != dimension })
		if slices.ContainsFunc(points, func(p point) bool { return len(p.Samples) > 0 }) {
			scaleTimeTable(&b, dimension, points)
			scaleCostTable(&b, dimension, points)
		}

		for _, p := range points {
			if p.Error != "" {
				firstLine, _, _ := strings.Cut(p.Error, "\n")
				failed = append(failed, fmt.Sprintf("%s\t%.100s", p, firstLine))
			}
		}
	}

	if len(failed) > 0 {
		writeTable(&b, "Failed", failed...)
	}
	if rows := verdictRows(scaleVerdicts(r.Points)); len(rows) > 0 {
		writeTable(&b, "Targets", rows...)
	}

	fmt.Fprintf(&b, "\nOther programs used at most %.1f cores during a load.\nThe whole run took %.0f s.\n", maxOtherCores(r), r.TookSeconds)
	return b.String()
}

// stage returns the samples of both loads of a stage, and whether both were measured.
func (p point) stage(name string) (floor, spillway sample, ok bool) {
	i := slices.IndexFunc(p.Samples, func(s sample) bool { return s.Stage == name })
	if i < 0 || i+1 == len(p.Samples) {
		return sample{}, sample{}, false
	}
	return p.Samples[i], p.Samples[i+1], true
}

// rowName returns the size of the point and, unless it says the same, what the sample created.
func (p point) rowName(s sample) string {
	switch {
	case p.Dimension == dimensionPods:
		return fmt.Sprint(p.Size)
	case s.Stage == stagePods:
		return fmt.Sprintf("%d, %d pods", p.Size, s.Pods)
	}
	return fmt.Sprintf("%d, %s", p.Size, s.Stage)
}

func scaleTimeTable(b *strings.Builder, dimension string, points []point) {
	rows := []string{dimension + "\tReady: floor\tspillway\tratio\tgone: floor\tspillway\tratio\tSecrets gone"}
	for _, p := range points {
		for _, name := range []string{stageEmpty, stageServices, stagePods} {
			floor, spillway, ok := p.stage(name)
			if !ok {
				continue
			}

			cells := []string{p.rowName(spillway)}
			for _, metric := range []func(sample) float64{readySeconds, goneSeconds} {
				cells = append(cells, formatSeconds(metric(floor)), formatSeconds(metric(spillway)), formatRatio(metric(spillway)/metric(floor)))
			}

			if dimension == dimensionPeers {
				spillway.SecretsGoneSeconds = 0 // these pods have no tokens
			}
			rows = append(rows, strings.Join(append(cells, formatSeconds(spillway.SecretsGoneSeconds)), "\t"))
		}
	}
	writeTable(b, "Seconds, by "+dimension, rows...)
}

func scaleCostTable(b *strings.Builder, dimension string, points []point) {
	rows := []string{
		"\t\tCPU seconds\t\tMiB\t\twrites\tof\twatches",
		dimension + "\tload\tleader\tAPI server\tleader\tgateway\tby all\tSecrets\tadded",
	}
	for _, p := range points {
		for _, s := range p.Samples {
			consumer := s.Whole.Consumer
			provider := s.Whole.Provider
			rows = append(rows, fmt.Sprintf("%s\t%s\t%.1f / %.1f\t%.0f / %.0f\t%.0f / %.0f\t%.0f / %.0f\t%d / %d\t%d\t%d / %d", p.rowName(s), s.Load,
				consumer.CPUSeconds[roleLeader], provider.CPUSeconds[roleLeader], consumer.CPUSeconds[lab.APIServer], provider.CPUSeconds[lab.APIServer],
				s.PeakMiB.Consumer[roleLeader], s.PeakMiB.Provider[roleLeader], s.PeakMiB.Consumer[roleGateway], s.PeakMiB.Provider[roleGateway],
				sum(consumer.Writes), sum(provider.Writes), secretWrites(provider.Writes), sum(s.Watches.Consumer), sum(s.Watches.Provider)))
		}
	}
	writeTable(b, "Costs, by "+dimension, rows...)
}

// secretWrites counts the writes of Secrets with any verb, including failed ones.
func secretWrites(writes map[string]int64) int64 {
	var n int64
	for _, verb := range []string{"create", "update", "patch", "apply", "delete", "deletecollection"} {
		n += countAttempts(writes, verb+" secrets")
	}
	return n
}

func formatSeconds(seconds float64) string {
	if seconds == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", seconds)
}

// scaleVerdicts evaluates the targets of the points that were measured.
func scaleVerdicts(points []point) []verdict {
	var list []verdict
	baseCPU := math.NaN()
	for _, p := range points {
		if p.Dimension == dimensionNamespaces {
			list = append(list, watchVerdicts(p)...)
		}

		floor, spillway, ok := p.stage(stagePods)
		if !ok || p.Dimension != dimensionPods || (p.Size != targetPods && p.Size != largePods) {
			continue
		}

		list = append(list,
			verdict{p.String() + " Ready, against the floor", spillway.ReadySeconds / floor.ReadySeconds, maxFloorRatio, "%.2f ×"},
			verdict{p.String() + " gone, against the floor", spillway.GoneSeconds / floor.GoneSeconds, maxFloorRatio, "%.2f ×"})
		cpuPerPod := spillway.Whole.Consumer.CPUSeconds[roleLeader] / float64(p.Size)
		if p.Size == targetPods {
			baseCPU = cpuPerPod
			continue
		}

		list = append(list,
			verdict{p.String() + ", working set of the consumer's leader", spillway.PeakMiB.Consumer[roleLeader], maxLargeMiB, "%.0f MiB"},
			verdict{fmt.Sprintf("%s, its CPU per pod against %d pods", p, targetPods), cpuPerPod / baseCPU, 1, "%.2f ×"})
	}

	return list
}

// watchVerdicts evaluates the watches that open namespaces without pods cost the provider.
func watchVerdicts(p point) []verdict {
	var list []verdict
	if _, spillway, ok := p.stage(stageEmpty); ok {
		list = append(list, verdict{p.String() + ", watches in the peer for each empty one", float64(sum(spillway.Watches.Provider)) / float64(p.Size), 0, "%.2f"})
	}
	if _, spillway, ok := p.stage(stageServices); ok {
		watches := spillway.Watches.Provider
		others := sum(watches) - watches["services"] - watches["endpointslices"]
		list = append(list, verdict{p.String() + ", with a Service: watches of other kinds for each", float64(others) / float64(p.Size), 0, "%.2f"})
	}
	return list
}
