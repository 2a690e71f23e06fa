// Package recovery keeps a panic in a request handler from terminating the process. It logs and counts the panic; the
// request is lost. It does not cover the goroutines in which the DNS and gossip libraries parse messages.
//
//	s.recovery = recovery.New(log, "dns")
//
//	func (s *Server) handle(query *dns.Msg) {
//		defer s.recovery.Recover()
//
// Code that runs under Recover must release its locks with defer.
package recovery

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

// Message is the log message of a recovered panic.
const Message = "recovered from a panic in a request handler"

var panics = metrics.NewCounter(metrics.Spec{
	Name: "spillway_handler_panics_total",
	Help: "Panics that a request handler recovered from. The handler is http, dns, probe, relay or gossip. Each panic is a bug, and the log has its stack trace.",
	In:   metrics.Both, Labels: []string{"handler"},
})

// Reporter reports the panics of one handler. Safe for concurrent use.
type Reporter struct {
	log     *zap.Logger
	handler string
	count   prometheus.Counter
}

// New returns the Reporter of a handler. It exports the counter with value 0, so that increase() sees the first panic.
func New(log *zap.Logger, handler string) *Reporter {
	return &Reporter{log: log, handler: handler, count: panics.WithLabelValues(handler)}
}

// Recover stops a panic and reports it. It must be the deferred call itself.
func (r *Reporter) Recover() {
	if value := recover(); value != nil {
		r.Report(value)
	}
}

// Report logs and counts a value that recover returned. Call it from the deferred function, where the stack still shows
// the panic.
func (r *Reporter) Report(value any) {
	r.count.Inc()
	r.log.Error(Message, zap.String("handler", r.handler), zap.String("panic", fmt.Sprint(value)), zap.Stack("stack"))
}
