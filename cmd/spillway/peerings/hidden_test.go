package peerings_test

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A label, an OffloadPolicy or a Migration exposes the Services of a namespace. The result is nil if the user may not
// list one of these kinds.
func TestHiddenServices(t *testing.T) {
	clusters := clustertest.New(t)
	add := func(namespace, label string) {
		labels := map[string]any{}
		if label != "" {
			labels[v1alpha1.LabelOffload] = label
		}
		clusters.Home.Put("/api/v1/namespaces/"+namespace, clustertest.Stored("", namespace, labels, nil))
		clusters.Home.Put("/api/v1/namespaces/"+namespace+"/services/db", clustertest.Stored(namespace, "db", nil, nil))
	}

	for namespace, label := range map[string]string{
		"closed": "", "disabled": v1alpha1.OffloadDisabled, "enabled": v1alpha1.OffloadEnabled,
		"services": v1alpha1.OffloadServices, "steered": "", "moving": "",
	} {
		add(namespace, label)
	}

	clusters.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/steered/offloadpolicies/all", clustertest.Stored("steered", "all", nil,
		map[string]any{"spec": map[string]any{"when": "Always"}}))
	clusters.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/moving/migrations/away",
		clustertest.Stored("moving", "away", nil, map[string]any{
			"spec": map[string]any{"to": map[string]any{"peer": "cloud"}, "steps": []any{100}},
			"status": map[string]any{"phase": "Moving", "step": 1, "share": 100, "workloads": []any{
				map[string]any{"kind": "Deployment", "name": "web", "replicas": 1},
			}},
		}))

	home := clusters.Open(t, "home")
	found, err := peerings.HiddenServices(t.Context(), home, nil)
	if err != nil {
		t.Fatal(err)
	}

	isHidden := found.Has
	var hidden []string
	for _, namespace := range []string{"closed", "disabled", "enabled", "moving", "services", "steered"} {
		if isHidden("db", namespace) {
			hidden = append(hidden, namespace)
		}
	}

	if want := []string{"closed", "disabled"}; !slices.Equal(hidden, want) {
		t.Errorf("Services are hidden in %v, want %v", hidden, want)
	}
	if isHidden("cache", "closed") {
		t.Error("a nonexistent Service is reported as hidden")
	}

	for _, permission := range []string{"get namespaces", "get services", "get offloadpolicies", "get migrations"} {
		clusters.Home.Deny(permission)
		if isHidden, err := peerings.HiddenServices(t.Context(), home, nil); isHidden != nil || err != nil {
			t.Errorf("without permission to %s: want a nil result and no error, got error %v", permission, err)
		}
	}
}

// A peer gets the Services of a namespace whose pods may run in any one of its pools.
func TestHiddenServices_Pools(t *testing.T) {
	type object = map[string]any
	clusters := clustertest.New(t)
	for _, pool := range []string{"gpu", "arm"} {
		clusters.Home.Put("/api/v1/namespaces/"+pool, clustertest.Stored("", pool, nil, nil))
		clusters.Home.Put("/api/v1/namespaces/"+pool+"/services/db", clustertest.Stored(pool, "db", nil, nil))
		peer := object{"selector": object{"matchLabels": object{v1alpha1.LabelPool: pool}}}
		clusters.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/"+pool+"/offloadpolicies/all",
			clustertest.Stored(pool, "all", nil, object{"spec": object{"when": "Always", "peers": []any{peer}}}))
	}

	var nodes []corev1.Node
	for _, pool := range []string{"cpu", "gpu"} {
		nodes = append(nodes, corev1.Node{ObjectMeta: metav1.ObjectMeta{
			Labels: map[string]string{v1alpha1.LabelPeer: "cloud", v1alpha1.LabelPool: pool}}})
	}

	cloud := v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
		Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{OpenServices: v1alpha1.OpenServicesAllowed}}}
	targets := peerings.TargetsOf([]v1alpha1.Peering{cloud}, nodes,
		func(n policy.VirtualNode) bool { return n.Labels[v1alpha1.LabelPool] == "gpu" })

	hidden, err := peerings.HiddenServices(t.Context(), clusters.Open(t, "home"), targets)
	if err != nil {
		t.Fatal(err)
	}
	if hidden.Has("db", "gpu") || !hidden.Has("db", "arm") {
		t.Errorf("hidden in gpu: %t, in arm: %t; want false, true", hidden.Has("db", "gpu"), hidden.Has("db", "arm"))
	}
}

// A transfer in progress or a transferred volume exposes the Services of a namespace that has no Migration, to that peer.
func TestHiddenServices_Transfers(t *testing.T) {
	clusters := clustertest.New(t)
	for _, namespace := range []string{"copying", "moved", "back"} {
		clusters.Home.Put("/api/v1/namespaces/"+namespace, clustertest.Stored("", namespace, nil, nil))
		clusters.Home.Put("/api/v1/namespaces/"+namespace+"/services/db", clustertest.Stored(namespace, "db", nil, nil))
	}

	in := func(namespace string) func(*v1alpha1.VolumeTransfer) {
		return func(t *v1alpha1.VolumeTransfer) {
			t.Name = namespace
			t.Spec.Namespace = namespace
		}
	}

	clusters.Home.PutTransfer(t, clustertest.Transferred(clustertest.Copying, in("copying")))
	clusters.Home.PutTransfer(t, clustertest.Transferred(clustertest.Homeward, in("back")))
	clusters.Home.PutYAML(t, "/api/v1/persistentvolumes/pv-0", `
metadata:
  name: pv-0
  labels: {spillway.dev/peer: cloud}
  annotations: {spillway.dev/transferred-by: released, `+v1alpha1.AnnotationOriginNamespace+`: moved}`)

	expectHidden := func(peer string, want ...string) {
		t.Helper()
		peering := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: peer},
			Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{OpenServices: v1alpha1.OpenServicesAllowed}}}
		hidden, err := peerings.HiddenServices(t.Context(), clusters.Open(t, "home"), []peerings.Target{{Peering: peering}})
		if err != nil {
			t.Fatal(err)
		}

		got := slices.DeleteFunc([]string{"back", "copying", "moved"}, func(namespace string) bool { return !hidden.Has("db", namespace) })
		if !slices.Equal(got, want) {
			t.Errorf("hidden from %s in %v, want %v", peer, got, want)
		}
	}

	expectHidden("cloud", "back")
	expectHidden("edge", "back", "copying", "moved")
	clusters.Home.Deny("get volumetransfers", "get persistentvolumes")
	expectHidden("cloud", "back", "copying", "moved")
}
