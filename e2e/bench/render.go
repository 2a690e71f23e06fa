//go:build linux

package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// render returns the report as plain text, at most 120 columns wide.
func render(r *result) string {
	var b strings.Builder
	writeHeader(&b, r)
	if !r.Outside {
		b.WriteString("Spillway from the chart, in pods on real nodes, tunnel up. Measured pods on simulated nodes, each with its token.\n")
	}

	fmt.Fprintf(&b, "%d rounds, loads taking turns. Seconds as min / median / max; ratios are medians of each round's ratio.\n", r.Rounds)
	overheadTable(&b, r.Overhead)
	if len(r.Samples) > 0 {
		loadTable(&b, r, "Until all pods are Ready", readySeconds)
		loadTable(&b, r, "Until all pods are gone", goneSeconds)
		secretsLine(&b, r)
		roundTripTable(&b, r)
	}

	onePodLine(&b, r)
	burstTable(&b, r.Burst)
	if !r.Outside && len(r.Samples) > 0 {
		writesTable(&b, r)
		spillwaydWritesTable(&b, r.Own)
		cpuTable(&b, r)
		memoryTable(&b, r)
	}

	verdictTable(&b, r)
	if !r.Outside {
		fmt.Fprintf(&b, "\nOther programs used at most %.1f cores during a load.", maxOtherCores(r))
	}

	fmt.Fprintf(&b, "\nThe whole run took %.0f s.\n", r.TookSeconds)
	return b.String()
}

func writeHeader(b *strings.Builder, r *result) {
	fmt.Fprintf(b, "Spillway %s · Kubernetes %s · %s · %s\n%s\n", r.Spillway, r.Kubernetes, r.Go, r.Date.Format("2006-01-02 15:04 UTC"), r.Machine)
}

// writeTable writes aligned columns; cells are separated by tabs.
func writeTable(b *strings.Builder, title string, rows ...string) {
	fmt.Fprintf(b, "\n%s\n", title)
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintf(w, "  %s\n", row)
	}
	_ = w.Flush() // a strings.Builder does not fail
}

func loadTable(b *strings.Builder, r *result, title string, metric func(sample) float64) {
	rows := []string{"pods\tplain\tfloor\tspillway\tspillway / floor\tspillway / plain\tfloor / plain"}
	for _, n := range r.Pods {
		formatRatioOf := func(a, baseline string) string {
			return formatRatio(medianRatio(r.byRound(a, n, 0, metric), r.byRound(baseline, n, 0, metric)))
		}
		rows = append(rows, fmt.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s", n,
			r.summarizeRounds(loadPlain, n, 0, metric), r.summarizeRounds(loadFloor, n, 0, metric), r.summarizeRounds(loadSpillway, n, 0, metric),
			formatRatioOf(loadSpillway, loadFloor), formatRatioOf(loadSpillway, loadPlain), formatRatioOf(loadFloor, loadPlain)))
	}
	writeTable(b, title, rows...)
}

func secretsLine(b *strings.Builder, r *result) {
	if r.Outside {
		return
	}
	n := r.Pods[len(r.Pods)-1]
	fmt.Fprintf(b, "\nUntil the token Secrets of %d pods are gone too: %s\n", n, r.summarizeRounds(loadSpillway, n, 0, secretsGoneSeconds))
}

func roundTripTable(b *strings.Builder, r *result) {
	if len(r.RoundTrips) < 2 {
		return
	}

	n := r.Pods[len(r.Pods)-1]
	rows := []string{"round trip\tReady\tagainst 0 ms\tgone\tagainst 0 ms"}
	for _, ms := range r.RoundTrips {
		against := func(metric func(sample) float64) string {
			return formatRatio(medianRatio(r.byRound(loadSpillway, n, ms, metric), r.byRound(loadSpillway, n, 0, metric)))
		}
		rows = append(rows, fmt.Sprintf("%.0f ms\t%.2f\t%s\t%.2f\t%s", ms,
			r.byRound(loadSpillway, n, ms, readySeconds)[1], against(readySeconds), r.byRound(loadSpillway, n, ms, goneSeconds)[1], against(goneSeconds)))
	}
	writeTable(b, fmt.Sprintf("%d pods, with a longer round trip to the provider's API server (first round)", n), rows...)
}

func onePodLine(b *strings.Builder, r *result) {
	offloaded := summarize(r.OnePodSeconds[loadSpillway])
	local := summarize(r.OnePodSeconds[loadPlain])
	if offloaded.n == 0 || local.n == 0 {
		return
	}
	const ms = 1000
	fmt.Fprintf(b, "\nOne pod until Ready, median of %d one after another: plain %.0f ms, spillway %.0f ms\n", offloaded.n, local.median*ms, offloaded.median*ms)
}

