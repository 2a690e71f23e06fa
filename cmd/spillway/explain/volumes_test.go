package explain

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// explainWithPVC returns the verdict and advice for a pod that mounts a PVC. An empty pvc simulates a user who may not
// read volumes.
func explainWithPVC(when v1alpha1.OffloadWhen, pvc string, change func(*podFacts)) string {
	s := &volumes.Snapshot{
		Classes: []*storagev1.StorageClass{{ObjectMeta: metav1.ObjectMeta{Name: "spillway"},
			Provisioner: v1alpha1.VolumeProvisioner}, {ObjectMeta: metav1.ObjectMeta{Name: "nfs"}}},
		PVs: []*corev1.PersistentVolume{{ObjectMeta: metav1.ObjectMeta{Name: "pv",
			Labels: map[string]string{v1alpha1.LabelPeer: "edge"}}}},
	}

	for name, spec := range map[string]corev1.PersistentVolumeClaimSpec{
		"uploads": {StorageClassName: new("nfs")}, "source": {VolumeName: "pv"}, "new": {StorageClassName: new("spillway")},
		"copy": {StorageClassName: new("spillway"),
			DataSource: &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "source"}},
	} {
		s.PVCs = append(s.PVCs, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: spec})
	}

	addTransferred(s)
	f := offloadedPodFacts()
	f.setPolicy(v1alpha1.OffloadPolicySpec{When: when})
	change(&f)
	if pvc != "" {
		f.pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc}}}}
		f.setVolumes(s)
	}

	report := newPodReport(f)
	lines := append([]string{report.Verdict}, report.Next...)
	if p := newPlacementStatus(f); p != nil && p.Volume != "" {
		lines = append(lines, "volume: "+p.Volume)
	}
	return strings.Join(lines, "\n") + "\n"
}

// addTransferred adds the PVCs held, moved (to the peer) and returned.
func addTransferred(s *volumes.Snapshot) {
	for _, name := range []string{"held", "moved", "returned"} {
		pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name},
			Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("nfs"), VolumeName: name}}
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name,
			Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "db-0", v1alpha1.AnnotationOriginNamespace: "shop"}}}
		switch name {
		case "held":
			pvc.Annotations = map[string]string{v1alpha1.AnnotationTransferHold: "db-0"}
		case "moved":
			pv.Labels = map[string]string{v1alpha1.LabelPeer: offloadedPodFacts().peerName()}
		}

		s.PVCs = append(s.PVCs, pvc)
		s.PVs = append(s.PVs, pv)
	}
}

func TestPodReport_Volumes(t *testing.T) {
	const (
		always  = v1alpha1.OffloadAlways
		allowed = v1alpha1.OffloadAllowed
	)
	gated := func(f *podFacts) {
		f.unbind()
		f.pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
	}
	bound := func(f *podFacts) { f.setNotStarted("", "") }
	golden.Compare(t, "volumes", map[string]string{
		"Always, ordinary class":        explainWithPVC(always, "uploads", gated),
		"Always, ordinary class, bound": explainWithPVC(always, "uploads", bound),
		"Always, volumes may not be read": explainWithPVC(always, "", func(f *podFacts) {
			gated(f)
			f.events = []corev1.Event{{Source: corev1.EventSource{Component: "spillway"},
				Reason: placement.ReasonPVCCannotFollow, Message: "PVC uploads cannot follow"}}
		}),
		"the twin PVC is lost": explainWithPVC(always, "new", func(f *podFacts) {
			bound(f)
			f.pod.Status.Conditions = append(f.pod.Status.Conditions, corev1.PodCondition{
				Type: conditionOffloaded, Status: corev1.ConditionFalse, Reason: reasonVolumeLost, Message: "the data of PVC new is gone",
			})
		}),
		"Allowed, at home":              explainWithPVC(allowed, "uploads", (*podFacts).bindToRealNode),
		"Allowed, unscheduled":          explainWithPVC(allowed, "uploads", (*podFacts).unbind),
		"missing":                       explainWithPVC(allowed, "typo", gated),
		"clone, gated":                  explainWithPVC(always, "copy", gated),
		"clone, in another peer":        explainWithPVC(always, "copy", bound),
		"held by a transfer":            explainWithPVC(allowed, "held", gated),
		"transferred, runs in the peer": explainWithPVC(v1alpha1.OffloadNever, "moved", func(*podFacts) {}),
		"transferred, unscheduled":      explainWithPVC(v1alpha1.OffloadNever, "moved", (*podFacts).unbind),
		"transferred, bound at home": explainWithPVC(allowed, "moved", func(f *podFacts) {
			f.bindToRealNode()
			bound(f)
		}),
		"transferred home": explainWithPVC(always, "returned", (*podFacts).bindToRealNode),
		"Warnings of the PVC": explainWithPVC(always, "new", func(f *podFacts) {
			bound(f)
			pvc := corev1.ObjectReference{Name: "new"}
			f.pvcWarnings = []corev1.Event{
				{InvolvedObject: pvc, Reason: "Old", LastTimestamp: clustertest.Ago(time.Hour)},
				{InvolvedObject: pvc, Reason: "ProvisioningFailed", Message: `storageclass "fsat" not found`,
					LastTimestamp: clustertest.Ago(time.Minute)},
				{InvolvedObject: pvc, Reason: "Older", LastTimestamp: clustertest.Ago(2 * time.Hour)},
			}
		}),
	})
}

// setVolumes records where the pod's PVCs let it run, and the peers that transferred volumes open for the namespace.
func (f *podFacts) setVolumes(snapshot *volumes.Snapshot) {
	var peers []string
	for _, pv := range snapshot.PVs {
		if peer, namespace := volumes.TransferredTo(pv); namespace == f.pod.Namespace {
			peers = append(peers, peer)
		}
	}
	f.volumes = volumes.Check(snapshot, f.pod)
	f.policies = f.policies.WithVolumes(snapshot).WithTransfers(nil, peers)
}
