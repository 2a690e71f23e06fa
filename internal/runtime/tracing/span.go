package tracing

import (
	"context"
	"net/http"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

// scope is the instrumentation scope of all spans.
const scope = "github.com/spillway-dev/spillway"

// Tracer starts traces. A nil Tracer is valid and traces nothing.
type Tracer struct{ tracer trace.Tracer }

// Current returns the Tracer of this process, or nil if Start has not enabled tracing.
func Current() *Tracer {
	provider, ok := otel.GetTracerProvider().(*sdktrace.TracerProvider)
	if !ok {
		return nil
	}
	return &Tracer{provider.Tracer(scope)}
}

// Attr is a span attribute.
type Attr = attribute.KeyValue

// String returns a string attribute.
func String(key, value string) Attr { return attribute.String(key, value) }

// Begin starts a trace whose ID is uuid, and returns its root span. It returns nil if the trace is not sampled.
func (t *Tracer) Begin(ctx context.Context, uuid, name string, at time.Time, attrs ...Attr) *Span {
	if t == nil {
		return nil
	}
	ctx, root := t.tracer.Start(withTraceID(ctx, uuid), name, trace.WithTimestamp(at), trace.WithNewRoot(), trace.WithAttributes(attrs...))
	if !root.IsRecording() {
		root.End()
		return nil
	}
	return &Span{tracer: t.tracer, root: root, rootCtx: trace.ContextWithSpan(context.WithoutCancel(ctx), root)}
}

// Span is the root span of a trace. A nil Span is valid and records nothing. Safe for concurrent use.
type Span struct {
	tracer  trace.Tracer
	root    trace.Span
	rootCtx context.Context // carries root as the parent of child spans
}

// AddChild adds a finished child span. It does nothing if from is zero or after to.
func (s *Span) AddChild(name string, from, to time.Time, attrs ...Attr) {
	if s == nil || from.IsZero() || to.Before(from) {
		return
	}
	_, span := s.tracer.Start(s.rootCtx, name, trace.WithTimestamp(from), trace.WithAttributes(attrs...))
	span.End(trace.WithTimestamp(to))
}

// AddEvent adds an event to the span.
func (s *Span) AddEvent(name string, at time.Time, attrs ...Attr) {
	if s != nil {
		s.root.AddEvent(name, trace.WithTimestamp(at), trace.WithAttributes(attrs...))
	}
}

// End ends the span successfully.
func (s *Span) End(at time.Time) {
	if s != nil {
		s.root.SetStatus(codes.Ok, "")
		s.root.End(trace.WithTimestamp(at))
	}
}

// Fail ends the span with an error status.
func (s *Span) Fail(at time.Time, message string) {
	if s != nil {
		s.root.SetStatus(codes.Error, message)
		s.root.End(trace.WithTimestamp(at))
	}
}

// Context returns a context that carries the span. Requests with that context become child spans if their client uses
// Transport.
func (s *Span) Context(ctx context.Context) context.Context {
	if s == nil {
		return ctx
	}
	return trace.ContextWithSpan(ctx, s.root)
}

// Transport returns a wrapper for rest.Config.Wrap that records a child span for each request whose context carries a
// Span. cluster and peer are as in metrics.Transport.
func Transport(cluster, peer string) func(http.RoundTripper) http.RoundTripper {
	return func(next http.RoundTripper) http.RoundTripper { return &tracingTransport{next, cluster, peer} }
}

type tracingTransport struct {
	next          http.RoundTripper
	cluster, peer string
}

// RoundTrip implements http.RoundTripper.
func (t *tracingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	parent := trace.SpanFromContext(r.Context())
	if !parent.IsRecording() {
		return t.next.RoundTrip(r)
	}

	verb, resource := metrics.RequestInfo(r)
	ctx, span := parent.TracerProvider().Tracer(scope).Start(r.Context(), verb+" "+resource, trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(String("http.request.method", r.Method), String("server.address", r.URL.Host), String("url.path", r.URL.Path),
			String("spillway.cluster", t.cluster), String("spillway.peer", t.peer)))
	defer span.End()

	response, err := t.next.RoundTrip(r.WithContext(ctx))
	switch {
	case err != nil:
		span.SetStatus(codes.Error, err.Error())
	default:
		span.SetAttributes(attribute.Int("http.response.status_code", response.StatusCode))
		if response.StatusCode >= http.StatusBadRequest {
			span.SetStatus(codes.Error, http.StatusText(response.StatusCode))
		}
	}

	return response, err
}

// WrappedRoundTripper implements client-go's RoundTripperWrapper.
func (t *tracingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