// writesTable prints the API writes of all clients at the largest pod count.
func writesTable(b *strings.Builder, r *result) {
	n := r.Pods[len(r.Pods)-1]
	perPod := func(load string, pick func(sample) *cost) string {
		s := r.summarizeRounds(load, n, 0, func(s sample) float64 { return float64(sum(pick(s).Writes)) / float64(n) })
		return fmt.Sprintf("%.1f", s.median)
	}
	var rows []string
	for _, load := range []string{loadPlain, loadFloor, loadSpillway} {
		rows = append(rows, strings.Join([]string{load, perPod(load, consumerStartCost), perPod(load, providerStartCost),
			perPod(load, consumerTotalCost), perPod(load, providerTotalCost)}, "\t"))
	}

	writeTable(b, fmt.Sprintf("API writes per pod by everyone (%d pods; all but leases)", n),
		append([]string{"load\tstart: consumer\tprovider\tstart and delete: consumer\tprovider"}, rows...)...)
}

// spillwaydWritesTable prints the API writes of spillwayd alone.
func spillwaydWritesTable(b *strings.Builder, own *spillwaydWrites) {
	if own == nil {
		return
	}

	line := func(where string, writes map[string]int64) string {
		var parts []string
		byCount := func(a, b string) int { return cmp.Or(cmp.Compare(writes[b], writes[a]), cmp.Compare(a, b)) }
		for _, name := range slices.SortedFunc(maps.Keys(writes), byCount) {
			parts = append(parts, fmt.Sprintf("%s %.2f", name, float64(writes[name])/float64(own.Pods)))
		}
		return where + "\t" + strings.Join(parts, ", ")
	}

	writeTable(b, fmt.Sprintf("API writes per pod by spillwayd alone, start and delete (%d pods, a pass of its own)", own.Pods),
		line("consumer", own.Consumer), line("provider", own.Provider))
}

// cpuTable prints the CPU time at the largest pod count.
func cpuTable(b *strings.Builder, r *result) {
	n := r.Pods[len(r.Pods)-1]
	rows := []string{"\tfloor\tspillway\tfloor\tspillway"}
	for _, row := range []struct {
		title      string
		components []string
	}{
		{roleLeader, []string{roleLeader}},
		{"standby replica and gateway agent", []string{roleStandby, roleGateway}},
		{"API server and etcd", []string{lab.APIServer, lab.Etcd}},
		{"controller-manager and scheduler", []string{lab.ControllerManager, lab.Scheduler}},
		{"simulated kubelets", []string{lab.Kwok}},
	} {
		for _, where := range []struct {
			name         string
			start, whole func(sample) *cost
		}{{"consumer", consumerStartCost, consumerTotalCost}, {"provider", providerStartCost, providerTotalCost}} {
			cells := []string{row.title + ", " + where.name}
			for _, pick := range []func(sample) *cost{where.start, where.whole} {
				for _, load := range []string{loadFloor, loadSpillway} {
					cells = append(cells, fmt.Sprintf("%.2f", r.summarizeRounds(load, n, 0, cpuSeconds(pick, row.components...)).median))
				}
			}
			rows = append(rows, strings.Join(cells, "\t"))
		}
	}
	writeTable(b, fmt.Sprintf("CPU seconds for %d pods (median): start, then start and delete", n), rows...)
}

// memoryTable prints the median working set at the largest pod count, and the peak.
func memoryTable(b *strings.Builder, r *result) {
	n := r.Pods[len(r.Pods)-1]
	peak := r.PeakWorkingSetMiB
	rows := []string{fmt.Sprintf("\tconsumer: %d pods Ready\tpeak\tprovider: %d pods Ready\tpeak", n, n)}
	for _, role := range roles() {
		consumer := r.summarizeRounds(loadSpillway, n, 0, func(s sample) float64 { return s.WorkingSetMiB.Consumer[role] })
		provider := r.summarizeRounds(loadSpillway, n, 0, func(s sample) float64 { return s.WorkingSetMiB.Provider[role] })
		rows = append(rows, fmt.Sprintf("%s\t%.0f\t%.0f\t%.0f\t%.0f", role, consumer.median, peak.Consumer[role], provider.median, peak.Provider[role]))
	}
	writeTable(b, "Working set of each container, MiB", rows...)
}

// verdictTable prints the targets that this run measured.
func verdictTable(b *strings.Builder, r *result) {
	rows := verdictRows(verdicts(r))
	if len(rows) == 0 {
		fmt.Fprintf(b, "\nThe targets are about %d pods (-n %d): this run cannot judge them.\n", targetPods, targetPods)
		return
	}
	writeTable(b, "Targets", rows...)
}

// verdictRows returns a table row for each target that was measured.
func verdictRows(verdicts []verdict) []string {
	var rows []string
	for _, v := range verdicts {
		if !math.IsNaN(v.value) {
			rows = append(rows, fmt.Sprintf("%s\t"+v.format+"\tat most "+v.format+"\t%s", v.name, v.value, v.limit, v.status()))
		}
	}
	return rows
}

func maxOtherCores(r *result) float64 {
	var highest float64
	if r.Burst != nil {
		highest = r.Burst.OtherCores
	}

	for _, s := range r.Samples {
		highest = max(highest, s.OtherCores)
	}

	for _, p := range r.Points {
		for _, s := range p.Samples {
			highest = max(highest, s.OtherCores)
		}
	}
	return highest
}

func (s summary) String() string {
	if s.n == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f / %.2f / %.2f", s.min, s.median, s.max)
}

func formatRatio(ratio float64) string {
	if math.IsNaN(ratio) {
		return "–"
	}
	return fmt.Sprintf("%.2f ×", ratio)
}
