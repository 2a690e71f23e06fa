package main

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (p *pair) abandonVolumes(t *testing.T) {
	t.Helper()
	patch := []byte(`{"metadata":{"annotations":{"` + v1alpha1.AnnotationAbandonVolumes + `":"true"}}}`)
	if _, err := p.Open(t, "home").Peerings.Patch(t.Context(), "cloud", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// Deleting the provider's Peering would delete the tenant's PVCs, so unpeer keeps it.
func TestUnpeer_KeepsDataInProvider(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*testing.T, *pair)
		args    []string
	}{
		"no controller runs at home": {func(t *testing.T, p *pair) {
			clustertest.RunController(t, p.Open(t, "cloud"), "")
			p.Home.Put("/api/v1/persistentvolumes/pvc-1", map[string]any{
				"metadata": map[string]any{"name": "pvc-1", "labels": map[string]any{v1alpha1.LabelPeer: "cloud"}}})
			p.Home.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/spillwayd", map[string]any{
				"metadata": map[string]any{"name": "spillwayd"},
				"spec":     map[string]any{"renewTime": "2020-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15}})
		}, []string{"unpeer", "cloud", "--force"}},
		"an earlier run abandoned the volumes": {func(t *testing.T, p *pair) {
			p.RunControllers(t)
			p.abandonVolumes(t)
		}, []string{"unpeer", "cloud"}},
		"at the provider": {func(t *testing.T, p *pair) {
			p.RunControllers(t)
			p.abandonVolumes(t)
		}, []string{"unpeer", "--context", "cloud", "--remote-context", "home", "--force"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			t.Run("peer", func(t *testing.T) {
				p.RunControllers(t)
				p.mustRun(t, "peer", "--remote-context", "cloud")
			})
			row.prepare(t, p)

			out := p.mustRun(t, row.args...)
			if !strings.Contains(out, "spillway unpeer --context") || !strings.Contains(out, "deletes the data") {
				t.Errorf("unpeer does not say what is left:\n%s", out)
			}

			kept, err := p.Open(t, "cloud").Peerings.Get(t.Context(), "home", metav1.GetOptions{})
			if err != nil || kept.DeletionTimestamp != nil || kept.Spec.Share == nil {
				t.Fatalf("the provider no longer shares (%v):\n%s", err, out)
			}

			p.mustRun(t, "unpeer", "--context", "cloud", "home", "--force")
			if list, err := p.Open(t, "cloud").Peerings.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 0 {
				t.Errorf("after the printed command, the provider has %v (%v)", list, err)
			}
		})
	}
}

func TestUnpeer_NamesPVCsOfTheConsumer(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.mustRun(t, "peer", "--remote-context", "cloud")
	peering, err := p.Open(t, "cloud").Peerings.Get(t.Context(), "home", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	p.Cloud.Put("/api/v1/namespaces/shop-1f2e/persistentvolumeclaims/data", map[string]any{"metadata": map[string]any{
		"name": "data", "namespace": "shop-1f2e", "labels": map[string]any{v1alpha1.LabelOrigin: peering.Spec.ClusterID}}})
	if out := p.mustRun(t, "unpeer", "--context", "cloud", "home", "--dry-run"); !strings.Contains(out, "shop-1f2e/data") {
		t.Errorf("the dry run does not name the PVC:\n%s", out)
	}
}
