package explain

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// placementLines returns the placement lines of the report for an unschedulable pod with a Burst policy.
func placementLines(t *testing.T, change func(*podFacts)) string {
	f := offloadedPodFacts()
	f.unbind()
	f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst})
	f.setUnschedulable("0/3 nodes are available: 3 Insufficient cpu.")
	f.pod.Annotations = map[string]string{}
	f.pod.Labels = map[string]string{}
	change(&f)

	var text strings.Builder
	for line := range strings.Lines(renderPodReport(t, f)) {
		for _, name := range []string{"  overflow ", "  sent ", "  moving ", "  last decision "} {
			if strings.HasPrefix(line, name) {
				text.WriteString(line)
			}
		}
	}
	return text.String()
}

func TestPodReport_Placement(t *testing.T) {
	moving, err := json.Marshal(placement.Moving{Controller: "web-7", Hash: "7", To: placement.Home,
		Why: "there is capacity at home", At: clustertest.Ago(0).Time})
	if err != nil {
		t.Fatal(err)
	}

	golden.Compare(t, "placement", map[string]string{
		"explain, waits": placementLines(t, func(*podFacts) {}),
		"explain, waits longer": placementLines(t, func(f *podFacts) {
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst,
				Burst: &v1alpha1.Burst{After: &metav1.Duration{Duration: 2 * time.Minute}, ClusterAutoscaler: v1alpha1.AutoscalerFirst}})
			f.events = []corev1.Event{{Source: corev1.EventSource{Component: "spillway"}, Reason: "Waits", Message: "west has no capacity",
				LastTimestamp: clustertest.Ago(5 * time.Second)},
				{Source: corev1.EventSource{Component: "spillway"}, Reason: "Older",
					LastTimestamp: clustertest.Ago(time.Hour)},
				{Source: corev1.EventSource{Component: "default-scheduler"}, Reason: "FailedScheduling"}}
		}),
		"explain, sent twice": placementLines(t, func(f *podFacts) {
			f.pod.Annotations[v1alpha1.AnnotationBurst] = "west=" + clustertest.Ago(30*time.Second).UTC().Format(time.RFC3339) +
				",cloud=" + clustertest.Ago(12*time.Second).UTC().Format(time.RFC3339) + ",odd"
		}),
		"explain, a policy that does not burst": placementLines(t, func(f *podFacts) { f.setPolicy(v1alpha1.OffloadPolicySpec{}) }),
		"explain, moving": placementLines(t, func(f *podFacts) {
			f.bindToRealNode()
			f.pod.Labels = map[string]string{v1alpha1.LabelMoving: "uid"}
			f.pod.Annotations = map[string]string{v1alpha1.AnnotationMoving: string(moving)}
		}),
		"explain, moving, invalid annotation": placementLines(t, func(f *podFacts) { f.pod.Labels[v1alpha1.LabelMoving] = "uid" }),
	})
}
