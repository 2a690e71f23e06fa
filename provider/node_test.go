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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var update = flag.Bool("update", false, "write the golden files")

func peerWithOffer() Peer {
	return Peer{
		Peer: "cloud", NodeName: "spillway-cloud", Version: "v1.36.3",
		Labels: map[string]string{
			corev1.LabelArchStable: "arm64", v1alpha1.LabelPeer: "of the user", corev1.LabelTopologyZone: "eu-1", corev1.LabelTopologyRegion: "eu", "spillway.dev/zone": "eu-1",
		},
		Offer: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")},
	}
}

func TestWantedState(t *testing.T) {
	lost := peerWithOffer()
	lost.Lost, lost.Reason, lost.Message = true, "PeerUnreachable", "no answer"
	rows := map[string]struct {
		peer   Peer
		ready  bool
		reason string
	}{
		"a peer that answers": {peerWithOffer(), true, "PeerReady"},
		"a peer that is lost": {lost, false, "PeerUnreachable"},
	}
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			s := wantedState(row.peer)
			if s.ready != row.ready || s.reason != row.reason {
				t.Errorf("ready %v, reason %s; want %v, %s", s.ready, s.reason, row.ready, row.reason)
			}
			if s.labels[v1alpha1.LabelPeer] != "cloud" {
				t.Errorf("label %s is %q: a user's label must not replace it", v1alpha1.LabelPeer, s.labels[v1alpha1.LabelPeer])
			}
		})
	}
}

func TestNodeObject(t *testing.T) {
	n := newNode("spillway-cloud", nil, wantedState(peerWithOffer()), func() {})
	node := n.object()
	if len(node.Spec.Taints) != 1 || node.Spec.Taints[0] != (corev1.Taint{Key: v1alpha1.TaintVirtualNode, Value: "cloud", Effect: corev1.TaintEffectNoSchedule}) {
		t.Errorf("taints %v: pods that do not ask for it must stay off", node.Spec.Taints)
	}
	for label, want := range map[string]string{
		"type": "virtual-kubelet", corev1.LabelNodeExcludeBalancers: "true", "node.kubernetes.io/exclude-disruption": "true",
		corev1.LabelArchStable: "arm64", corev1.LabelOSStable: "linux", corev1.LabelHostname: "", corev1.LabelTopologyZone: "", corev1.LabelTopologyRegion: "",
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

// TestProviderID: each node has its own, also two of one peer, and the cluster autoscaler for Compute Engine can read it: it leaves out "gce://" without
// looking, and wants a project, a zone and a name.
func TestProviderID(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range []string{"spillway-cloud", "spillway-cloud-gpu", "far.example.org"} {
		id := newNode(name, nil, wantedState(peerWithOffer()), func() {}).object().Spec.ProviderID
		if parts := strings.Split(id[len("gce://"):], "/"); len(parts) != 3 || seen[id] {
			t.Errorf("node %s has the id %s: %d parts, want 3, and another node has it: %t", name, id, len(parts), seen[id])
		}
		seen[id] = true
	}
}

// TestWantedState_Places: only the user makes a virtual node a host, or part of a zone of home.
func TestWantedState_Places(t *testing.T) {
	peer := peerWithOffer()
	peer.OwnLabels = map[string]string{corev1.LabelTopologyZone: "eu-1"}
	labels := wantedState(peer).labels
	if labels[corev1.LabelTopologyZone] != "eu-1" {
		t.Error("the zone that the user chose is not on the node")
	}
	if region, is := labels[corev1.LabelTopologyRegion]; is {
		t.Errorf("the node is in region %s of home, and nobody said so", region)
	}
	if peer.Labels[corev1.LabelTopologyRegion] == "" {
		t.Error("the labels of the peer were changed")
	}
}

// TestNode_AddressOfOpenShift: its API servers look at an InternalIP only.
func TestNode_AddressOfOpenShift(t *testing.T) {
	for want, resources := range map[corev1.NodeAddressType][]*metav1.APIResourceList{
		corev1.NodeHostName: nil, corev1.NodeInternalIP: {{GroupVersion: openShift}},
	} {
		client := informertest.NewClientset()
		client.Resources = resources
		n := newNode("spillway-cloud", client, wantedState(peerWithOffer()), func() {})
		n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
		if err := n.lookAround(t.Context()); err != nil {
			t.Fatal(err)
		}
		at := n.object().Status.Addresses
		if len(at) != 1 || at[0] != (corev1.NodeAddress{Type: want, Address: "192.0.2.7"}) {
			t.Errorf("addresses %v, want one %s", at, want)
		}
	}
}

// TestNode_ResourcePath: metrics-server is told where to ask only where the usual path could mean another node.
func TestNode_ResourcePath(t *testing.T) {
	for _, path := range []string{"", "/nodes/spillway-cloud/metrics/resource"} {
		n := newNode("spillway-cloud", nil, wantedState(peerWithOffer()), func() {})
		n.usageAt = path
		if got, there := n.object().Annotations["metrics.k8s.io/resource-metrics-path"]; got != path || there != (path != "") {
			t.Errorf("the Node says %q (%t), want %q", got, there, path)
		}
	}
}

// TestNodeObject_Golden is a node with a kubelet API as users see it.
func TestNodeObject_Golden(t *testing.T) {
	n := newNode("spillway-cloud", nil, wantedState(peerWithOffer()), func() {})
	n.since, n.here.version = metav1.Unix(1_800_000_000, 0), "v1.37.1"
	n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
	got, err := yaml.Marshal(n.object())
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

// TestNode_WritesOnlyDifferences counts the writes of a node's first half hour: registered once, one status every five
// minutes, one when the state changes and none when it is handed over again.
func TestNode_WritesOnlyDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset()
		peer := peerWithOffer()
		n := newNode(peer.NodeName, client, wantedState(peer), func() {})
		go n.run(t.Context())
		statuses := func() int {
			count := 0
			for _, a := range client.Actions() {
				if a.Matches("patch", "nodes") {
					count++
				}
			}
			client.ClearActions()
			return count
		}
		pass := func(d time.Duration) { <-time.After(d); synctest.Wait() }

		pass(time.Minute)
		node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
		if err != nil || !ready(node) {
			t.Fatalf("after a minute: %v, ready %v", err, ready(node))
		}
		if registered, err := n.status(); !registered || err != nil {
			t.Errorf("registered %v, error %v", registered, err)
		}
		statuses()
		for range 100 {
			n.set(wantedState(peer))
		}
		pass(time.Minute)
		if got := statuses(); got != 0 {
			t.Errorf("%d statuses were written for an equal state, want none", got)
		}
		peer.Lost, peer.Reason = true, "PeerUnreachable"
		n.set(wantedState(peer))
		pass(time.Minute)
		if got := statuses(); got != 1 {
			t.Errorf("%d statuses were written for one change, want 1", got)
		}
		for range 100 {
			n.setEndpoint(netip.MustParseAddrPort("192.0.2.7:10351"))
		}
		pass(time.Minute)
		if got := statuses(); got != 1 {
			t.Errorf("%d statuses were written for a kubelet API, want 1", got)
		}
		pass(20 * time.Minute)
		if got := statuses(); got < 3 || got > 4 {
			t.Errorf("%d statuses were written in 20 quiet minutes, want one every five", got)
		}
	})
}

