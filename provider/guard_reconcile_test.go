package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// runWithGuards runs the node of peer cloud, in a synctest bubble, until the test ends.
func runWithGuards(t *testing.T, client *fake.Clientset) *Nodes {
	// The fake's watches ignore label selectors, and would deliver guards as bound pods.
	client.PrependWatchReactor("pods", func(action clienttesting.Action) (bool, watch.Interface, error) {
		return action.GetNamespace() == metav1.NamespaceAll, watch.NewFake(), nil
	})
	n := NewNodes(Config{
		Client: client, ClusterID: "id-1", Rules: &openRules{open: map[string]bool{}},
		VolumeNamespace: "spillway-system", PodName: "controller",
		Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
	})

	ctx, cancel := context.WithCancel(t.Context())
	ready := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.Run(ctx, ready)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})

	<-ready
	n.Ensure(peerNamed("cloud"))
	return n
}

// guardedDomains waits for a minute, and returns the topology key of each guard with its value on the node.
func guardedDomains(t *testing.T, client *fake.Clientset) (domains []string, node *corev1.Node) {
	t.Helper()
	<-time.After(time.Minute)
	synctest.Wait()
	node, err := client.CoreV1().Nodes().Get(t.Context(), "spillway-cloud", metav1.GetOptions{})
	guards, listErr := client.CoreV1().Pods("spillway-system").List(t.Context(), metav1.ListOptions{LabelSelector: v1alpha1.LabelGuard})
	if err := errors.Join(err, listErr); err != nil {
		t.Fatal(err)
	}

	for _, guard := range guards.Items {
		key := antiAffinityTerms(&guard)[0].TopologyKey
		domains = append(domains, key+"="+node.Labels[key])
	}
	return domains, node
}

// failWhile fails the requests with a verb and a resource while the returned flag is true.
func failWhile(client *fake.Clientset, verb, resource string, err error) *atomic.Bool {
	var failing atomic.Bool
	client.PrependReactor(verb, resource, func(clienttesting.Action) (bool, runtime.Object, error) { return failing.Load(), nil, err })
	return &failing
}

func TestGuard_TopologyKeyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const instanceType = corev1.LabelInstanceTypeStable
		client := informertest.NewClientset()
		client.Resources = apiResources(karpenterAPI, karpenterNodePools)
		noKarpenter := failWhile(client, "get", "resource", apierrors.NewNotFound(corev1.Resource(""), ""))
		noNodeWrites := failWhile(client, "patch", "nodes", apierrors.NewServiceUnavailable("down"))
		noPodCreates := failWhile(client, "create", "pods", apierrors.NewServiceUnavailable("down"))
		noKarpenter.Store(true)
		n := runWithGuards(t, client)
		peer := peerNamed("cloud")
		expect := func(when, wantInstanceType string, want ...string) {
			t.Helper()
			if got, node := guardedDomains(t, client); !slices.Equal(got, want) || node.Labels[instanceType] != wantInstanceType {
				t.Errorf("%s: guards %v and instance type %q, want %v and %q", when, got, node.Labels[instanceType], want, wantInstanceType)
			}
		}
		setLabels := func(labels map[string]string) {
			peer.Labels = labels
			peer.OwnLabels = labels
			n.Ensure(peer)
		}
		expect("without Karpenter", "", v1alpha1.LabelPeer+"=cloud")
		noNodeWrites.Store(true)
		noKarpenter.Store(false)
		expect("before the node has the label", "", v1alpha1.LabelPeer+"=cloud")
		noNodeWrites.Store(false)
		expect("with Karpenter", "spillway.cloud", instanceType+"=spillway.cloud")

		_, node := guardedDomains(t, client)
		node.Labels[instanceType] = "m5.large"
		if _, err := client.CoreV1().Nodes().Update(t.Context(), node, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		expect("after kubectl label", "spillway.cloud", instanceType+"=spillway.cloud")

		noPodCreates.Store(true)
		setLabels(map[string]string{instanceType: "m5.large"})
		expect("before the guard is replaced", "spillway.cloud", instanceType+"=spillway.cloud")
		noPodCreates.Store(false)
		expect("with the user's instance type", "m5.large", labelCapacityType+"=spillway.cloud")

		setLabels(map[string]string{instanceType: "m5.large", labelCapacityType: "spot"})
		expect("with both labels taken", "m5.large")
		if state, _ := n.State("cloud"); !errors.Is(state.GuardErr, errNoTopologyKey) {
			t.Errorf("with both labels taken, the error is %v", state.GuardErr)
		}
		setLabels(nil)
		noKarpenter.Store(true)
		expect("after Karpenter is removed", "", v1alpha1.LabelPeer+"=cloud")
	})
}

