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
	Date     time.Time `json:"date"`
	Cores    int       `json:"cores"`
	Go       string    `json:"go"`
	LogBytes int64     `json:"logBytes"`
	LogMBps  series    `json:"logMBPerSecond"`
	ExecMs   series    `json:"execMilliseconds"`
}

// series holds paired measurements through the home cluster and directly at the provider.
type series struct {
	Home     []float64 `json:"home"`
	Provider []float64 `json:"provider"`
}

func (s *series) add(home, provider float64) {
	s.Home = append(s.Home, home)
	s.Provider = append(s.Provider, provider)
}

// ratio returns the home median divided by the provider median.
func (s *series) ratio() float64 { return benchutil.Median(s.Home) / benchutil.Median(s.Provider) }

func newResult(now time.Time) *result {
	return &result{Date: now.UTC().Truncate(time.Second), Cores: runtime.NumCPU(), Go: runtime.Version()}
}

// Targets for the ratios.
const (
	minLogRatio  = 0.8
	maxExecRatio = 1.3
)

func (r *result) logOK() bool { return r.LogMBps.ratio() >= minLogRatio }

func (r *result) execOK() bool { return r.ExecMs.ratio() <= maxExecRatio }

// render returns the report as plain text.
func render(r *result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s · %d cores · %s\nEach way in turn; medians.\n\n", r.Date.Format("2006-01-02 15:04 UTC"), r.Cores, r.Go)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\tthrough home\tat the provider\tratio\ttarget")
	log := r.LogMBps.ratio()
	exec := r.ExecMs.ratio()
	fmt.Fprintf(w, "log of %.0f MB, %d times\t%.1f MB/s\t%.1f MB/s\t%.2f ×\tat least %.2f\t%s\n", float64(r.LogBytes)/1e6, len(r.LogMBps.Home),
		benchutil.Median(r.LogMBps.Home), benchutil.Median(r.LogMBps.Provider), log, minLogRatio, targetStatus(r.logOK()))
	fmt.Fprintf(w, "exec of true, %d times\t%.1f ms\t%.1f ms\t%.2f ×\tat most %.2f\t%s\n", len(r.ExecMs.Home),
		benchutil.Median(r.ExecMs.Home), benchutil.Median(r.ExecMs.Provider), exec, maxExecRatio, targetStatus(r.execOK()))
	_ = w.Flush() // a strings.Builder does not fail
	return b.String()
}

func targetStatus(ok bool) string {
	if ok {
		return "met"
	}
	return "missed"
}
