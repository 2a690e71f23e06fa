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

// TestMeasures_OfOnePod follows a pod from its binding to Ready: each change is answered by one write, and both directions are timed.
func TestMeasures_OfOnePod(t *testing.T) {
	PeerGone("west") // what other tests counted
	runLoop(t, objects(localPod()), nil, nil, func(l *loop) {
		twin := l.twin()
		twin.Spec.NodeName, twin.Status = "remote-1", readyStatus()
		l.put(l.peer, "pods", twin)
		l.settle()
		m := l.pair.measures
		for step, want := range map[stepKind]float64{stepCreate: 1, stepDeleteTwin: 0, stepDeleteLocal: 0} {
			if got := counted(t, m.steps[step].done); got != want {
				t.Errorf("%s was counted %v times, want %v", step, got, want)
			}
		}
		if counted(t, m.steps[stepSetStatus].done) < 1 {
			t.Error("no set status was counted")
		}
		for name, o := range map[string]prometheus.Observer{"to the peer": m.toPeer[kindPod], "to home": m.toHome, "until Ready": m.ready} {
			if n := timed(t, o); n < 1 {
				t.Errorf("nothing was timed %s", name)
			}
		}
		if len(l.pair.changes.seen) > 0 || len(l.pair.ways.open) > 0 {
			t.Errorf("%d changes and %d ways are kept though nothing is to be done", len(l.pair.changes.seen), len(l.pair.ways.open))
		}
	})
}

// TestChanges_WhileAStepIsUnderWay: each write is timed once, from the first change that it answers.
func TestChanges_WhileAStepIsUnderWay(t *testing.T) {
	k := key{"far", kindPod, "shop", "web"}
	type timing struct {
		n   int
		sum time.Duration
	}
	for name, test := range map[string]struct {
		steps func(c *changes, answer func())
		want  timing
	}{
		"a change, then its step": {func(c *changes, answer func()) {
			c.noted(k, atPeer)
			<-time.After(time.Second)
			c.reads(k)
			answer()
		}, timing{1, time.Second}},
		"a change that comes during a step is the next one's": {func(c *changes, answer func()) {
			c.noted(k, atPeer)
			c.reads(k)
			c.noted(k, atPeer)
			<-time.After(time.Second)
			answer()
			c.reads(k)
			answer()
		}, timing{2, 2 * time.Second}},
		"a change that comes while a step finds nothing to do": {func(c *changes, answer func()) {
			c.reads(k)
			c.noted(k, atPeer)
			c.settled(k)
			<-time.After(time.Second)
			c.reads(k)
			answer()
		}, timing{1, time.Second}},
		"a step that fails leaves the change to the next one": {func(c *changes, answer func()) {
			c.noted(k, atPeer)
			c.reads(k)
			<-time.After(time.Second)
			c.noted(k, atPeer)
			c.reads(k)
			answer()
		}, timing{1, time.Second}},
		"a step reads the change before it is noted": {func(c *changes, answer func()) {
			c.reads(k)
			answer()
			c.noted(k, atPeer)
			c.reads(k)
			c.settled(k)
		}, timing{1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, took := newChanges(), prometheus.NewHistogram(prometheus.HistogramOpts{Name: "took"})
				test.steps(c, func() { c.answered(k, atPeer, time.Now(), took) })
				var m dto.Metric
				if err := took.Write(&m); err != nil {
					t.Fatal(err)
				}
				got := timing{int(m.Histogram.GetSampleCount()), time.Duration(m.Histogram.GetSampleSum() * float64(time.Second))}
				if got != test.want || len(c.seen) > 0 {
					t.Errorf("%+v, want %+v; %d changes are kept", got, test.want, len(c.seen))
				}
			})
		})
	}
}

// BenchmarkMeasures is what the measures add to one change of a pod that leads to one write.
func BenchmarkMeasures(b *testing.B) {
	p := &Pair{measures: newMeasures("bench"), changes: newChanges()}
	b.Cleanup(func() { PeerGone("bench") })
	k := key{"far", kindPod, "shop", "web"}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			p.changes.noted(k, atPeer)
			p.changes.reads(k)
			p.stepped(k, step{kind: stepSetStatus}, time.Now(), nil)
			p.changes.settled(k)
		}
	})
}

// BenchmarkPlan is the step itself, to compare.
func BenchmarkPlan(b *testing.B) {
	local := localPod()
	env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: at()}
	twin := twinOf(local)
	twin.Spec.NodeName, twin.Status = "remote-1", readyStatus()
	b.ReportAllocs()
	for b.Loop() {
		if s := plan(local, twin, env); s.kind != stepSetStatus {
			b.Fatal(s.kind)
		}
	}
}

func counted(t *testing.T, c prometheus.Counter) float64 {
	t.Helper()
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		t.Fatal(err)
	}
	return m.Counter.GetValue()
}

func timed(t *testing.T, o prometheus.Observer) uint64 {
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
