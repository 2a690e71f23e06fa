package uninstall

import (
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// runWithVolumes returns a run in a cluster in which the class of a PVC does not say where its volume is.
func runWithVolumes(t *testing.T) (*uninstallRun, *clustertest.Server) {
	p := clustertest.New(t)
	p.Home.PutTransfer(t, clustertest.Transferred())
	p.Home.PutYAML(t, "/apis/storage.k8s.io/v1/storageclasses/spillway", `{metadata: {name: spillway}, provisioner: spillway.dev/volumes}`)
	for _, row := range []struct{ pvc, class, pv, metadata string }{
		{"data-db-0", "standard", "moved", "labels: {spillway.dev/peer: cloud}, annotations: {spillway.dev/transferred-by: db-0}"},
		{"source", "standard", "retained-0", "labels: {spillway.dev/volume-transfer: db-0}"},
		{"came-home", "spillway", "ordinary", "annotations: {spillway.dev/transferred-by: other}"},
		{"provisioned", "spillway", "in-cloud", "labels: {spillway.dev/peer: cloud}"},
		{"pending", "spillway", "missing", ""},
	} {
		p.Home.Put("/api/v1/namespaces/shop/persistentvolumeclaims/"+row.pvc, clustertest.Stored("shop", row.pvc, nil,
			map[string]any{"spec": map[string]any{"storageClassName": row.class, "volumeName": row.pv}}))
		if row.metadata != "" {
			p.Home.PutYAML(t, "/api/v1/persistentvolumes/"+row.pv,
				"{metadata: {name: "+row.pv+", "+row.metadata+"}, spec: {claimRef: {namespace: shop, name: "+row.pvc+"}}}")
		}
	}

	return &uninstallRun{home: p.Open(t, "home"), steps: console.NewSteps(console.Terminal{Out: io.Discard, Err: io.Discard}, "")}, p.Home
}

func TestFindVolumes_GoesByTheVolume(t *testing.T) {
	u, _ := runWithVolumes(t)
	if err := u.findVolumes(t.Context(), &u.found); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"shop/pending", "shop/provisioned"}, u.found.PVCs); diff != "" {
		t.Errorf("PVCs that always block (-want +got):\n%s", diff)
	}

	u.found.PVCs = nil
	err := checkSafe(u.found, uninstallOptions{pods: podsHome, force: true, evictTenants: true}, u.home)
	if err == nil || !strings.Contains(err.Error(), "- shop/data-db-0: cloud has the only current copy") {
		t.Errorf("without --discard-volumes: %v", err)
	}
	if err := checkSafe(u.found, uninstallOptions{discardVolumes: true}, u.home); err != nil {
		t.Errorf("with --discard-volumes: %v", err)
	}
}

func TestForgetTransfers_LeavesRetainedDisks(t *testing.T) {
	u, server := runWithVolumes(t)
	u.options.discardVolumes = true
	if err := u.forgetTransfers(t.Context()); err != nil {
		t.Fatal(err)
	}

	want := []string{"DELETE /api/v1/persistentvolumes/moved", "PATCH /apis/spillway.dev/v1alpha1/volumetransfers/db-0"}
	if diff := cmp.Diff(want, server.Written()); diff != "" {
		t.Errorf("writes (-want +got):\n%s", diff)
	}

	transfer, err := u.home.VolumeTransfers.Get(t.Context(), "db-0", metav1.GetOptions{})
	if err != nil || len(transfer.Finalizers) > 0 || transfer.Status.Phase != v1alpha1.TransferCompleted {
		t.Errorf("the transfer is %+v (%v)", transfer, err)
	}
	if len(u.leftovers) != 1 || !strings.Contains(u.leftovers[0], "shop/data-db-0 (at home, 10Gi, PersistentVolume retained-0)") {
		t.Errorf("leftovers: %q", u.leftovers)
	}
}
