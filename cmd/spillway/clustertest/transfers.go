package clustertest

import (
	"encoding/json"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Transferred returns the completed transfer db-0 of the Migration db-to-cloud, with changes applied. It has moved the
// PVC shop/data-db-0 to cloud, and retains the PersistentVolume retained-0.
func Transferred(changes ...func(*v1alpha1.VolumeTransfer)) *v1alpha1.VolumeTransfer {
	t := &v1alpha1.VolumeTransfer{
		ObjectMeta: metav1.ObjectMeta{Name: "db-0", Finalizers: []string{v1alpha1.FinalizerVolumeTransfer},
			Labels:      map[string]string{v1alpha1.LabelMigration: "uid-db-to-cloud"},
			Annotations: map[string]string{v1alpha1.AnnotationMigration: "db-to-cloud"}},
		Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", To: "cloud", Method: v1alpha1.TransferCopy,
			Workload: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"},
			PVCs:     []v1alpha1.TransferPVC{{Name: "data-db-0"}}},
		Status: v1alpha1.VolumeTransferStatus{
			TransferState: v1alpha1.TransferState{Phase: v1alpha1.TransferCompleted, CommitTime: new(Ago(3 * time.Hour))},
			Volumes: []v1alpha1.TransferVolume{{PVC: "data-db-0", Capacity: resource.MustParse("10Gi"),
				RetainedVolume: "retained-0", TargetVolume: "target-0"}}},
	}

	for _, change := range changes {
		change(t)
	}
	return t
}

// Copying changes a transfer to one that is in its second round.
func Copying(t *v1alpha1.VolumeTransfer) {
	t.Status.TransferState = v1alpha1.TransferState{Phase: v1alpha1.TransferCopying, Progress: &v1alpha1.TransferProgress{
		Round: 2, TotalBytes: 8 << 30, CopiedBytes: 3 << 30, BytesPerSecond: 100 << 20, RemainingSeconds: 51, PredictedDowntimeSeconds: 82}}
}

// Homeward changes a transfer to one from cloud to home.
func Homeward(t *v1alpha1.VolumeTransfer) {
	t.Spec.From = "cloud"
	t.Spec.To = ""
}

// resources returns the discovery of Spillway's API group, as far as commands read it.
func (s *Server) resources() metav1.APIResourceList {
	list := metav1.APIResourceList{APIResources: []metav1.APIResource{{Name: v1alpha1.PeeringResource.Resource}}}
	if !s.NoTransfers {
		list.APIResources = append(list.APIResources, metav1.APIResource{Name: v1alpha1.VolumeTransferResource.Resource})
	}
	return list
}

// PutTransfer stores a VolumeTransfer without recording a write.
func (s *Server) PutTransfer(t *testing.T, transfer *v1alpha1.VolumeTransfer) {
	t.Helper()
	var object map[string]any
	data, err := json.Marshal(transfer)
	if err == nil {
		err = json.Unmarshal(data, &object)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Put("/apis/spillway.dev/v1alpha1/volumetransfers/"+transfer.Name, object)
}
