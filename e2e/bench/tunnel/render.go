//go:build linux

package main

import (
	"fmt"
	"math"
	"strings"
	"text/tabwriter"
)

// render returns the report as plain text, at most 120 columns wide.
func render(r *result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Spillway %s · %s · %s\n%s\n", r.Spillway, r.Go, r.Date.Format("2006-01-02 15:04 UTC"), r.Machine)
	fmt.Fprintf(&b, "%d rounds, ways taking turns, %.0f s each way. Figures as min / median / max; ratios are medians of each round's ratio.\n",
		r.Rounds, r.DurationSeconds)
	throughputTable(&b, r)
	ratioTable(&b, r)
	latencyTable(&b, r)
	idleLine(&b, r.Idle)
	verdictTable(&b, r)
	fmt.Fprintf(&b, "\nOther programs used at most %.1f cores during a measurement.", maxOtherCores(r))
	fmt.Fprintf(&b, "\nThe whole run took %.0f s.\n", r.TookSeconds)
	return b.String()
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

// title returns the name of a scenario as tables show it.
func (r *result) title(name string) string {
	if name == manyPeers {
		return fmt.Sprintf("spillway, pod to pod, %d peers", r.Peers)
	}
	return strings.Replace(name, "bare", "wireguard-go", 1)
}

func throughputTable(b *strings.Builder, r *result) {
	if len(r.Samples) == 0 {
		return
	}
	const giga = 1e9
	rows := []string{"\tGb/s, both ways\tCPU seconds per GB, whole machine"}
	for _, sc := range scenarios() {
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s", r.title(sc.name),
			r.summarizeRounds(sc.name, func(s sample) float64 { return bitsPerSecond(s) / giga }), r.summarizeRounds(sc.name, cpuPerGB)))
	}
	writeTable(b, "TCP, one connection", rows...)
}

func ratioTable(b *strings.Builder, r *result) {
	if len(r.Samples) == 0 {
		return
	}
	rows := []string{"\tthroughput\tCPU per GB"}
	for _, pair := range [][2]string{
		{spillwayPods, barePods}, {spillwayGateways, bareGateways}, {spillwayPods, bareGateways}, {barePods, bareGateways},
		{manyPeers, spillwayPods}, {overlapping, spillwayPods}, {fromNode, spillwayPods},
	} {
		rows = append(rows, fmt.Sprintf("%s / %s\t%s\t%s", r.title(pair[0]), r.title(pair[1]),
			formatRatio(r.medianRatio(pair[0], pair[1], bitsPerSecond)), formatRatio(r.medianRatio(pair[0], pair[1], cpuPerGB))))
	}
	writeTable(b, "Against each other", rows...)
}

func latencyTable(b *strings.Builder, r *result) {
	if len(r.Samples) == 0 {
		return
	}
	rows := []string{"\tTCP\tUDP"}
	for _, name := range []string{barePods, spillwayPods, fromNode} {
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s", r.title(name), r.summarizeRounds(name, tcpMicros).roundedString(), r.summarizeRounds(name, udpMicros).roundedString()))
	}
	rows = append(rows, fmt.Sprintf("spillway / wireguard-go\t%s\t%s", formatRatio(r.medianRatio(spillwayPods, barePods, tcpMicros)), formatRatio(r.medianRatio(spillwayPods, barePods, udpMicros))))
	writeTable(b, "Round trips of 64 bytes, median, µs", rows...)
}

func idleLine(b *strings.Builder, i *idleUsage) {
	if i == nil {
		return
	}
	writeTable(b, fmt.Sprintf("A gateway with %d idle peers, probes running, over %.0f s", i.Peers, i.Seconds),
		fmt.Sprintf("processor\t%.2f %% of a core", i.CorePercent),
		fmt.Sprintf("anonymous memory\t%.0f MiB", i.AnonymousMiB))
}

// verdictTable prints the targets that this run measured.
func verdictTable(b *strings.Builder, r *result) {
	var rows []string
	for _, v := range verdicts(r) {
		if !math.IsNaN(v.value) {
			rows = append(rows, fmt.Sprintf("%s\t"+v.format+"\t%s "+v.format+"\t%s", v.name, v.value, v.comparison(), v.bound, v.status()))
		}
	}
	if len(rows) > 0 {
		writeTable(b, "Targets", rows...)
	}
}

func maxOtherCores(r *result) float64 {
	var highest float64
	for _, s := range r.Samples {
		highest = max(highest, s.OtherCores)
	}
	if r.Idle != nil {
		highest = max(highest, r.Idle.OtherCores)
	}
	return highest
}

func (s summary) String() string {
	if s.n == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f / %.2f / %.2f", s.min, s.median, s.max)
}

func (s summary) roundedString() string {
	if s.n == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f / %.0f / %.0f", s.min, s.median, s.max)
}

func formatRatio(ratio float64) string {
	if math.IsNaN(ratio) {
		return "–"
	}
	return fmt.Sprintf("%.2f ×", ratio)
}
