package provider

import (
	"context"
	"errors"
	"flag"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	nodeutil "k8s.io/component-helpers/node/util"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var update = flag.Bool("update", false, "write the golden files")

func peerWithOffer() Peer {
	return Peer{
		Peer: "cloud", NodeName: "spillway-cloud", Version: "v1.36.3",
		Labels: map[string]string{
			corev1.LabelArchStable: "arm64", v1alpha1.LabelPeer: "of the user", corev1.LabelTopologyZone: "eu-1",
			corev1.LabelTopologyRegion: "eu", "spillway.dev/zone": "eu-1",
		},
		Offer: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")},
	}
}

func ownNodeState(peer Peer) nodeState { return desiredNodeState(peer, peer.nodes()[0]) }

func TestDesiredNodeState(t *testing.T) {
	lost := peerWithOffer()
	lost.Lost = true
	lost.Reason = "PeerUnreachable"
	lost.Message = "no answer"

	rows := map[string]struct {
		peer   Peer
		ready  bool
		reason string
	}{
		"reachable peer": {peerWithOffer(), true, "PeerReady"},
		"lost peer":      {lost, false, "PeerUnreachable"},
	}

	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			s := ownNodeState(row.peer)
			if s.ready != row.ready || s.reason != row.reason {
				t.Errorf("ready %v, reason %s; want %v, %s", s.ready, s.reason, row.ready, row.reason)
			}
			if s.labels[v1alpha1.LabelPeer] != "cloud" {
				t.Errorf("label %s is %q: a user's label must not replace it", v1alpha1.LabelPeer, s.labels[v1alpha1.LabelPeer])
			}
		})
	}
}

func TestDesiredNode(t *testing.T) {
	n := newNodeController("spillway-cloud", nil, ownNodeState(peerWithOffer()), func() {})
	node := n.desiredNode()
	if len(node.Spec.Taints) != 1 ||
		node.Spec.Taints[0] != (corev1.Taint{Key: v1alpha1.TaintVirtualNode, Value: "cloud", Effect: corev1.TaintEffectNoSchedule}) {
		t.Errorf("taints %v: want only the virtual node taint", node.Spec.Taints)
	}

	for label, want := range map[string]string{
		"type": "virtual-kubelet", corev1.LabelNodeExcludeBalancers: "true", "node.kubernetes.io/exclude-disruption": "true",
		corev1.LabelArchStable: "arm64", corev1.LabelOSStable: "linux", corev1.LabelHostname: "",
		corev1.LabelTopologyZone: "", corev1.LabelTopologyRegion: "",
	} {
		if node.Labels[label] != want {
			t.Errorf("label %s is %q, want %q", label, node.Labels[label], want)
		}
	}

	if cpu := node.Status.Allocatable.Cpu().String(); cpu != "4" {
		t.Errorf("allocatable cpu is %s, want 4", cpu)
	}
	if node.Status.NodeInfo.Architecture != "arm64" {
		t.Errorf("architecture %s", node.Status.NodeInfo.Architecture)
	}
}

// Each node has a unique ID, even two nodes of one peer. The cluster autoscaler for Compute Engine must be able to
// parse it: it strips len("gce://") bytes unchecked, and expects a project, a zone and a name.
func TestProviderID(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range []string{"spillway-cloud", "spillway-cloud-gpu", "far.example.org"} {
		id := newNodeController(name, nil, ownNodeState(peerWithOffer()), func() {}).desiredNode().Spec.ProviderID
		if parts := strings.Split(id[len("gce://"):], "/"); len(parts) != 3 || seen[id] {
			t.Errorf("node %s has the id %s: %d parts, want 3, duplicate: %t", name, id, len(parts), seen[id])
		}
		seen[id] = true
	}
}

// A virtual node gets topology labels only from the user.
func TestDesiredNodeState_TopologyLabels(t *testing.T) {
	peer := peerWithOffer()
	peer.OwnLabels = map[string]string{corev1.LabelTopologyZone: "eu-1"}
	labels := ownNodeState(peer).labels
	if labels[corev1.LabelTopologyZone] != "eu-1" {
		t.Error("the zone that the user chose is not on the node")
	}
	if region, ok := labels[corev1.LabelTopologyRegion]; ok {
		t.Errorf("the node has the region %s, which the user did not set", region)
	}
	if peer.Labels[corev1.LabelTopologyRegion] == "" {
		t.Error("the labels of the peer were changed")
	}
}

