package pods

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// runTraces runs test with the traces of a running pair that has cached the given pods, and that no controller handles.
func runTraces(t *testing.T, atHome []runtime.Object, test func(*testing.T, *startupTraces)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		home := core.NewHome(core.HomeConfig{Client: informertest.NewClientset(atHome...)})
		pair := core.NewPair(home, core.PairConfig{Node: "far", Peer: "west"})
		pair.Hooks = core.PairHooks{TrimPod: func(*corev1.Pod) {}, OnPodChange: func(_, _ *corev1.Pod) {}}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()

		wg.Go(func() { home.Run(ctx) })
		wg.Go(func() { pair.Run(ctx) })
		synctest.Wait()
		test(t, newStartupTraces(pair))
	})
}

// The watches and the worker race. Every order must yield each span once, without gaps.
func TestStartupTraces_AnyOrder(t *testing.T) {
	for name, order := range map[string][]string{
		"the response is first":           {"added", "requested", "created", "saw scheduled", "saw ready", "wrote ready"},
		"the twin is scheduled before it": {"added", "requested", "saw scheduled", "created", "saw ready", "wrote ready"},
		"the twin is Ready before it":     {"added", "requested", "saw scheduled", "saw ready", "created", "wrote ready"},
		"the response is lost":            {"added", "requested", "saw scheduled", "saw ready", "wrote ready"},
		"the worker finds the pod first":  {"requested", "created", "added", "saw scheduled", "saw ready", "wrote ready"},
		"the worker finds it Ready first": {"added", "requested", "created", "saw scheduled", "wrote ready", "saw ready"},
		"an older status is written second": {"added", "requested", "created", "saw scheduled", "saw ready",
			"wrote scheduled", "wrote ready"},
	} {
		t.Run(name, func(t *testing.T) {
			spans := RecordSpans(t)
			runTraces(t, []runtime.Object{LocalPod()}, func(t *testing.T, traces *startupTraces) {
				local := LocalPod()
				scheduled := TwinOf(LocalPod())
				scheduled.Spec.NodeName = "remote-1"
				ready := scheduled.DeepCopy()
				ready.Status = ReadyStatus()

				var reported time.Time
				events := map[string]func(){
					"added":           func() { traces.begin(local) },
					"requested":       func() { traces.onCreateRequested(local, false) },
					"created":         func() { traces.onCreated(local.UID, scheduled.Namespace) },
					"saw scheduled":   func() { traces.onTwinChange(scheduled) },
					"saw ready":       func() { traces.onTwinChange(ready) },
					"wrote scheduled": func() { traces.onStatusWritten(local, scheduled) },
					"wrote ready": func() {
						traces.onStatusWritten(local, ready)
						reported = time.Now()
					},
				}

				spans.Reset()
				start := time.Now()
				for _, event := range order {
					events[event]()
					<-time.After(time.Millisecond)
				}

				var names []string
				got := spans.GetSpans()
				for _, s := range got {
					names = append(names, s.Name)
				}

				if diff := cmp.Diff([]string{"create twin", "schedule at peer", "start containers", "report", "offload pod"},
					names); diff != "" {
					t.Fatalf("spans (-want +got):\n%s", diff)
				}

				for _, s := range got[:len(got)-1] {
					if !s.StartTime.Equal(start) {
						t.Errorf("%q begins %s after the step before it", s.Name, s.StartTime.Sub(start))
					}
					start = s.EndTime
				}

				if !start.Equal(reported) || len(traces.active) > 0 {
					t.Errorf("the trace ends %s before the pod is Ready at home; %d traces are left",
						reported.Sub(start), len(traces.active))
				}
			})
		})
	}
}

// A worker may still hold a pod whose deletion was already handled.
func TestStartupTraces_DeletedPod(t *testing.T) {
	runTraces(t, nil, func(t *testing.T, traces *startupTraces) {
		traces.onCreateRequested(LocalPod(), false)
		if n := len(traces.active); n > 0 {
			t.Errorf("%d traces are left", n)
		}
	})
}
