package logs

import "github.com/spillway-dev/spillway/internal/runtime/metrics"

var (
	linesTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_logs_lines_total",
		Help: "Number of log lines of pods on a virtual node that were sent to the log store, by outcome: taken or refused.",
		In:   metrics.Logs, Labels: []string{"node", "outcome"},
	})
	partiallyRejectedLines = metrics.NewCounter(metrics.Spec{
		Name: "spillway_logs_left_out_lines_total",
		Help: "Number of lines that the log store dropped from requests that it accepted.", In: metrics.Logs,
	})
	requestDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_logs_request_duration_seconds",
		Help: "Duration of requests to the log store, by outcome: taken, refused, too large, or failed. Failed requests are retried.",
		In:   metrics.Logs, Labels: []string{"outcome"},
	})
	storeUp = metrics.NewGauge(metrics.Spec{
		Name: "spillway_logs_store_up",
		Help: "1 while the log store accepts lines, 0 while it does not and reading is paused. Absent before the first line.", In: metrics.Logs,
	})
	lagSeconds = metrics.NewGauge(metrics.Spec{
		Name: "spillway_logs_behind_seconds",
		Help: "Age of the oldest line in the last request that the log store accepted.", In: metrics.Logs,
	})
	streamsOpen = metrics.NewGauge(metrics.Spec{
		Name: "spillway_logs_streams", Help: "Number of containers on a virtual node whose log is being read.",
		In: metrics.Logs, Labels: []string{"node"},
	})
)
