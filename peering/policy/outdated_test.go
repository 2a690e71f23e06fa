package policy

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestOutdated steers a pod with one policy and checks it against a changed one.
func TestOutdated(t *testing.T) {
	changed := metav1.NewTime(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC))
	to := func(when v1alpha1.OffloadWhen, peers ...string) v1alpha1.OffloadPolicySpec {
		spec := v1alpha1.OffloadPolicySpec{When: when}
		for _, name := range peers {
			spec.Peers = append(spec.Peers, v1alpha1.PeerChoice{Name: name})
		}
		return spec
	}

	newSet := func(name string, spec v1alpha1.OffloadPolicySpec) Set {
		return NewSet([]*v1alpha1.OffloadPolicy{{Spec: spec,
			ObjectMeta: metav1.ObjectMeta{Name: name, ManagedFields: []metav1.ManagedFieldsEntry{
				{Time: &changed}, {Time: &metav1.Time{Time: changed.Add(time.Hour)}, Subresource: "status"}}}}}, nil)
	}

	pinned := &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "disk",
			Operator: corev1.NodeSelectorOpExists}}}}}}}
	typo := to(v1alpha1.OffloadAlways, "clowd")
	correct := to(v1alpha1.OffloadAlways, "cloud")
	for name, row := range map[string]struct {
		before, now v1alpha1.OffloadPolicySpec
		policyName  string        // name of the current policy; empty if unchanged
		later       time.Duration // time from the change to the pod's creation
		affinity    *corev1.Affinity
		want        bool
	}{
		"corrected peer name":                            {before: typo, now: correct, want: true},
		"corrected peer name, pod with its own affinity": {before: typo, now: correct, affinity: pinned, want: true},
		"unchanged":                            {before: correct, now: correct},
		"unchanged, pod with its own affinity": {before: correct, now: correct, affinity: pinned},
		"peer added":                           {before: correct, now: to(v1alpha1.OffloadAlways, "cloud", "west"), want: false},
		"peer removed":                         {before: to(v1alpha1.OffloadAlways, "cloud", "west"), now: correct, want: true},
		"Always to Allowed":                    {before: correct, now: to(v1alpha1.OffloadAllowed), want: true},
		"Always to Never":                      {before: correct, now: to(v1alpha1.OffloadNever), want: true},
		"Always to Burst":                      {before: correct, now: to(v1alpha1.OffloadBurst), want: true},
		"Burst to Always":                      {before: to(v1alpha1.OffloadBurst), now: correct, want: true},
		"created just after the change":        {before: typo, now: correct, later: time.Second, want: true},
		"created later, so the affinity is the pod's own": {before: typo, now: correct, later: 3 * time.Second},
		"another policy governs it now": {before: correct, now: correct, policyName: "other",
			later: time.Hour, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{Spec: corev1.PodSpec{Affinity: row.affinity.DeepCopy()}}
			pod.CreationTimestamp = metav1.NewTime(changed.Add(row.later - time.Nanosecond))
			steered, _ := newSet("p", row.before).Steer(pod)
			pod.Spec.Tolerations = steered.Tolerations
			pod.Spec.Affinity = steered.Affinity
			pod.Annotations = map[string]string{v1alpha1.AnnotationPolicy: "p"}

			policyName := "p"
			if row.policyName != "" {
				policyName = row.policyName
			}
			if got := newSet(policyName, row.now).Outdated(pod); got != row.want {
				t.Errorf("outdated: %v", got)
			}
			if (Set{}).Outdated(&corev1.Pod{}) || !(Set{}).Outdated(pod) {
				t.Error("without a policy, only a steered pod should be outdated")
			}

			pod.Spec.NodeName = "n"
			if newSet(policyName, row.now).Outdated(pod) {
				t.Error("a pod that has a node is outdated")
			}
		})
	}
}