// OpenShift's API servers accept only an InternalIP.
func TestNode_AddressOnOpenShift(t *testing.T) {
	for want, resources := range map[corev1.NodeAddressType][]*metav1.APIResourceList{
		corev1.NodeHostName: nil, corev1.NodeInternalIP: {{GroupVersion: openShiftAPI}},
	} {
		t.Run(string(want), func(t *testing.T) {
			client := informertest.NewClientset()
			client.Resources = resources
			n := newNodeController("spillway-cloud", client, ownNodeState(peerWithOffer()), func() {})
			n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
			if err := n.discoverCluster(t.Context()); err != nil {
				t.Fatal(err)
			}

			addresses := n.desiredNode().Status.Addresses
			if len(addresses) != 1 || addresses[0] != (corev1.NodeAddress{Type: want, Address: "192.0.2.7"}) {
				t.Errorf("addresses %v, want one %s", addresses, want)
			}
		})
	}
}

func TestNode_InternalIPOnRequest(t *testing.T) {
	n := newNodeController("spillway-cloud", informertest.NewClientset(), ownNodeState(peerWithOffer()), func() {})
	n.internalIP = true
	n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
	if err := n.discoverCluster(t.Context()); err != nil {
		t.Fatal(err)
	}

	if got := n.desiredNode().Status.Addresses; len(got) != 1 || got[0].Type != corev1.NodeInternalIP {
		t.Errorf("addresses %v, want one InternalIP", got)
	}
}

func TestNode_StorageLimit(t *testing.T) {
	peer := peerWithOffer()
	peer.StorageLimit = "5Gi"
	state := ownNodeState(peer)
	got := newNodeController("spillway-cloud", nil, state, func() {}).desiredNode().Annotations[v1alpha1.AnnotationStorageLimit]
	if got != "5Gi" || state.sameStatus(ownNodeState(peerWithOffer())) {
		t.Errorf("the annotation is %q, or a new limit changes nothing", got)
	}
}

// The annotation for metrics-server is set only if the default path would be ambiguous.
func TestNode_ResourcePath(t *testing.T) {
	for _, path := range []string{"", "/nodes/spillway-cloud/metrics/resource"} {
		n := newNodeController("spillway-cloud", nil, ownNodeState(peerWithOffer()), func() {})
		n.resourcePath = path
		if got, ok := n.desiredNode().Annotations["metrics.k8s.io/resource-metrics-path"]; got != path || ok != (path != "") {
			t.Errorf("the annotation is %q (%t), want %q", got, ok, path)
		}
	}
}

// TestDesiredNode_Golden shows a node with a kubelet API as users see it.
func TestDesiredNode_Golden(t *testing.T) {
	n := newNodeController("spillway-cloud", nil, ownNodeState(peerWithOffer()), func() {})
	n.readyTransition = metav1.Unix(1_800_000_000, 0)
	n.cluster.version = "v1.37.1"
	n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))

	got, err := yaml.Marshal(n.desiredNode())
	if err != nil {
		t.Fatal(err)
	}

	const file = "testdata/node.yaml"
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", file, diff)
	}
}

