//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// writeCounter counts one client's write requests to one cluster since the counter was created.
type writeCounter struct {
	cluster *testCluster
	client  string
	since   []lab.RequestCount
	start   time.Time
}

func (s *scenario) countWrites(cluster *testCluster, client string) *writeCounter {
	s.Helper()
	start := time.Now()
	current, err := cluster.Requests(s.ctx)
	s.must(err)
	return &writeCounter{cluster: cluster, client: client, since: current, start: start}
}

// read returns the write counts by "verb resource[/subresource]". It omits access reviews and token requests, which
// store nothing.
func (w *writeCounter) read(ctx context.Context) (map[string]int64, error) {
	current, err := w.cluster.Requests(ctx)
	if err != nil {
		return nil, err
	}

	out := map[string]int64{}
	for _, r := range lab.DiffRequests(w.since, current) {
		if !r.IsWrite() || r.Client != w.client || r.Group == "authorization.k8s.io" || r.Subresource == "token" {
			continue
		}
		name := r.Verb + " " + r.Resource
		if r.Subresource != "" {
			name += "/" + r.Subresource
		}
		out[name] += r.Count
	}

	return out, nil
}

// TestWriteBudget limits the API writes for starting and deleting 100 pods (30 in the short form), for a restart of
// spillwayd, for a change of prices, and for idle time.
func TestWriteBudget(t *testing.T) {
	s := newScenario(t)
	s.expectPodLifecycleWrites(framework.ShortOrLong[int64](30, 100))
	s.expectNoWritesOnRestart(20)
	s.expectPriceChange(21)
	s.awaitCapacity()
	s.expectIdleWrites(framework.ShortOrLong(20*time.Second, time.Minute))
}

// createRemoteDeployment creates a Deployment whose pods run on the virtual node.
func (s *scenario) createRemoteDeployment(name string, replicas int32, mutate ...func(*corev1.PodSpec)) *appsv1.Deployment {
	s.Helper()
	labels := map[string]string{"app": name}
	d := &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: remoteSpec()},
		},
	}

	for _, c := range mutate {
		c(&d.Spec.Template.Spec)
	}

	created, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Create(s.ctx, d, metav1.CreateOptions{})
	s.must(err)
	return created
}

func (s *scenario) scale(name string, replicas int32) error {
	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, name, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	return err
}

// checkReplicas returns an error unless a Deployment has exactly the given number of pods, all Ready.
func (s *scenario) checkReplicas(ctx context.Context, name string, replicas int32) error {
	d, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Get(ctx, name, getOptions())
	if err != nil {
		return err
	}
	st := d.Status
	if st.ObservedGeneration < d.Generation || st.ReadyReplicas != replicas || st.Replicas != replicas {
		return fmt.Errorf("deployment %s, generation %d (observed %d), has %d of %d pods Ready, want %d",
			name, d.Generation, st.ObservedGeneration, st.ReadyReplicas, st.Replicas, replicas)
	}
	return nil
}

// checkEmpty returns an error if the namespace still has pods or twins.
func (s *scenario) checkEmpty(ctx context.Context) error {
	pods, err := s.listPods(ctx)
	if err != nil {
		return err
	}

	twins, err := s.listTwins(ctx)
	if err != nil {
		return err
	}
	if len(pods)+len(twins) > 0 {
		return fmt.Errorf("%d pods and %d twins still exist", len(pods), len(twins))
	}
	return nil
}

func (s *scenario) expectPodLifecycleWrites(pods int64) {
	s.Helper()
	s.eventually(longTimeout, "the namespaces of earlier tests are gone", s.checkNoStaleNamespaces)
	for _, cluster := range []*testCluster{s.consumer, s.provider} { // the first start is slow and writes the webhook's Secret
		s.eventually(shortTimeout, "a new spillwayd has registered its webhook", func(ctx context.Context) error {
			_, err := cluster.Kube.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(ctx, v1alpha1.WebhookName, getOptions())
			return err
		})
	}
	atProvider := s.countWrites(s.provider, "spillwayd")
	atConsumer := s.countWrites(s.consumer, "spillwayd")
	start := time.Now()
	s.createRemoteDeployment("budget", int32(pods))
	s.eventually(longTimeout, "all pods are Ready", func(ctx context.Context) error { return s.checkReplicas(ctx, "budget", int32(pods)) })
	s.must(s.scale("budget", 0))
	s.eventually(longTimeout, "all pods and twins are gone", s.checkEmpty)

	remote, err := atProvider.read(s.ctx)
	s.must(err)
	home, err := atConsumer.read(s.ctx)
	s.must(err)
	s.Logf("writes for %d pods: provider %v, consumer %v", pods, remote, home)
	s.expectWrites(s.withoutHeartbeats(withoutResync(remote), atProvider.start), "provider", map[string]int64{"create pods": pods, "delete pods": pods})
	s.expectWritesAtMost(home, "consumer",
		map[string]int64{"patch pods/status": 2 * pods, "delete pods": pods, "apply configmaps": maxInventoryWrites(start),
			"create configmaps": 1, "patch configmaps": int64(time.Since(start)/(5*time.Second)) + 1}) // the cost checkpoint
}

