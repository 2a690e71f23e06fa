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

// TestHungPeer verifies that pods for a peer whose API server hangs on a webhook do not delay pods for other peers,
// report the delay, and leak no quota in that peer.
func TestHungPeer(t *testing.T) {
	t.Parallel()
	ctx := context.WithoutCancel(t.Context())
	w, err := newFixture(ctx, append(lab.DefaultClusters(2), lab.ClusterOptions{Name: south, Simulated: []lab.NodeGroup{{Count: 2}}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.lab.Down(ctx); err != nil {
			t.Error(err)
		}
	})
	s := newScenarioOn(t, w)
	if r := s.spillway(s.ctx, "peer", "--context", east, "--remote-context", south); r.code != 0 {
		t.Fatalf("peer: %s", r)
	}
	hung := w.extraProviders[0]
	s.createPod(s.remotePod("first", onPeer(south)))
	s.eventually(shortTimeout, "a pod runs at the second provider", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, "first")
		if err != nil {
			return err
		}
		return checkReady(pod)
	})
	stop, err := framework.HangPods(s.ctx, hung.Kube)
	t.Cleanup(func() { s.must(stop()) })
	s.must(err)
	const waiting = 80 // more than the number of workers per peer
	for i := range waiting {
		s.createPod(s.remotePod(fmt.Sprintf("south-%d", i), onPeer(south)))
	}

	// If the peers shared their workers, a pod for the healthy one could start only after a request to the hung one has
	// timed out.
	overtook := false
	for i := range framework.ShortOrLong(10, 50) {
		name := fmt.Sprintf("west-%d", i)
		atHung := s.countWrites(hung, "spillwayd")
		s.createPod(s.remotePod(name))
		s.awaitRunning(name)
		finished, err := atHung.read(s.ctx)
		s.must(err)
		overtook = overtook || finished["create pods"] == 0
	}
	if !overtook {
		t.Error("each pod for the healthy peer started only after a request to the hung peer had finished")
	}
	s.eventually(shortTimeout, "a pod reports the delay",
		func(ctx context.Context) error { return s.checkNotOffloaded(ctx, "south-0", "DelayedByProvider") })

	for i := range waiting {
		s.deletePod(fmt.Sprintf("south-%d", i), forceDeleteOptions())
	}
	s.eventually(2*shortTimeout, "quota usage matches the existing pods",
		func(ctx context.Context) error { return s.checkQuotaUsage(ctx, hung) })
}

// onPeer makes a pod select the virtual node of the given peer.
func onPeer(peer string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: peer} }
}

// checkQuotaUsage returns an error if a tenant quota's pod count differs from the number of pods in its namespace.
func (s *scenario) checkQuotaUsage(ctx context.Context, cluster *testCluster) error {
	quotas, err := cluster.Kube.CoreV1().ResourceQuotas(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
	if err != nil {
		return err
	}

	for _, q := range quotas.Items {
		pods, err := cluster.Kube.CoreV1().Pods(q.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if counted := q.Status.Used.Pods().Value(); counted != int64(len(pods.Items)) {
			return fmt.Errorf("the quota of %s counts %d pods, and there are %d", q.Namespace, counted, len(pods.Items))
		}
	}

	return nil
}
