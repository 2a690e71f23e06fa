package status

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestSummarize_ListsTheDiskOfADeletedPVC(t *testing.T) {
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv-0"}}
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	pv.Status.Phase = corev1.VolumeReleased
	aborted := clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) {
		t.Status.Phase = v1alpha1.TransferAborted
		t.Status.Reason = v1alpha1.ReasonTransferPVCDeleted
		t.Status.Volumes[0].Volume = pv.Name
	})

	objects := Objects{Transfers: []v1alpha1.VolumeTransfer{*aborted}, PVs: []*corev1.PersistentVolume{pv}}
	if disks := Summarize(objects, "").RetainedDisks; len(disks) != 1 || !strings.Contains(disks[0].Release, "patch pv pv-0") {
		t.Errorf("the retained disks are %+v", disks)
	}

	objects.PVs = nil
	if disks := Summarize(objects, "").RetainedDisks; len(disks) != 0 {
		t.Errorf("a deleted volume is listed: %+v", disks)
	}
}

func TestSummarize_ReportsAMigratedPodThatIsDown(t *testing.T) {
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: "cloud"},
		Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "released"}}}
	pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "shop", Name: "data-db-0"}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db-0", CreationTimestamp: clustertest.Ago(0)}}
	pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data-db-0"}}}}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Message: "no room"}}

	for age, want := range map[time.Duration]int{time.Second: 0, 5 * time.Minute: 1} {
		t.Run(age.String(), func(t *testing.T) {
			objects := Objects{Now: pod.CreationTimestamp.Add(age), PVs: []*corev1.PersistentVolume{pv}, Pods: []*corev1.Pod{pod}}
			problems := Summarize(objects, "").objectProblems()
			if len(problems) != want || (want > 0 && !strings.Contains(problems[0].Message, "to cloud with its data, and has been down for 5m: no room")) {
				t.Errorf("after %s: %+v", age, problems)
			}
		})
	}
}
