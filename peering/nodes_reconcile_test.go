package peering

import (
	"context"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeNodes records the last desired state. The nodes of removed pools have pods until empty is set.
type fakeNodes struct {
	VirtualNodes
	last  Node
	empty bool
}

func (f *fakeNodes) Ensure(n Node) { f.last = n }

func (f *fakeNodes) RemovePool(context.Context, string, string) (bool, error) { return f.empty, nil }

// newIdleController returns a Controller that does not run, and so never uses its REST configuration.
func newIdleController(t *testing.T, objects ...runtime.Object) (*Controller, *fakeNodes) {
	t.Helper()
	config := &rest.Config{Host: "https://home.invalid"}
	nodes := &fakeNodes{}
	policies, err := offload.NewPolicies(config)
	if err != nil {
		t.Fatal(err)
	}

	c, err := New(Config{REST: config, Client: fake.NewClientset(objects...), Nodes: nodes, Policies: policies, Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.queue.ShutDown)
	return c, nodes
}

func answeredWith(status *v1alpha1.PeeringStatus) link.State {
	return link.State{Answered: true, Remote: &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}}, Status: *status}}
}

func TestEnsureNode_RemovedPoolStaysUntilEmpty(t *testing.T) {
	c, nodes := newIdleController(t)
	const own = "far pool=a cpu=10 largest=4000 order=0 taint=a"
	both := []string{own, "far.b pool=b cpu=20 largest=4000 order=1 taint=b"}
	removed := []string{own, "far.b pool=b cpu=0 largest= taint=b removed"}
	for _, step := range []struct {
		name   string
		remote *v1alpha1.PeeringStatus
		empty  bool
		want   []string
	}{
		{"both pools are offered", offering("a", "b"), true, both},
		{"one is withdrawn", offering("a"), false, removed},
		{"it is offered again", offering("a", "b"), false, both},
		{"it is withdrawn again", offering("a"), false, removed},
		{"its last pod has ended", offering("a"), true, []string{own}},
		{"the Peering's own node is never removed", offering("c"), true, []string{"far pool=a cpu=0 largest= taint=a removed"}},
	} {
		nodes.empty = step.empty
		if err := c.ensureNode(t.Context(), borrowing("a", "b"), &link.Link{}, answeredWith(step.remote), false); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(step.want, describeNodes(c.lastNodes["cloud"].Pools)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", step.name, diff)
		}
	}
}

// The first desired state after a restart has all existing nodes, also that of a pool that was removed meanwhile.
func TestEnsureNode_Restart(t *testing.T) {
	node := func(name, pool string) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelPeer: "cloud", v1alpha1.LabelPool: pool}},
			Status:     corev1.NodeStatus{Capacity: peeringtest.List("7", "7Gi")},
		}
	}

	const removed = "far.old pool=old cpu=0 largest= removed"
	for name, row := range map[string]struct {
		link link.State
		want []string
	}{
		"the peer has not responded yet": {},
		"the peer is lost":               {link.State{Lost: true}, []string{"far pool=a cpu=7 largest=", "far.b pool=b cpu=7 largest=", removed}},
		"the peer responds": {answeredWith(offering("a", "b")), []string{
			"far pool=a cpu=10 largest=4000 order=0 taint=a", "far.b pool=b cpu=20 largest=4000 order=1 taint=b", removed,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c, nodes := newIdleController(t, node("far", "a"), node("far.b", "b"), node("far.old", "old"), node("worker-1", "a"))
			p := borrowing("a", "b")
			p.Status.Nodes = []v1alpha1.VirtualNode{{Name: "far"}}
			if err := c.ensureNode(t.Context(), p, &link.Link{}, row.link, false); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(row.want, describeNodes(nodes.last.Pools)); diff != "" || nodes.last.Lost != row.link.Lost {
				t.Errorf("%s: lost is %t; nodes (-want +got):\n%s", name, nodes.last.Lost, diff)
			}
		})
	}
}
