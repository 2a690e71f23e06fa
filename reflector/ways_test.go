package reflector

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

// recordSpans traces every pod until the test ends.
func recordSpans(t *testing.T) *tracetest.InMemoryExporter {
	spans := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	before := otel.GetTracerProvider()
	otel.SetTracerProvider(provider)
	t.Cleanup(func() { otel.SetTracerProvider(before) })
	return spans
}

// All phases of a pod's startup are spans of one trace.
func TestTrace_FromBoundToReady(t *testing.T) {
	spans := recordSpans(t)
	runPair(t, objs(localPod()), nil, nil, func(l *testEnv) {
		twin := l.twin()
		twin.Spec.NodeName = "remote-1"
		l.update(l.peer, "pods", twin)
		l.settle()
		twin = l.twin()
		twin.Status = readyStatus()
		l.update(l.peer, "pods", twin)
		l.settle()
	})
	var names []string
	ids := map[string]bool{}
	for _, s := range spans.GetSpans() {
		names = append(names, s.Name)
		ids[s.SpanContext.TraceID().String()] = true
		if s.Name == "offload pod" {
			for _, key := range []string{"k8s.pod.uid", "spillway.peer", "k8s.namespace.name", "k8s.node.name"} {
				if !slices.ContainsFunc(s.Attributes, func(a attribute.KeyValue) bool { return string(a.Key) == key && a.Value.AsString() != "" }) {
					t.Errorf("the root span lacks the attribute %s", key)
				}
			}
		}
	}
	want := []string{"create twin", "schedule at peer", "start containers", "report", "offload pod"}
	if diff := cmp.Diff(want, names); diff != "" {
		t.Errorf("spans (-want +got):\n%s", diff)
	}
	if len(ids) != 1 {
		t.Errorf("%d traces, want one", len(ids))
	}
}

// The watches and the worker race. Every order must yield each span once, without gaps.
func TestStartupTraces_AnyOrder(t *testing.T) {
	for name, order := range map[string][]string{
		"the response is first":             {"added", "requested", "created", "saw scheduled", "saw ready", "wrote ready"},
		"the twin is scheduled before it":   {"added", "requested", "saw scheduled", "created", "saw ready", "wrote ready"},
		"the twin is Ready before it":       {"added", "requested", "saw scheduled", "saw ready", "created", "wrote ready"},
		"the response is lost":              {"added", "requested", "saw scheduled", "saw ready", "wrote ready"},
		"the worker finds the pod first":    {"requested", "created", "added", "saw scheduled", "saw ready", "wrote ready"},
		"the worker finds it Ready first":   {"added", "requested", "created", "saw scheduled", "wrote ready", "saw ready"},
		"an older status is written second": {"added", "requested", "created", "saw scheduled", "saw ready", "wrote scheduled", "wrote ready"},
	} {
		t.Run(name, func(t *testing.T) {
			spans := recordSpans(t)
			runPair(t, objs(localPod()), nil, nil, func(l *testEnv) {
				w, local, scheduled := newStartupTraces(l.pair), localPod(), l.twin()
				scheduled.Spec.NodeName = "remote-1"
				ready := scheduled.DeepCopy()
				ready.Status = readyStatus()
				var reported time.Time
				events := map[string]func(){
					"added":           func() { w.begin(local) },
					"requested":       func() { w.onCreateRequested(local) },
					"created":         func() { w.onCreated(local.UID, scheduled.Namespace) },
					"saw scheduled":   func() { w.onTwinChange(scheduled) },
					"saw ready":       func() { w.onTwinChange(ready) },
					"wrote scheduled": func() { w.onStatusWritten(local, scheduled) },
					"wrote ready":     func() { w.onStatusWritten(local, ready); reported = time.Now() },
				}
				spans.Reset()
				start := time.Now()
				for _, event := range order {
					events[event]()
					l.advance(time.Millisecond)
				}
				var names []string
				got := spans.GetSpans()
				for _, s := range got {
					names = append(names, s.Name)
				}
				if diff := cmp.Diff([]string{"create twin", "schedule at peer", "start containers", "report", "offload pod"}, names); diff != "" {
					l.Fatalf("spans (-want +got):\n%s", diff)
				}
				for _, s := range got[:len(got)-1] {
					if !s.StartTime.Equal(start) {
						l.Errorf("%q begins %s after the step before it", s.Name, s.StartTime.Sub(start))
					}
					start = s.EndTime
				}
				if !start.Equal(reported) || len(w.active) > 0 {
					l.Errorf("the trace ends %s before the pod is Ready at home; %d traces are left", reported.Sub(start), len(w.active))
				}
			})
		})
	}
}

// A worker may still hold a pod whose deletion was already handled.
func TestStartupTraces_DeletedPod(t *testing.T) {
	runPair(t, nil, nil, nil, func(l *testEnv) {
		l.pair.traces.onCreateRequested(localPod())
		if n := len(l.pair.traces.active); n > 0 {
			l.Errorf("%d traces are left", n)
		}
	})
}
