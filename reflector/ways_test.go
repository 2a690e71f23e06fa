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

// TestTrace_FromBoundToReady: the steps of the way, in one trace.
func TestTrace_FromBoundToReady(t *testing.T) {
	spans := recordSpans(t)
	runLoop(t, objects(localPod()), nil, nil, func(l *loop) {
		twin := l.twin()
		twin.Spec.NodeName = "remote-1"
		l.put(l.peer, "pods", twin)
		l.settle()
		twin = l.twin()
		twin.Status = readyStatus()
		l.put(l.peer, "pods", twin)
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
					t.Errorf("the way says nothing of %s", key)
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

// TestTrace_WhoeverKnowsFirst: the watches and the worker race, and every order gives each step once, one after the other.
func TestTrace_WhoeverKnowsFirst(t *testing.T) {
	for name, order := range map[string][]string{
		"the answer is first":               {"came", "asks", "made", "saw placed", "saw ready", "told ready"},
		"the twin is placed before it":      {"came", "asks", "saw placed", "made", "saw ready", "told ready"},
		"the twin is Ready before it":       {"came", "asks", "saw placed", "saw ready", "made", "told ready"},
		"the answer is lost":                {"came", "asks", "saw placed", "saw ready", "told ready"},
		"the worker finds the pod first":    {"asks", "made", "came", "saw placed", "saw ready", "told ready"},
		"the worker finds it Ready first":   {"came", "asks", "made", "saw placed", "told ready", "saw ready"},
		"an older status is written second": {"came", "asks", "made", "saw placed", "saw ready", "told placed", "told ready"},
	} {
		t.Run(name, func(t *testing.T) {
			spans := recordSpans(t)
			runLoop(t, objects(localPod()), nil, nil, func(l *loop) {
				w, local, placed := newWays(l.pair), localPod(), l.twin()
				placed.Spec.NodeName = "remote-1"
				ready := placed.DeepCopy()
				ready.Status = readyStatus()
				var reported time.Time
				events := map[string]func(){
					"came":        func() { w.begin(local) },
					"asks":        func() { w.asks(local) },
					"made":        func() { w.made(local.UID, placed.Namespace) },
					"saw placed":  func() { w.sawTwin(placed) },
					"saw ready":   func() { w.sawTwin(ready) },
					"told placed": func() { w.told(local, placed) },
					"told ready":  func() { w.told(local, ready); reported = time.Now() },
				}
				spans.Reset()
				begun := time.Now()
				for _, event := range order {
					events[event]()
					l.pass(time.Millisecond)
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
					if !s.StartTime.Equal(begun) {
						l.Errorf("%q begins %s after the step before it", s.Name, s.StartTime.Sub(begun))
					}
					begun = s.EndTime
				}
				if !begun.Equal(reported) || len(w.open) > 0 {
					l.Errorf("the way ends %s before home says Ready; %d ways are kept", reported.Sub(begun), len(w.open))
				}
			})
		})
	}
}

// TestTrace_NotOfAPodThatIsGone: the worker may still hold a pod whose end was noted already.
func TestTrace_NotOfAPodThatIsGone(t *testing.T) {
	runLoop(t, nil, nil, nil, func(l *loop) {
		l.pair.ways.asks(localPod())
		if n := len(l.pair.ways.open); n > 0 {
			l.Errorf("%d ways are kept", n)
		}
	})
}
