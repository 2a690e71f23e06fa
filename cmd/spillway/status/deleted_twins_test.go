package status

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestSummarize_ReportsADeletedTwin(t *testing.T) {
	for name, row := range map[string]struct {
		deletion string
		phase    corev1.PersistentVolumePhase
		advice   string // empty if there is no problem
	}{
		"the twin exists":        {"", corev1.VolumeBound, ""},
		"the disk is retained":   {v1alpha1.DiskRetained, corev1.VolumeBound, "Restart the pod"},
		"the disk is at risk":    {v1alpha1.DiskAtRisk, corev1.VolumeBound, "keep that pod running"},
		"the PVC is deleted too": {v1alpha1.DiskRetained, corev1.VolumeReleased, ""},
	} {
		t.Run(name, func(t *testing.T) {
			pv := &corev1.PersistentVolume{}
			pv.Labels = map[string]string{v1alpha1.LabelPeer: "cloud"}
			pv.Annotations = map[string]string{v1alpha1.AnnotationTransferredBy: "t", v1alpha1.AnnotationTwinDeleted: row.deletion}
			pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "shop", Name: "data"}
			pv.Status.Phase = row.phase

			advice := ""
			for _, problem := range Summarize(Objects{PVs: []*corev1.PersistentVolume{pv}}, "").objectProblems() {
				advice += problem.Action
			}
			if (advice == "") != (row.advice == "") || !strings.Contains(advice, row.advice) {
				t.Errorf("the advice is %q, want %q", advice, row.advice)
			}
		})
	}
}