// maxInventoryWrites returns the write budget of the inventory since a time: one write every three seconds, regardless
// of the number of pods.
func maxInventoryWrites(since time.Time) int64 { return int64(time.Since(since)/(3*time.Second)) + 2 }

// awaitInventory waits until the inventory counts these pods in the namespace.
func (s *scenario) awaitInventory(pods int) {
	s.Helper()
	s.eventually(shortTimeout, "the inventory is current", func(ctx context.Context) error {
		stored, err := s.consumer.Kube.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.InventoryPrefix+west, getOptions())
		if err != nil {
			return err
		}

		var inventory residency.Inventory
		if err := json.Unmarshal([]byte(stored.Data[residency.InventoryKey]), &inventory); err != nil {
			return err
		}
		if !slices.ContainsFunc(inventory.Namespaces, func(ns residency.NamespaceInventory) bool {
			return ns.Namespace == s.ns && ns.Objects[residency.Pod] == pods
		}) {
			return fmt.Errorf("it has %+v", inventory.Namespaces)
		}
		return nil
	})
}

// awaitCapacity waits until the virtual node's capacity accounts for all twins. The provider publishes a small change
// only after it has settled.
func (s *scenario) awaitCapacity() {
	s.Helper()
	s.eventually(longTimeout, "the node's capacity is current", func(ctx context.Context) error {
		twins, err := s.listTwins(ctx)
		if err != nil {
			return err
		}

		node, err := s.consumer.Kube.CoreV1().Nodes().Get(ctx, nodeName, getOptions())
		if err != nil {
			return err
		}
		if info := nodepool.InfoOf(node); info == nil || int(info.ScheduledPods) != len(twins) {
			return fmt.Errorf("it is %+v, with %d twins", info, len(twins))
		}
		return nil
	})
}

// withoutResync removes the writes of the provider's five-minute resync, which applies each tenant object once or twice
// regardless of the number of pods. Only the resync applies namespaces, which is how it is detected.
func withoutResync(writes map[string]int64) map[string]int64 {
	out := maps.Clone(writes)
	if writes["apply namespaces"] == 0 {
		return out
	}
	const bindings = 4 // three for the tenant, one for its namespace
	maps.DeleteFunc(out, func(name string, n int64) bool {
		return (strings.HasPrefix(name, "apply ") && n <= 2) || (name == "apply rolebindings" && n <= bindings)
	})
	return out
}

// withoutHeartbeats removes the heartbeats that the consumer has sent since a time. It sends one a minute, regardless
// of the number of pods, and the ConfigMap has the time of the last one.
func (s *scenario) withoutHeartbeats(writes map[string]int64, since time.Time) map[string]int64 {
	s.Helper()
	list, err := s.provider.Kube.CoreV1().ConfigMaps(metav1.NamespaceAll).List(s.ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("metadata.name", v1alpha1.RequestsConfigMap).String(),
	})
	s.must(err)

	const patch = "patch configmaps"
	out := maps.Clone(writes)
	for _, requests := range list.Items {
		last, err := time.Parse(time.RFC3339, requests.Annotations[v1alpha1.AnnotationHeartbeat])
		// The time is rounded down to a second, and taken before the request is sent.
		if elapsed := last.Sub(since) + 2*time.Second; err == nil && elapsed >= 0 {
			out[patch] -= int64(elapsed/time.Minute) + 1
		}
	}

	if out[patch] <= 0 {
		delete(out, patch)
	}
	return out
}

// expectWrites fails the test unless the pod-related writes are exactly want.
func (s *scenario) expectWrites(got map[string]int64, cluster string, want map[string]int64) {
	s.Helper()
	s.expectWritesAtMost(got, cluster, want)
	for name, n := range want {
		if got[name] != n {
			s.Errorf("%s: %d × %s, want %d", cluster, got[name], name, n)
		}
	}
}

// expectWritesAtMost fails the test if any pod-related write exceeds its count in want.
func (s *scenario) expectWritesAtMost(got map[string]int64, cluster string, want map[string]int64) {
	s.Helper()
	for name, n := range got {
		_, resource, _ := strings.Cut(name, " ")
		switch kind, _, _ := strings.Cut(resource, "/"); kind {
		case "pods", "events", "configmaps", "secrets", "namespaces", "serviceaccounts":
			if n > want[name] {
				s.Errorf("%s: %d × %s, want at most %d", cluster, n, name, want[name])
			}
		}
	}
}

