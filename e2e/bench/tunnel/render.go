//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// render returns the report as plain text, at most 120 columns wide.
func render(r *result, list []comparison) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Spillway %s · %s · %s\n%s\n", r.Spillway, r.Go, r.Date.Format("2006-01-02 15:04 UTC"), r.Machine)
	if rounds := r.Comparisons[spillwayPods]; len(rounds) > 0 {
		fmt.Fprintf(&b, "All gateways: %s\n", rounds[0].Settings)
		fmt.Fprintf(&b, "%d rounds of alternating pairs, %g s per direction. a / b / c are quartiles; (a–b) is a 95 %% confidence interval.\n",
			r.Rounds, r.DurationSeconds)
		throughputTable(&b, r, list)
		ratioTable(&b, r, list)
		latencyTable(&b, r, list)
	}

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

// scenarioRows returns a row for each scenario of the comparisons. cells formats a scenario's samples in the first
// comparison that has it.
func scenarioRows(r *result, list []comparison, cells func(rounds []round, name string) string) []string {
	var rows []string
	seen := map[string]bool{}
	for _, c := range list {
		for _, name := range []string{c.baseline.name, c.subject.name} {
			if !seen[name] {
				seen[name] = true
				rows = append(rows, r.title(name)+"\t"+cells(r.Comparisons[c.subject.name], name))
			}
		}
	}

	return rows
}

func throughputTable(b *strings.Builder, r *result, list []comparison) {
	gigabits := func(s sample) float64 { return bitsPerSecond(s) / 1e9 }
	rows := scenarioRows(r, list, func(rounds []round, name string) string {
		return summarize(rounds, name, gigabits).format(2) + "\t" + summarize(rounds, name, cpuPerGB).format(2)
	})
	writeTable(b, "TCP, one connection", slices.Insert(rows, 0, "\tGb/s, mean of both directions\tCPU seconds per GB, all processes")...)
}

func ratioTable(b *strings.Builder, r *result, list []comparison) {
	rows := []string{"\tagainst\tpairs\tthroughput\tsingle pairs\tCPU per GB"}
	for _, c := range list {
		rounds := r.Comparisons[c.subject.name]
		throughput := compare(rounds, bitsPerSecond)
		baseline, _, _ := strings.Cut(r.title(c.baseline.name), ",")
		rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s\t%s\t%s", strings.TrimPrefix(r.title(c.subject.name), "spillway, "), baseline,
			throughput.count, throughput, throughput.pairs.format(2), compare(rounds, cpuPerGB)))
	}
	writeTable(b, "Ratios of spillway", rows...)
}

func latencyTable(b *strings.Builder, r *result, list []comparison) {
	list = slices.DeleteFunc(slices.Clone(list), func(c comparison) bool { return !c.latency })
	rows := scenarioRows(r, list, func(rounds []round, name string) string {
		return summarize(rounds, name, tcpMicros).format(0) + "\t" + summarize(rounds, name, udpMicros).format(0)
	})
	rounds := r.Comparisons[spillwayPods]
	rows = append(rows, fmt.Sprintf("spillway / wireguard-go\t%s\t%s", compare(rounds, tcpMicros), compare(rounds, udpMicros)))
	writeTable(b, "Round trips of 64 bytes, median, µs", slices.Insert(rows, 0, "\tTCP\tUDP")...)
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
	for _, rounds := range r.Comparisons {
		for _, round := range rounds {
			highest = max(highest, round.OtherCores)
		}
	}
	if r.Idle != nil {
		highest = max(highest, r.Idle.OtherCores)
	}
	return highest
}

func (q quartiles) format(decimals int) string {
	if math.IsNaN(q.median) {
		return "–"
	}
	return fmt.Sprintf("%.*f / %.*f / %.*f", decimals, q.lower, decimals, q.median, decimals, q.upper)
}

func (r ratio) String() string {
	switch {
	case math.IsNaN(r.value):
		return "–"
	case math.IsNaN(r.low):
		return fmt.Sprintf("%.2f ×", r.value)
	}
	return fmt.Sprintf("%.2f × (%.2f–%.2f)", r.value, r.low, r.high)
}
