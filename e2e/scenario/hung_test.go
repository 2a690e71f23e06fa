//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const south = "south" // a second provider

// TestHungPeer: pods for a peer whose API server hangs, since a webhook there does, hold up no pods for others, say what they wait for, and
// leave that peer's quota as it was.
func TestHungPeer(t *testing.T) {
	t.Parallel()
	ctx := context.WithoutCancel(t.Context())
	w, err := newWorld(ctx, append(lab.DefaultClusters(2), lab.ClusterOptions{Name: south, Simulated: []lab.NodeGroup{{Count: 2}}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.lab.Down(ctx); err != nil {
			t.Error(err)
		}
	})
	s := beginOn(t, w)
	if r := s.spillway(s.ctx, "peer", "--context", east, "--remote-context", south); r.code != 0 {
		t.Fatalf("peer: %s", r)
	}
	hung := w.others[0]
	s.create(s.remotePod("first", to(south)))
	s.eventually(soon, "a pod runs at the second provider", func(ctx context.Context) error {
		pod, err := s.local(ctx, "first")
		if err != nil {
			return err
		}
		return ready(pod)
	})
	stop, err := framework.HangPods(s.ctx, hung.Kube)
	t.Cleanup(func() { s.check(stop()) })
	s.check(err)
	const waiting = 80 // more than one peer has workers
	for i := range waiting {
		s.create(s.remotePod(fmt.Sprintf("south-%d", i), to(south)))
	}

	// If the peers shared their workers, a pod for the healthy one could start only after a request to the hung one has timed out.
	overtook := false
	for i := range framework.Times(10, 50) {
		name, atHung := fmt.Sprintf("west-%d", i), s.countWrites(hung, "spillwayd")
		s.create(s.remotePod(name))
		s.running(name)
		finished, err := atHung.read(s.ctx)
		s.check(err)
		overtook = overtook || finished["create pods"] == 0
	}
	if !overtook {
		t.Error("each pod for the healthy peer started only after a request to the hung peer had ended")
	}
	s.eventually(soon, "a pod says what it waits for", func(ctx context.Context) error { return s.refused(ctx, "south-0", "DelayedByProvider") })

	for i := range waiting {
		s.deletePod(fmt.Sprintf("south-%d", i), byForce())
	}
	s.eventually(2*soon, "the quota counts what is there", func(ctx context.Context) error { return s.quotaIsTrue(ctx, hung) })
}

// to sends a pod to another peer.
func to(peer string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: peer} }
}

// quotaIsTrue says what a quota of tenants counts that is not there; nil when there is nothing.
func (s *scenario) quotaIsTrue(ctx context.Context, at *side) error {
	quotas, err := at.Kube.CoreV1().ResourceQuotas(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
	if err != nil {
		return err
	}
	for _, q := range quotas.Items {
		pods, err := at.Kube.CoreV1().Pods(q.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if counted := q.Status.Used.Pods().Value(); counted != int64(len(pods.Items)) {
			return fmt.Errorf("the quota of %s counts %d pods, and there are %d", q.Namespace, counted, len(pods.Items))
		}
	}
	return nil
}
