package reflector

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"go.opentelemetry.io/otel/attribute"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// Starting a pod counts its steps and observes the latency in both directions.
func TestMetrics_OnePod(t *testing.T) {
	DeletePeerMetrics("west") // reset what other tests have counted
	runPair(t, objs(LocalPod()), nil, nil, func(env *testEnv) {
		twin := env.twin()
		twin.Spec.NodeName = "remote-1"
		twin.Status = ReadyStatus()
		env.update(env.peer, "pods", twin)
		env.settle()

		m := env.pair.core.Metrics
		for step, want := range map[core.StepKind]float64{core.StepCreate: 1, core.StepDeleteTwin: 0, core.StepDeleteLocal: 0} {
			if got := counterValue(t, m.Steps[step].Done); got != want {
				t.Errorf("%s was counted %v times, want %v", step, got, want)
			}
		}

		if counterValue(t, m.Steps[core.StepSetStatus].Done) < 1 {
			t.Error("no set status was counted")
		}

		for name, o := range map[string]prometheus.Observer{"to the peer": m.ToPeer[core.KindPod], "to home": m.ToHome,
			"until Ready": m.Ready} {
			if n := sampleCount(t, o); n < 1 {
				t.Errorf("nothing was timed %s", name)
			}
		}

		if env.pair.core.Changes.Len() > 0 || env.pair.pods.StartingPods() > 0 {
			t.Errorf("%d changes and %d traces are left, want none", env.pair.core.Changes.Len(), env.pair.pods.StartingPods())
		}
	})
}

func counterValue(t *testing.T, c prometheus.Counter) float64 {
	t.Helper()
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		t.Fatal(err)
	}
	return m.Counter.GetValue()
}

func sampleCount(t *testing.T, o prometheus.Observer) uint64 {
	t.Helper()
	var m dto.Metric
	if err := o.(prometheus.Metric).Write(&m); err != nil {
		t.Fatal(err)
	}
	return m.Histogram.GetSampleCount()
}

// All phases of a pod's startup are spans of one trace.
func TestTrace_FromBoundToReady(t *testing.T) {
	spans := RecordSpans(t)
	runPair(t, objs(LocalPod()), nil, nil, func(env *testEnv) {
		twin := env.twin()
		twin.Spec.NodeName = "remote-1"
		env.update(env.peer, "pods", twin)
		env.settle()
		twin = env.twin()
		twin.Status = ReadyStatus()
		env.update(env.peer, "pods", twin)
		env.settle()
	})

	var names []string
	ids := map[string]bool{}
	for _, s := range spans.GetSpans() {
		names = append(names, s.Name)
		ids[s.SpanContext.TraceID().String()] = true
		if s.Name == "offload pod" {
			for _, key := range []string{"k8s.pod.uid", "spillway.peer", "k8s.namespace.name", "k8s.node.name"} {
				if !slices.ContainsFunc(s.Attributes,
					func(a attribute.KeyValue) bool { return string(a.Key) == key && a.Value.AsString() != "" }) {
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
