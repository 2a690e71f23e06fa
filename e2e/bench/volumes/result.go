//go:build linux

package main

import (
	"fmt"
	"runtime"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

// result holds all measurements. It is the schema of the JSON file.
type result struct {
	Date   time.Time  `json:"date"`
	Cores  int        `json:"cores"`
	Go     string     `json:"go"`
	Large  comparison `json:"largeFiles"`
	Small  comparison `json:"smallFiles"`
	Memory []memory   `json:"memory"`
}

// comparison holds paired times of a first copy, until it is on the target's disk.
type comparison struct {
	Data  dataSet   `json:"data"`
	Mover []float64 `json:"moverSeconds"`
	Rsync []float64 `json:"rsyncSeconds"`
	// Downtime lasts from the last record that the workload acknowledged at home to its first in the peer.
	Downtime []float64 `json:"downtimeSeconds"`
}

// ratio returns the mover's median time divided by rsync's.
func (c comparison) ratio() float64 { return benchutil.Median(c.Mover) / benchutil.Median(c.Rsync) }

// memory holds the peak resident memory of the movers during a whole transfer.
type memory struct {
	Data dataSet `json:"data"`
	// Downtime is as in comparison.
	Downtime    float64 `json:"downtimeSeconds"`
	SenderMiB   float64 `json:"senderMiB"`
	ReceiverMiB float64 `json:"receiverMiB"`
	// Skipped is the reason why there is no measurement.
	Skipped string `json:"skipped,omitempty"`
}

func newResult(now time.Time, o options) *result {
	r := &result{Date: now.UTC().Truncate(time.Second), Cores: runtime.NumCPU(), Go: runtime.Version()}
	r.Large.Data = dataSet{Files: 4, FileBytes: int64(o.mebibytes) * mebibyte / 4}
	r.Small.Data = dataSet{Files: o.files, FileBytes: 4 << 10}
	if o.scale > 0 {
		r.Memory = []memory{
			{Data: dataSet{Files: 100, FileBytes: r.Large.Data.bytes() * int64(o.scale) / 100, Changed: 1}},
			{Data: dataSet{Files: o.files * o.scale, FileBytes: r.Small.Data.FileBytes}},
		}
	}
	return r
}

// Targets.
const (
	maxLargeRatio        = 1.0
	maxSmallRatio        = 2.0
	downtimeLimitSeconds = 5
	maxChangedRatio      = 2.0
	memoryLimitMiB       = 256
)

// render returns the report as plain text.
func render(r *result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s · %d cores · %s\nEach tool in turn, %d times; medians. Only the mover adds TLS to the tunnel.\n\n",
		r.Date.Format("2006-01-02 15:04 UTC"), r.Cores, r.Go, len(r.Large.Mover))
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "first copy\tmover\trsync\tratio\ttarget")

	for _, row := range []struct {
		comparison
		target float64
	}{{r.Large, maxLargeRatio}, {r.Small, maxSmallRatio}} {
		fmt.Fprintf(w, "%s\t%s\t%s\t%.2f ×\tat most %.2f\t%s\n", row.Data, formatCopy(row.Data, row.Mover),
			formatCopy(row.Data, row.Rsync), row.ratio(), row.target, targetStatus(row.ratio() <= row.target))
	}

	downtime := benchutil.Median(r.Large.Downtime)
	fmt.Fprintf(w, "\ndowntime\n%s\t%.1f s\tunder %d s\t%s\n", r.Large.Data, downtime, downtimeLimitSeconds,
		targetStatus(downtime < downtimeLimitSeconds))
	fmt.Fprintf(w, "%s\t%.1f s\n", r.Small.Data, benchutil.Median(r.Small.Downtime))

	for _, m := range r.Memory {
		if m.Data.Changed > 0 && m.Skipped == "" {
			fmt.Fprintf(w, "%s, %d changed, --final-copy=changed\t%.1f s, %.2f ×\tat most %.2f\t%s\n", m.Data, m.Data.Changed, m.Downtime,
				m.Downtime/downtime, maxChangedRatio, targetStatus(m.Downtime <= maxChangedRatio*downtime))
		}
	}

	if len(r.Memory) > 0 {
		fmt.Fprintln(w, "\npeak memory\tsender\treceiver\ttarget")
	}

	for _, m := range r.Memory {
		if m.Skipped != "" {
			fmt.Fprintf(w, "%s\tnot measured: %s\n", m.Data, m.Skipped)
			continue
		}
		fmt.Fprintf(w, "%s\t%.0f MiB\t%.0f MiB\tunder %d MiB\t%s\n", m.Data, m.SenderMiB, m.ReceiverMiB, memoryLimitMiB,
			targetStatus(max(m.SenderMiB, m.ReceiverMiB) < memoryLimitMiB))
	}

	_ = w.Flush() // a strings.Builder does not fail
	return b.String()
}

func formatCopy(d dataSet, seconds []float64) string {
	median := benchutil.Median(seconds)
	return fmt.Sprintf("%.1f s, %.0f MiB/s", median, float64(d.bytes())/mebibyte/median)
}

func targetStatus(ok bool) string {
	if ok {
		return "met"
	}
	return "missed"
}