// expectNoWritesOnRestart verifies that a new spillwayd rewrites nothing for existing pods.
func (s *scenario) expectNoWritesOnRestart(pods int32) {
	s.Helper()
	s.createRemoteDeployment("kept", pods)
	s.eventually(longTimeout, "the pods are Ready", func(ctx context.Context) error { return s.checkReplicas(ctx, "kept", pods) })
	s.awaitInventory(int(pods))
	s.awaitCostCheckpoint(int(pods), "")
	atProvider := s.countWrites(s.provider, "spillwayd")
	atConsumer := s.countWrites(s.consumer, "spillwayd")
	s.must(s.consumer.spillwayd.Restart())
	s.createPod(s.remotePod("canary")) // once it runs, the new process has synced all pods
	s.awaitRunning("canary")
	s.awaitInventory(int(pods) + 1)
	s.awaitCostCheckpoint(int(pods)+1, "")

	remote, err := atProvider.read(s.ctx)
	s.must(err)
	home, err := atConsumer.read(s.ctx)
	s.must(err)
	s.Logf("writes of a restart and one new pod: provider %v, consumer %v", remote, home)
	s.expectWrites(s.withoutHeartbeats(withoutResync(remote), atProvider.start), "provider", map[string]int64{"create pods": 1})
	s.expectWritesAtMost(home, "consumer", map[string]int64{"patch pods/status": 2, "apply configmaps": 1, "patch configmaps": 1})
	s.eventually(shortTimeout, "the new process has registered its webhook", func(ctx context.Context) error {
		home, err := atConsumer.read(ctx)
		if err == nil && home["apply mutatingwebhookconfigurations"] == 0 {
			err = errors.New("no write of the webhook configuration was seen")
		}
		return err
	})
}

// expectIdleWrites allows one renewal of the node's Lease every ten seconds, one write of the node, and leader
// election.
func (s *scenario) expectIdleWrites(duration time.Duration) {
	s.Helper()
	leases := s.consumer.Kube.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	renewals := newCounter()
	lease := informer.New(informer.Options[*coordinationv1.Lease]{
		Name: "lease of the virtual node",
		ListWatch: informer.ListWatch(s.consumer.Kube, leases, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", nodeName).String()
		}),
		Changed: func(before, current *coordinationv1.Lease) { renewals.incrementIf(before != nil && current != nil) },
	})
	s.startWatch(lease.Run, lease.Synced())
	atProvider := s.countWrites(s.provider, "spillwayd")
	atConsumer := s.countWrites(s.consumer, "spillwayd")
	renewals.reset()
	start := time.Now()
	framework.Sleep(s, duration)
	renewed := renewals.read()
	duration = time.Since(start).Round(time.Second)
	remote, err := atProvider.read(s.ctx)
	s.must(err)
	home, err := atConsumer.read(s.ctx)
	s.must(err)

	s.Logf("writes in %s of idle time: %d of the node's Lease; provider %v, consumer %v", duration, renewed, remote, home)
	if want := int(duration / (10 * time.Second)); renewed > want+1 {
		s.Errorf("the node's Lease was renewed %d times in %s, want at most %d", renewed, duration, want+1)
	}
	s.eventually(shortTimeout, "the node's Lease is renewed", func(context.Context) error {
		if renewals.read() == 0 {
			return errors.New("no renewal was seen")
		}
		return nil
	})
	if n := home["patch nodes/status"] + home["patch nodes"]; n > 1 {
		s.Errorf("the node was written %d times in idle time, want at most 1", n)
	}
	for name, n := range home {
		if name != "update leases" && name != "patch nodes/status" {
			s.Errorf("consumer: %d × %s in idle time, want none", n, name)
		}
	}
	for name, n := range s.withoutHeartbeats(withoutResync(remote), atProvider.start) {
		if name != "update leases" {
			s.Errorf("provider: %d × %s in idle time, want none", n, name)
		}
	}
}

// startWatch runs a watch until the test ends, and returns once it has synced.
func (s *scenario) startWatch(run func(context.Context), synced <-chan struct{}) {
	s.Helper()
	ctx, cancel := context.WithCancel(s.ctx)
	var done sync.WaitGroup
	done.Go(func() { run(ctx) })
	s.Cleanup(func() {
		cancel()
		done.Wait()
	})

	select {
	case <-synced:
	case <-time.After(shortTimeout):
		s.Fatal("the watch did not sync")
	}
}

// counter is safe for concurrent use.
type counter struct {
	mu sync.Mutex
	n  int // guarded by mu
}

func newCounter() *counter { return &counter{} }

func (c *counter) incrementIf(condition bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if condition {
		c.n++
	}
}

func (c *counter) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n = 0
}

func (c *counter) read() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}
