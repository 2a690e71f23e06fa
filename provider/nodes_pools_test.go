package provider

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

const (
	ownNode = "spillway-cloud"
	gpuNode = "spillway-cloud.gpu"
)

// newPoolClient returns a fake clientset that applies the selectors of pods and nodes to lists and watches.
func newPoolClient(objects ...runtime.Object) *fake.Clientset {
	client := informertest.NewClientset(objects...)
	unfiltered := client.WatchReactionChain[0]
	client.PrependReactor("list", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		r := a.(clienttesting.ListAction).GetListRestrictions()
		_, o, err := clienttesting.ObjectReaction(client.Tracker())(a)
		switch list := o.(type) {
		case *corev1.PodList:
			list.Items = slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return !isSelected(&pod, r) })
		case *corev1.NodeList:
			list.Items = slices.DeleteFunc(list.Items, func(node corev1.Node) bool { return !isSelected(&node, r) })
		}
		return true, o, err
	})

	client.PrependWatchReactor("*", func(a clienttesting.Action) (bool, watch.Interface, error) {
		r := a.(clienttesting.WatchAction).GetWatchRestrictions()
		handled, w, err := unfiltered.React(a)
		if err != nil {
			return handled, w, err
		}
		return true, informertest.FilterWatch(w, func(e watch.Event) (watch.Event, bool) {
			return e, isSelected(e.Object.(metav1.Object), clienttesting.ListRestrictions{Labels: r.Labels, Fields: r.Fields})
		}), nil
	})
	return client
}

func isSelected(o metav1.Object, r clienttesting.ListRestrictions) bool {
	set := fields.Set{metav1.ObjectNameField: o.GetName()}
	if pod, ok := o.(*corev1.Pod); ok {
		set["spec.nodeName"] = pod.Spec.NodeName
	}
	return r.Fields.Matches(set) && r.Labels.Matches(labels.Set(o.GetLabels()))
}

func podOn(node, name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: corev1.PodSpec{NodeName: node}}
}

func poolNode(name, pool string) nodepool.Node {
	return nodepool.Node{
		Name: name, Pool: pool, Labels: map[string]string{v1alpha1.LabelPool: pool, v1alpha1.LabelMaxPodPrefix + "cpu": "4000"},
		Taints: []corev1.Taint{nodepool.ParseTaint(v1alpha1.TaintPool + "=" + pool)},
		Offer:  corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("8")},
		Info:   &nodepool.Info{PoolCapacity: v1alpha1.PoolCapacity{Nodes: 2}},
	}
}

// withPools gives peer cloud the pools cpu and gpu.
func withPools(peer Peer) Peer {
	peer.Pools = []nodepool.Node{poolNode(ownNode, "cpu"), poolNode(gpuNode, "gpu")}
	return peer
}

func settle() {
	<-time.After(10 * time.Second)
	synctest.Wait()
}

// expectNodes waits for pending writes, and compares a summary of each Node.
func expectNodes(t *testing.T, client *fake.Clientset, when string, want ...string) {
	t.Helper()
	settle()
	list, err := client.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, node := range list.Items {
		s := fmt.Sprintf("%s pool=%s cpu=%s", node.Name, node.Labels[v1alpha1.LabelPool], node.Status.Allocatable.Cpu())
		for _, taint := range node.Spec.Taints[1:] {
			s += " taint=" + taint.Value
		}

		if info := nodepool.InfoOf(&node); info != nil {
			s += fmt.Sprint(" nodes=", info.Nodes)
		}
		if !isNodeReady(&node) {
			s += " NotReady"
		}
		got = append(got, s)
	}

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("nodes %s (-want +got):\n%s", when, diff)
	}
}

// podNames returns the sorted names of the pods, with "guard on NODE" for guards.
func podNames(t *testing.T, client *fake.Clientset) string {
	t.Helper()
	list, err := client.CoreV1().Pods(metav1.NamespaceAll).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var names []string
	for _, pod := range list.Items {
		if pod.Labels[v1alpha1.LabelGuard] != "" {
			pod.Name = "guard on " + pod.Spec.NodeName
		}
		names = append(names, pod.Name)
	}

	slices.Sort(names)
	return strings.Join(names, ", ")
}

