package reflector

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// Starting a pod counts its steps and observes the latency in both directions.
func TestMetrics_OnePod(t *testing.T) {
	PeerGone("west") // reset what other tests have counted
	runPair(t, objs(localPod()), nil, nil, func(l *testEnv) {
		twin := l.twin()
		twin.Spec.NodeName, twin.Status = "remote-1", readyStatus()
		l.update(l.peer, "pods", twin)
		l.settle()
		m := l.pair.metrics
		for step, want := range map[stepKind]float64{stepCreate: 1, stepDeleteTwin: 0, stepDeleteLocal: 0} {
			if got := counterValue(t, m.steps[step].done); got != want {
				t.Errorf("%s was counted %v times, want %v", step, got, want)
			}
		}
		if counterValue(t, m.steps[stepSetStatus].done) < 1 {
			t.Error("no set status was counted")
		}
		for name, o := range map[string]prometheus.Observer{"to the peer": m.toPeer[kindPod], "to home": m.toHome, "until Ready": m.ready} {
			if n := sampleCount(t, o); n < 1 {
				t.Errorf("nothing was timed %s", name)
			}
		}
		if len(l.pair.changes.pending) > 0 || len(l.pair.traces.active) > 0 {
			t.Errorf("%d changes and %d traces are left, want none", len(l.pair.changes.pending), len(l.pair.traces.active))
		}
	})
}

// Each write is timed once, from the earliest change that caused it.
func TestChangeTracker(t *testing.T) {
	k := key{"far", kindPod, "shop", "web"}
	type timing struct {
		n   int
		sum time.Duration
	}
	for name, test := range map[string]struct {
		steps func(c *changeTracker, write func())
		want  timing
	}{
		"a change, then its step": {func(c *changeTracker, write func()) {
			c.recordChange(k, sidePeer)
			<-time.After(time.Second)
			c.beginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a change that comes during a step is the next one's": {func(c *changeTracker, write func()) {
			c.recordChange(k, sidePeer)
			c.beginReconcile(k)
			c.recordChange(k, sidePeer)
			<-time.After(time.Second)
			write()
			c.beginReconcile(k)
			write()
		}, timing{2, 2 * time.Second}},
		"a change that comes while a step finds nothing to do": {func(c *changeTracker, write func()) {
			c.beginReconcile(k)
			c.recordChange(k, sidePeer)
			c.discard(k)
			<-time.After(time.Second)
			c.beginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a step that fails leaves the change to the next one": {func(c *changeTracker, write func()) {
			c.recordChange(k, sidePeer)
			c.beginReconcile(k)
			<-time.After(time.Second)
			c.recordChange(k, sidePeer)
			c.beginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a step reads the change before it is recorded": {func(c *changeTracker, write func()) {
			c.beginReconcile(k)
			write()
			c.recordChange(k, sidePeer)
			c.beginReconcile(k)
			c.discard(k)
		}, timing{1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, latency := newChangeTracker(), prometheus.NewHistogram(prometheus.HistogramOpts{Name: "took"})
				test.steps(c, func() { c.observeWrite(k, sidePeer, time.Now(), latency) })
				var m dto.Metric
				if err := latency.Write(&m); err != nil {
					t.Fatal(err)
				}
				got := timing{int(m.Histogram.GetSampleCount()), time.Duration(m.Histogram.GetSampleSum() * float64(time.Second))}
				if got != test.want || len(c.pending) > 0 {
					t.Errorf("%+v, want %+v; %d changes are kept", got, test.want, len(c.pending))
				}
			})
		})
	}
}

// BenchmarkMetrics measures the overhead of the metrics for one pod change that causes one write.
func BenchmarkMetrics(b *testing.B) {
	p := &Pair{metrics: newPairMetrics("bench"), changes: newChangeTracker()}
	b.Cleanup(func() { PeerGone("bench") })
	k := key{"far", kindPod, "shop", "web"}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			p.changes.recordChange(k, sidePeer)
			p.changes.beginReconcile(k)
			p.recordPodStep(k, step{kind: stepSetStatus}, time.Now(), nil)
			p.changes.discard(k)
		}
	})
}

func BenchmarkPlan(b *testing.B) {
	local := localPod()
	env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: planTime()}
	twin := twinOf(local)
	twin.Spec.NodeName, twin.Status = "remote-1", readyStatus()
	b.ReportAllocs()
	for b.Loop() {
		if s := plan(local, twin, env); s.kind != stepSetStatus {
			b.Fatal(s.kind)
		}
	}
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

func readyStatus() corev1.PodStatus {
	now := metav1.Now()
	return corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: "10.1.2.3", PodIPs: []corev1.PodIP{{IP: "10.1.2.3"}},
		Conditions: []corev1.PodCondition{
			{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: now},
			{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: now},
		},
		ContainerStatuses: []corev1.ContainerStatus{{Name: "app", Ready: true, ContainerID: "containerd://1", State: corev1.ContainerState{
			Running: &corev1.ContainerStateRunning{StartedAt: now},
		}}},
	}
}
