package peering

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestSetAccess(t *testing.T) {
	type status = v1alpha1.PeeringStatus
	nodes := []v1alpha1.VirtualNode{{Name: "spillway-cloud"}}
	violated := &residency.Inventory{Namespaces: []residency.NamespaceInventory{
		{Namespace: "blog"},
		{Namespace: "shop", Violations: []residency.Violation{{Kind: residency.ConfigMap, Count: 1, Message: "why"},
			{Kind: residency.Pod, Count: 2}}},
	}}

	for name, row := range map[string]struct {
		spec         v1alpha1.OpenServices
		before, want status
		node         NodeState
	}{
		"a new Peering": {want: status{OpenServices: v1alpha1.OpenServicesAllowed}},
		"an upgraded Peering, before the caches have synced": {
			before: status{Nodes: nodes, OpenNamespaces: []string{"shop"}}, want: status{Nodes: nodes, OpenNamespaces: []string{"shop"}},
		},
		"an upgraded Peering keeps All": {
			before: status{Nodes: nodes}, node: NodeState{Reachable: map[string]bool{"shop": true}},
			want: status{Nodes: nodes, OpenServices: v1alpha1.OpenServicesAll, OpenNamespaces: []string{"shop"}},
		},
		"an upgraded Peering opts in": {
			spec:   v1alpha1.OpenServicesAllowed,
			before: status{Nodes: nodes, OpenServices: v1alpha1.OpenServicesAll, OpenNamespaces: []string{"shop"}},
			node:   NodeState{Reachable: map[string]bool{}}, want: status{Nodes: nodes, OpenServices: v1alpha1.OpenServicesAllowed},
		},
		"an invalid rule opens and closes nothing": {
			before: status{OpenNamespaces: []string{"shop"}}, node: NodeState{Reachable: map[string]bool{"shop": false, "blog": false}},
			want: status{OpenServices: v1alpha1.OpenServicesAllowed, OpenNamespaces: []string{"shop"}},
		},
		"violations": {
			node: NodeState{Inventory: violated},
			want: status{OpenServices: v1alpha1.OpenServicesAllowed,
				Violations: []v1alpha1.Violation{{Namespace: "shop", Pods: 2, Message: "why"}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{OpenServices: row.spec}}, Status: row.before}
			got := p.Status.DeepCopy()
			setAccess(p, got, row.node)
			if diff := cmp.Diff(row.want, *got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestInventoryWriter_WritesChangesOnly(t *testing.T) {
	client := fake.NewClientset()
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud", UID: "uid"}}
	pods := func(n int) *residency.Inventory {
		return &residency.Inventory{Namespaces: []residency.NamespaceInventory{{Namespace: "shop",
			Objects: map[residency.Kind]int{residency.Pod: n}}}}
	}
	first := newInventoryWriter(client)
	restarted := newInventoryWriter(client)
	one := pods(1)
	for _, step := range []struct {
		name      string
		writer    inventoryWriter
		inventory *residency.Inventory
		writes    int
	}{{"not counted yet", first, nil, 0}, {"counted", first, one, 1}, {"unchanged", first, one, 0},
		{"after a restart", restarted, pods(1), 0}, {"changed", restarted, pods(2), 1}} {
		client.ClearActions()
		if err := step.writer.write(t.Context(), p, step.inventory); err != nil {
			t.Fatal(err)
		}

		writes := 0
		for _, a := range client.Actions() {
			if a.GetVerb() != "get" {
				writes++
			}
		}

		if writes != step.writes {
			t.Errorf("%s: %d writes, want %d", step.name, writes, step.writes)
		}
	}
}