func TestNodes_AddAndRemovePools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			own = ownNode + " pool=cpu cpu=8 taint=cpu nodes=2"
			gpu = gpuNode + " pool=gpu cpu=8 taint=gpu nodes=2"
		)
		client := newPoolClient(podOn(ownNode, "web"))
		peer := peerNamed("cloud")
		n, stop := runNodes(t, client, nil)
		defer stop()
		n.Ensure(peer)
		expectNodes(t, client, "without pools", ownNode+" pool= cpu=4")
		pooled := withPools(peer)
		n.Ensure(pooled)
		expectNodes(t, client, "with pools", own, gpu)
		pooled.Lost = true
		n.Ensure(pooled)
		expectNodes(t, client, "while the peer is lost", own+" NotReady", gpu+" NotReady")
		pooled = withPools(peer)
		n.Ensure(pooled)
		if gone, err := n.RemovePool(t.Context(), "cloud", gpuNode); gone || err != nil {
			t.Fatalf("a pool that is in use: gone %t, error %v", gone, err)
		}

		train, err := client.CoreV1().Pods("shop").Create(t.Context(), podOn(gpuNode, "train"), metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		peer.Pools = []nodepool.Node{peer.nodes()[0], poolNode(gpuNode, "gpu").AsRemoved()}
		n.Ensure(peer)
		expectNodes(t, client, "after the pools are removed", ownNode+" pool= cpu=4", gpuNode+" pool=gpu cpu=0 taint=gpu")
		if gone, err := n.RemovePool(t.Context(), "cloud", gpuNode); gone || err != nil {
			t.Fatalf("a removed pool with a pod: gone %t, error %v", gone, err)
		}
		if got, want := podNames(t, client), "guard on "+ownNode+", guard on "+gpuNode+", train, web"; got != want {
			t.Errorf("pods %q, want %q", got, want)
		}
		train.Status.Phase = corev1.PodSucceeded
		if _, err := client.CoreV1().Pods("shop").UpdateStatus(t.Context(), train, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		settle()
		if gone, err := n.RemovePool(t.Context(), "cloud", gpuNode); !gone || err != nil {
			t.Fatalf("a removed pool whose pod has ended: gone %t, error %v", gone, err)
		}
		expectNodes(t, client, "at the end", ownNode+" pool= cpu=4")
		if got, want := podNames(t, client), "guard on "+ownNode+", web"; got != want {
			t.Errorf("pods %q, want %q", got, want)
		}
	})
}

func TestNodes_RemoveDeletesAllPools(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := newPoolClient(podOn(ownNode, "web"), podOn(gpuNode, "train"), podOn("worker-1", "local"))
				n, stop := runNodes(t, client, nil)
				n.Ensure(withPools(peerNamed("cloud")))
				settle()
				if restart {
					stop()
					n, stop = runNodes(t, client, nil)
				}
				defer stop()

				for _, wantLeft := range []int{2, 0} {
					settle()
					if gone, left, err := n.Remove(t.Context(), "cloud", ownNode, true); err != nil || left != wantLeft || gone != (left == 0) {
						t.Fatalf("gone %t, %d pods left, want %d; error %v", gone, left, wantLeft, err)
					}
				}

				expectNodes(t, client, "after the removal")
				if got := podNames(t, client); got != "local" {
					t.Errorf("pods %q, want only the local one", got)
				}
			})
		})
	}
}

// Each node has its own port, and serves only its own pods.
func TestNodes_KubeletAPIOfPools(t *testing.T) {
	client := newPoolClient(podOn(gpuNode, "web"))
	s, _ := newKubeletServer(t)
	n, stop := runNodes(t, client, s)
	defer stop()

	n.Ensure(withPools(peerNamed("cloud")))
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); <-time.After(5 * time.Millisecond) {
		if _, complete := n.Pods(); complete {
			break
		}
	}

	const format = `%s of cloud at https://cloud: %d pods, web %t, shop is "shop-1f2e", lost: <nil>`
	expectBody(t, nodePort(t, client, ownNode), fmt.Sprintf(format, ownNode, 0, false))
	expectBody(t, nodePort(t, client, gpuNode), fmt.Sprintf(format, gpuNode, 1, true))
}

// TestNode_CapacityWrites changes the capacity ten times a second for ten seconds, and counts the writes.
func TestNode_CapacityWrites(t *testing.T) {
	for name, row := range map[string]struct {
		edit     func(pool *nodepool.Node, step int32)
		min, max int
	}{
		"nothing changes":      {func(*nodepool.Node, int32) {}, 0, 0},
		"the capacity changes": {func(pool *nodepool.Node, step int32) { pool.Info.Nodes = step }, 10, 11},
		"the size changes": {func(pool *nodepool.Node, step int32) {
			pool.Labels[v1alpha1.LabelMaxPodPrefix+"cpu"] = fmt.Sprint(step)
		}, 10, 11},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stateAt := func(step int32) nodeState {
					pool := poolNode(ownNode, "cpu")
					row.edit(&pool, step)
					return desiredNodeState(peerWithOffer(), pool)
				}

				client := informertest.NewClientset()
				n := newNodeController(ownNode, client, stateAt(0), func() {})
				go n.run(t.Context())
				settle()
				client.ClearActions()

				for step := range int32(100) {
					n.setState(stateAt(step + 1))
					<-time.After(100 * time.Millisecond)
				}

				settle()
				writes := len(slices.DeleteFunc(client.Actions(), func(a clienttesting.Action) bool { return !a.Matches("patch", "nodes") }))
				node, err := client.CoreV1().Nodes().Get(t.Context(), ownNode, metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if diff := cmp.Diff(stateAt(100).capacity, node.Annotations[v1alpha1.AnnotationCapacity]); diff != "" ||
					writes < row.min || writes > row.max {
					t.Errorf("%s: %d writes, want %d to %d; capacity (-want +got):\n%s", name, writes, row.min, row.max, diff)
				}
			})
		})
	}
}

