package logs

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A peer that responds to no log request does not delay the logs of another.
func TestCollector_SlowPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.createNode("spillway-edge")
		for i := range 2 * maxOpeningPerNode {
			pod := fmt.Sprint(hungPrefix, i)
			f.startContainer(pod + "/main")
			f.publishPodOn("spillway-edge", pod, "main")
		}
		defer f.startCollector()()

		advance(time.Second)
		f.startContainer("web/main")
		f.writeLine("web/main", "hello")
		f.publishPod("web", "main")
		advance(5 * time.Second)
		if got := f.storedLines(); !slices.Equal(got, []string{"web/main hello"}) {
			t.Errorf("the store has %q", got)
		}
	})
}

// The pod watch of a node stops when the Node and its pods are gone, and starts again with a new Node.
func TestCollector_DeletedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startContainer("job/main")
		f.publishPod("job", "main")
		defer f.startCollector()()

		f.expectWatches("at the start", 1)
		if err := f.home.CoreV1().Nodes().Delete(t.Context(), "spillway-cloud", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		f.expectWatches("while a pod outlasts the Node", 1)
		if err := f.home.CoreV1().Pods("shop").Delete(t.Context(), "job", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		f.expectWatches("without Node and pods", 0)
		f.writeLine("job/main", "last")
		f.stopContainer("job/main")
		f.createNode("spillway-cloud")
		f.expectWatches("with a new Node", 1)
		if got := f.storedLines(); !slices.Equal(got, []string{"job/main last"}) {
			t.Errorf("the store has %q", got)
		}
		if err := f.home.CoreV1().Nodes().Delete(t.Context(), "spillway-cloud", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		f.expectWatches("after the deletion of an empty Node", 0)
	})
}

func (f *fixture) createNode(name string) {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"virtual": ""}}}
	if _, err := f.home.CoreV1().Nodes().Create(f.t.Context(), node, metav1.CreateOptions{}); err != nil {
		f.t.Fatal(err)
	}
}

// expectWatches lets the collector settle, and checks the number of open pod watches.
func (f *fixture) expectWatches(when string, want int) {
	f.t.Helper()
	advance(5 * time.Second)
	f.mu.Lock()
	defer f.mu.Unlock()

	open := 0
	for _, ctx := range f.watches {
		if ctx.Err() == nil {
			open++
		}
	}

	if open != want {
		f.t.Errorf("%s: %d pod watches, want %d", when, open, want)
	}
}
