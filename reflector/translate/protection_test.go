package translate

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func protectedPod(owner string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Annotations:     map[string]string{autoscaler.AnnotationDoNotDisrupt: "true", autoscaler.AnnotationSafeToEvict: "false"},
		OwnerReferences: []metav1.OwnerReference{{Kind: owner, Controller: new(true)}},
	}}
}

func TestTwin_Protection(t *testing.T) {
	const (
		kept    = "true/false"
		dropped = "/true"
	)
	growing := Pool{Name: "a", Grows: true}
	fixed := Pool{Name: "a"}
	for name, row := range map[string]struct {
		protection v1alpha1.DisruptionProtection
		owner      string
		pool       Pool
		want       string
	}{
		"an older provider, a Job":              {"", "Job", growing, kept},
		"an older provider, a Job, fixed":       {"", "Job", fixed, dropped},
		"an older provider, a Job, no pools":    {"", "Job", Pool{}, dropped},
		"an older provider, a ReplicaSet":       {"", "ReplicaSet", growing, dropped},
		"JobsOnly, a Job":                       {v1alpha1.DisruptionProtectionJobsOnly, "Job", growing, kept},
		"JobsOnly, a ReplicaSet":                {v1alpha1.DisruptionProtectionJobsOnly, "ReplicaSet", growing, dropped},
		"GrowingPools, a ReplicaSet":            {v1alpha1.DisruptionProtectionGrowingPools, "ReplicaSet", growing, kept},
		"GrowingPools, a pool that is fixed":    {v1alpha1.DisruptionProtectionGrowingPools, "Job", fixed, dropped},
		"All, a provider that has no pools":     {v1alpha1.DisruptionProtectionAll, "ReplicaSet", Pool{}, kept},
		"None, even for a Job in a growing one": {v1alpha1.DisruptionProtectionNone, "Job", growing, dropped},
	} {
		t.Run(name, func(t *testing.T) {
			got := Twin(protectedPod(row.owner), Env{Pool: row.pool, Terms: Terms{Protection: row.protection}}).Annotations
			if got[autoscaler.AnnotationDoNotDisrupt]+"/"+got[autoscaler.AnnotationSafeToEvict] != row.want {
				t.Errorf("%s: annotations %v, want %s", name, got, row.want)
			}
		})
	}
}

func TestDrift_Protection(t *testing.T) {
	all := Env{Terms: Terms{Protection: v1alpha1.DisruptionProtectionAll}}
	none := Env{Terms: Terms{Protection: v1alpha1.DisruptionProtectionNone}}
	local := protectedPod("ReplicaSet")
	expired := Twin(local, none)
	written := Twin(local, all)
	expired.Labels[v1alpha1.LabelHoldExpired] = "true"
	written.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: v1alpha1.FieldManager, FieldsV1: metav1.NewFieldsV1(
		`{"f:metadata":{"f:annotations":{"f:karpenter.sh/do-not-disrupt":{}}}}`)}}

	for name, row := range map[string]struct {
		twin *corev1.Pod
		env  Env
		want string
	}{
		"in sync":                   {Twin(local, all), all, ""},
		"the terms begin to apply":  {Twin(local, none), all, `safe-to-evict":"false","karpenter.sh/do-not-disrupt":"true"}`},
		"the terms end":             {written, none, `safe-to-evict":"true","karpenter.sh/do-not-disrupt":null}`},
		"the provider protects it":  {Twin(local, all), none, `safe-to-evict":"true"}`},
		"the terms are not known":   {written, Env{}, ""},
		"it has held a node enough": {expired, all, ""},
	} {
		t.Run(name, func(t *testing.T) {
			patch, _, err := Drift(local, row.twin, row.env)
			if err != nil || (patch == nil) != (row.want == "") || !strings.Contains(string(patch), row.want) {
				t.Errorf("%s: patch %s, error %v; want %s", name, patch, err, row.want)
			}
		})
	}
}

func TestBudget_Selector(t *testing.T) {
	local := &policyv1.PodDisruptionBudget{Spec: policyv1.PodDisruptionBudgetSpec{
		Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
	}}
	selector, err := metav1.LabelSelectorAsSelector(Budget(local, 1, Env{Terms: Terms{BudgetPools: []string{"spot"}}}).Spec.Selector)
	if err != nil {
		t.Fatal(err)
	}

	for set, want := range map[string]bool{
		"app=web,spillway.dev/pool=spot": true, "app=web,spillway.dev/pool=fixed": false, "app=db,spillway.dev/pool=spot": false,
		"app=web,spillway.dev/pool=spot,spillway.dev/hold-expired=true": false,
	} {
		t.Run(set, func(t *testing.T) {
			if twin, _ := labels.ConvertSelectorToLabelsMap(set); selector.Matches(twin) != want {
				t.Errorf("the budget selects %s: %t", set, !want)
			}
		})
	}
}