// TestNode_ComesBack: somebody deletes the node; it is there again at once, also while its peer is away.
func TestNode_ComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset()
		peer := peerWithOffer()
		peer.Lost, peer.Reason = true, "PeerUnreachable"
		n := newNode(peer.NodeName, client, wantedState(peer), func() {})
		go n.run(t.Context())
		<-time.After(time.Second)
		synctest.Wait()
		if err := client.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("nodes"), "", peer.NodeName); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		synctest.Wait()
		made := 0
		for _, a := range client.Actions() {
			if _, ok := a.(clienttesting.CreateAction); ok && a.Matches("create", "nodes") {
				made++
			}
		}
		if made != 2 {
			t.Errorf("the node was made %d times, want 2", made)
		}
	})
}

// TestNode_EndsWithoutAPIServer: a controller that has lost its Lease, since nobody answers, has to end before another replica may lead.
func TestNode_EndsWithoutAPIServer(t *testing.T) {
	for away := 10 * time.Second; away < 40*time.Second; away += 3 * time.Second {
		synctest.Test(t, func(t *testing.T) {
			client, down := informertest.NewClientset(), atomic.Bool{}
			client.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
				return down.Load(), nil, errors.New("connection refused")
			})
			n := newNode("spillway-cloud", client, wantedState(peerWithOffer()), func() {})
			ctx, end := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() { defer close(ended); n.run(ctx) }()
			<-time.After(time.Minute)
			down.Store(true)
			<-time.After(away)
			began := time.Now()
			end()
			<-ended
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s after the API server went away it ended within %s", away, took)
			}
		})
	}
}

// TestNode_WithoutRoute: a cloud that makes routes to the pods of each node finds no machine behind a virtual one, and says so on the Node at every
// round on which nobody else has. Nobody contradicts it.
func TestNode_WithoutRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := peerWithOffer()
		client := informertest.NewClientset()
		n := newNode(peer.NodeName, client, wantedState(peer), func() {})
		go n.run(t.Context())
		said := 0
		const round = 10 * time.Second
		for at := time.Duration(0); at < time.Hour; at += round {
			<-time.After(round)
			synctest.Wait()
			if at%time.Minute == 0 { // the peer offers something else
				peer.Offer = corev1.ResourceList{corev1.ResourceCPU: *resource.NewQuantity(int64(at/time.Minute)+1, resource.DecimalSI)}
				n.set(wantedState(peer))
				synctest.Wait()
			}
			node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if !ready(node) {
				t.Fatalf("after %s the node is not Ready", at)
			}
			if _, c := nodeutil.GetNodeCondition(&node.Status, corev1.NodeNetworkUnavailable); c != nil && c.Status == corev1.ConditionTrue {
				continue
			}
			said++
			err = nodeutil.SetNodeCondition(client, types.NodeName(peer.NodeName), corev1.NodeCondition{
				Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionTrue, Reason: "NoRouteCreated",
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if said != 1 {
			t.Errorf("the cloud had to say %d times that there is no route, want once", said)
		}
	})
}

func ready(node *corev1.Node) bool {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