func TestNode_SizeLabelsDoNotWakeGuards(t *testing.T) {
	for label, want := range map[string]bool{v1alpha1.LabelMaxPodPrefix + "cpu": false, "team": true} {
		t.Run(label, func(t *testing.T) {
			pool := poolNode(ownNode, "cpu")
			n := newNodeController(ownNode, nil, desiredNodeState(peerWithOffer(), pool), func() {})
			n.guard = &guardReconciler{wake: make(chan struct{}, 1)}
			pool.Labels[label] = "1"
			n.setState(desiredNodeState(peerWithOffer(), pool))
			if got := takeSignal(n.guard.wake); got != want {
				t.Errorf("label %s: guards reconciled is %t, want %t", label, got, want)
			}
		})
	}
}

// A template that is kept off one pool may use the others. The peer's own node keeps the topology value that it has
// without pools.
func TestGuard_TemplateDomainIsOneNode(t *testing.T) {
	for name, row := range map[string]struct {
		served []*metav1.APIResourceList
		pools  bool
		want   []string
	}{
		"without pools": {want: []string{v1alpha1.LabelPeer + "=cloud"}},
		"with pools":    {pools: true, want: []string{v1alpha1.LabelNode + "=" + ownNode, v1alpha1.LabelNode + "=" + gpuNode}},
		"with pools and Karpenter": {apiResources(karpenterAPI, karpenterNodePools), true, []string{
			corev1.LabelInstanceTypeStable + "=spillway.cloud", corev1.LabelInstanceTypeStable + "=spillway.cloud.gpu",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := newPoolClient()
				peer := peerNamed("cloud")
				client.Resources = row.served
				if row.pools {
					peer = withPools(peer)
				}

				n, stop := runNodes(t, client, nil)
				defer stop()

				n.Ensure(peer)
				settle()
				var got []string
				for _, nodeName := range slices.Sorted(maps.Keys(n.guards.reconcilers)) {
					g := n.guards.reconcilers[nodeName]
					in, err := g.input([]reflector.Template{{Namespace: "shop", Label: "pod-template-hash", Value: "a"}})
					node, exists := g.owner.observed().Get("", nodeName)
					if err != nil || !exists {
						t.Fatalf("%s: node exists is %t, error %v", name, exists, err)
					}
					key := antiAffinityTerms(g.desiredPods(in)[1])[0].TopologyKey
					got = append(got, key+"="+node.Labels[key])
				}

				if !slices.Equal(got, row.want) {
					t.Errorf("%s: the domains are %v, want %v", name, got, row.want)
				}
			})
		})
	}
}

func TestReflectorState_Pools(t *testing.T) {
	exhausted := poolNode(gpuNode, "gpu")
	exhausted.Terms.PriorityClass = v1alpha1.ScaleUpPriorityClass
	exhausted.Info.Grows = &v1alpha1.PoolGrowth{}
	exhausted.Info.ExhaustedUntil = new(metav1.Now())
	removed := poolNode(ownNode+".old", "old").AsRemoved()
	got := (&Nodes{}).reflectorStateLocked(&runningPeer{nodes: []*virtualNode{{pool: poolNode(ownNode, "cpu")}, {pool: exhausted}, {pool: removed}}})
	want := map[string]reflector.Pool{
		ownNode: {Name: "cpu"}, removed.Name: {Name: "old", Removed: true},
		gpuNode: {Name: "gpu", Terms: exhausted.Terms, StartsWithin: v1alpha1.DefaultStartsWithin},
	}
	wantOffers := map[string]corev1.ResourceList{ownNode: exhausted.Offer, gpuNode: exhausted.Offer, removed.Name: removed.Offer}

	for name, pool := range got.Pools {
		if pool.NodeLabels[v1alpha1.LabelPool] != pool.Name {
			t.Errorf("node %s has the labels %v", name, pool.NodeLabels)
		}
	}

	if diff := cmp.Diff([]any{want, wantOffers}, []any{got.Pools, got.Offers}, cmpopts.IgnoreFields(reflector.Pool{}, "NodeLabels")); diff != "" {
		t.Errorf("pools and offers (-want +got):\n%s", diff)
	}
}