// TestNode_WritesOnlyDifferences counts status writes: one every five minutes, one for each change, and none for an
// equal state.
func TestNode_WritesOnlyDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset()
		peer := peerWithOffer()
		n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
		go n.run(t.Context())
		statusWrites := func() int {
			count := 0
			for _, a := range client.Actions() {
				if a.Matches("patch", "nodes") {
					count++
				}
			}
			client.ClearActions()
			return count
		}
		advance := func(d time.Duration) {
			<-time.After(d)
			synctest.Wait()
		}

		advance(time.Minute)
		node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
		if err != nil || !isNodeReady(node) {
			t.Fatalf("after a minute: %v, ready %v", err, isNodeReady(node))
		}
		if registered, err := n.status(); !registered || err != nil {
			t.Errorf("registered %v, error %v", registered, err)
		}
		statusWrites()
		for range 100 {
			n.setState(ownNodeState(peer))
		}
		advance(time.Minute)
		if got := statusWrites(); got != 0 {
			t.Errorf("%d statuses were written for an equal state, want none", got)
		}
		peer.Lost = true
		peer.Reason = "PeerUnreachable"
		n.setState(ownNodeState(peer))
		advance(time.Minute)
		if got := statusWrites(); got != 1 {
			t.Errorf("%d statuses were written for one change, want 1", got)
		}
		for range 100 {
			n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
		}
		advance(time.Minute)
		if got := statusWrites(); got != 1 {
			t.Errorf("%d statuses were written for a kubelet API, want 1", got)
		}
		advance(20 * time.Minute)
		if got := statusWrites(); got < 3 || got > 4 {
			t.Errorf("%d statuses were written in 20 quiet minutes, want one every five", got)
		}
	})
}

// A deleted Node is recreated immediately, even while its peer is unreachable.
func TestNode_RecreatedAfterDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset()
		peer := peerWithOffer()
		peer.Lost = true
		peer.Reason = "PeerUnreachable"
		n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
		go n.run(t.Context())
		<-time.After(time.Second)
		synctest.Wait()
		if err := client.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("nodes"), "", peer.NodeName); err != nil {
			t.Fatal(err)
		}

		<-time.After(time.Second)
		synctest.Wait()
		creates := 0
		for _, a := range client.Actions() {
			if _, ok := a.(clienttesting.CreateAction); ok && a.Matches("create", "nodes") {
				creates++
			}
		}

		if creates != 2 {
			t.Errorf("the node was created %d times, want 2", creates)
		}
	})
}

// A controller that loses its Lease because the API server is down must stop before another replica becomes leader.
func TestNode_StopsWithoutAPIServer(t *testing.T) {
	for outage := 10 * time.Second; outage < 40*time.Second; outage += 3 * time.Second {
		synctest.Test(t, func(t *testing.T) {
			client := informertest.NewClientset()
			down := atomic.Bool{}
			client.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
				return down.Load(), nil, errors.New("connection refused")
			})

			n := newNodeController("spillway-cloud", client, ownNodeState(peerWithOffer()), func() {})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				n.run(ctx)
			}()
			<-time.After(time.Minute)
			down.Store(true)
			<-time.After(outage)

			start := time.Now()
			cancel()
			<-done
			if took := time.Since(start); took > time.Second {
				t.Errorf("after an outage of %s, stopping took %s", outage, took)
			}
		})
	}
}

// A cloud's route controller finds no instance for a virtual node, and sets NetworkUnavailable whenever it is not True.
// The node controller must not revert that.
func TestNode_KeepsNetworkUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := peerWithOffer()
		client := informertest.NewClientset()
		n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
		go n.run(t.Context())

		conditionWrites := 0
		const syncPeriod = 10 * time.Second
		for elapsed := time.Duration(0); elapsed < time.Hour; elapsed += syncPeriod {
			<-time.After(syncPeriod)
			synctest.Wait()
			if elapsed%time.Minute == 0 { // the peer's offer changes
				peer.Offer = corev1.ResourceList{corev1.ResourceCPU: *resource.NewQuantity(int64(elapsed/time.Minute)+1,
					resource.DecimalSI)}
				n.setState(ownNodeState(peer))
				synctest.Wait()
			}

			node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if !isNodeReady(node) {
				t.Fatalf("after %s the node is not Ready", elapsed)
			}
			if _, c := nodeutil.GetNodeCondition(&node.Status, corev1.NodeNetworkUnavailable); c != nil &&
				c.Status == corev1.ConditionTrue {
				continue
			}

			conditionWrites++
			err = nodeutil.SetNodeCondition(client, types.NodeName(peer.NodeName), corev1.NodeCondition{
				Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionTrue, Reason: "NoRouteCreated",
			})
			if err != nil {
				t.Fatal(err)
			}
		}

		if conditionWrites != 1 {
			t.Errorf("NetworkUnavailable was set %d times, want once", conditionWrites)
		}
	})
}

func isNodeReady(node *corev1.Node) bool {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