func TestGuard_Denied(t *testing.T) {
	old := namespaceGuard(nil)
	old.Name = "guard-cloud-old"
	for name, row := range map[string]struct {
		existing []runtime.Object
		served   []*metav1.APIResourceList
		want     []string
	}{
		"the node is registered without a guard": {},
		"an equivalent old guard stays":          {existing: []runtime.Object{old}, want: []string{v1alpha1.LabelPeer + "=cloud"}},
		"an old guard that blocks Karpenter is deleted": {existing: []runtime.Object{old},
			served: apiResources(karpenterAPI, karpenterNodePools)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := informertest.NewClientset(row.existing...)
				client.Resources = row.served
				denied := failWhile(client, "create", "pods", apierrors.NewBadRequest("denied"))
				denied.Store(true)

				n := runWithGuards(t, client)
				got, _ := guardedDomains(t, client)
				if state, _ := n.State("cloud"); !slices.Equal(got, row.want) || !state.Registered || state.Err != nil ||
					!isDenied(state.GuardErr) {
					t.Errorf("while denied: guards %v, want %v; state %+v", got, row.want, state)
				}

				denied.Store(false)
				guardedDomains(t, client)
				if state, _ := n.State("cloud"); onlyGuard(t, client).Name == old.Name || state.GuardErr != nil {
					t.Errorf("once admitted: guard %s, error %v", onlyGuard(t, client).Name, state.GuardErr)
				}
			})
		})
	}
}

// Admission returns a conflict if it cannot update the guards' ResourceQuota. No event follows such a creation.
func TestGuard_QuotaConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := namespaceGuard([]*corev1.Namespace{{ObjectMeta: metav1.ObjectMeta{Name: "closed-since"}}})
		old.Name = "guard-cloud-old"
		client := informertest.NewClientset(old)
		conflicts := failWhile(client, "create", "pods", apierrors.NewConflict(corev1.Resource("resourcequotas"), "spillway-guard", nil))
		conflicts.Store(true)
		runWithGuards(t, client)
		if got, _ := guardedDomains(t, client); len(got) != 1 {
			t.Errorf("during the conflicts, the guards are %v, want the old one", got)
		}

		conflicts.Store(false)
		guardedDomains(t, client)
		if onlyGuard(t, client).Name == old.Name {
			t.Error("the creation was not retried")
		}
	})
}

// A namespace is opened during each creation of a guard, so the desired guard never stays the same.
func TestGuard_ReplacedWhileNamespacesOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var namespaces []runtime.Object
		for i := range 10 {
			namespaces = append(namespaces, namespaceWith(fmt.Sprint("team-", i), ""))
		}

		client := informertest.NewClientset(namespaces...)
		n := runWithGuards(t, client)
		guardedDomains(t, client)
		rules := n.cfg.Rules.(*openRules)
		openNext := func() {
			rules.mu.Lock()
			name := fmt.Sprint("team-", len(rules.open))
			rules.open[name] = true
			rules.mu.Unlock()
			n.RulesChanged(name)
		}

		first := onlyGuard(t, client)
		var creates, withFirst atomic.Int32
		client.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			creates.Add(1)
			if _, err := client.Tracker().Get(a.GetResource(), first.Namespace, first.Name); err == nil {
				withFirst.Add(1)
			}
			openNext()
			return false, nil, nil
		})

		openNext()
		guardedDomains(t, client)
		onlyGuard(t, client)
		if int(creates.Load()) < len(namespaces) || withFirst.Load() != 1 {
			t.Errorf("the first guard existed during %d of %d creations, want 1 of at least %d", withFirst.Load(), creates.Load(), len(namespaces))
		}
	})
}

func TestGuard_CopiesControllerFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(&corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "spillway-system", Name: "controller", Labels: map[string]string{
				"team": "platform", "app.kubernetes.io/name": "spillway", "app.kubernetes.io/component": "controller",
				"pod-template-hash": "a",
			}},
			Spec: corev1.PodSpec{
				ImagePullSecrets: []corev1.LocalObjectReference{{Name: "registry"}},
				Containers: []corev1.Container{
					{Name: "sidecar", Image: "proxy"},
					{Name: controllerContainer, Image: "registry.example/spillwayd:1",
						SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(7))}},
				},
			},
		})

		runWithGuards(t, client)
		guardedDomains(t, client)
		guard := onlyGuard(t, client)
		want := map[string]string{"team": "platform", "app.kubernetes.io/name": "spillway-guard",
			"app.kubernetes.io/component": "guard", v1alpha1.LabelGuard: "cloud"}
		if diff := cmp.Diff(want, guard.Labels); diff != "" {
			t.Errorf("labels (-want +got):\n%s", diff)
		}

		c := guard.Spec.Containers[0]
		if c.Image != "registry.example/spillwayd:1" || c.SecurityContext.RunAsUser == nil ||
			c.Resources.Limits.Memory().IsZero() || len(guard.Spec.ImagePullSecrets) > 0 {
			t.Errorf("want the controller's image and user, a memory limit and no pull secret: %v", guard.Spec)
		}
	})
}
