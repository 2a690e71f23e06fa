package podhistory

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func makePod(name, node string, ready bool, change ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID("uid-" + name),
			Labels: map[string]string{"app": "web"}},
		Spec: corev1.PodSpec{NodeName: node},
	}

	if ready {
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}

	for _, c := range change {
		c(p)
	}
	return p
}

func released(p *corev1.Pod) { p.Labels[v1alpha1.LabelMoving] = "uid" }

// TestRecorder moves one of two pods, and checks the counts by location and that only one pod was Ready during the move.
func TestRecorder(t *testing.T) {
	tr := New(informertest.NewClientset(), "shop")
	a := makePod("a", "east-1", true)
	b := makePod("b", "spillway-west", true)
	tr.record(nil, a)
	tr.record(nil, b)
	tr.TrackMinReady("web")
	tr.record(b, makePod("b", "spillway-west", true, released))
	if home, away, others := tr.CurrentCounts("web"); home != 1 || away != 0 || others != 1 {
		t.Errorf("released: %d %d %d", home, away, others)
	}

	tr.record(nil, makePod("c", "", false))
	tr.record(b, nil)
	tr.record(nil, makePod("c", "east-1", true))
	if created, home, away := tr.Count("web"); created != 3 || home != 2 || away != 1 {
		t.Errorf("ever: %d %d %d", created, home, away)
	}
	if home, away, others := tr.CurrentCounts("web"); home != 2 || away != 0 || others != 0 {
		t.Errorf("now: %d %d %d", home, away, others)
	}
	if least := tr.MinReady("web"); least != 1 {
		t.Errorf("least %d, want 1", least)
	}

	if text := tr.String(); strings.Count(text, "\n") != 4 || !strings.Contains(text, "released") || !strings.Contains(text, "gone") {
		t.Errorf("told:\n%s", text)
	}
}

// TestRecorder_DetectsRecreatedPod covers StatefulSets, whose replacement pods reuse the name.
func TestRecorder_DetectsRecreatedPod(t *testing.T) {
	tr := New(informertest.NewClientset(), "shop")
	first := makePod("db-0", "east-1", true)
	next := makePod("db-0", "spillway-west", true, func(p *corev1.Pod) { p.UID = "other" })
	tr.record(nil, first)
	tr.record(first, next)
	if created, home, away := tr.Count("web"); created != 2 || home != 1 || away != 1 {
		t.Errorf("%d %d %d", created, home, away)
	}
}

func TestRecorder_Watches(t *testing.T) {
	kube := informertest.NewClientset(makePod("a", "east-1", true))
	tr := New(kube, "shop")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	done := make(chan struct{})
	go func() {
		defer close(done)
		tr.Run(ctx)
	}()
	defer func() {
		cancel()
		<-done
	}()

	select {
	case <-tr.Synced():
	case <-ctx.Done():
		t.Fatal("the watch does not start")
	}

	if got := fmt.Sprint(tr.CurrentCounts("web")); got != "1 0 0" {
		t.Errorf("now %s", got)
	}
}
