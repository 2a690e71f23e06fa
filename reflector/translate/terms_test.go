package translate

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// termsEnv returns testEnv with a provider that enforces terms.
func termsEnv() Env {
	env := testEnv()
	env.Terms = Terms{PriorityClass: "spillway-tenant", Nodes: map[string]string{"pool": "lend"}, Grace: 60, Namespace: "ns-uid"}
	return env
}

func TestTwin_Terms(t *testing.T) {
	local := webPod()
	local.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web", UID: "rs"}}
	local.Annotations[autoscaler.AnnotationSafeToEvict] = "false"
	local.Annotations["karpenter.sh/do-not-disrupt"] = "true"
	local.Spec.PriorityClassName = "critical-at-home"
	local.Spec.NodeSelector = map[string]string{corev1.LabelArchStable: "arm64", "pool": "home", "disk": "ssd"}
	yes := true
	no := false
	owner := []metav1.OwnerReference{{APIVersion: "v1", Kind: "Namespace", Name: "tenant-shop", UID: "ns-uid",
		Controller: &yes, BlockOwnerDeletion: &no}}

	for name, row := range map[string]struct {
		env   Env
		class string
		nodes map[string]string
		owner []metav1.OwnerReference
		label string
	}{
		"a provider with terms": {
			env: termsEnv(), class: "spillway-tenant",
			nodes: map[string]string{corev1.LabelArchStable: "arm64", "pool": "lend"}, owner: owner, label: v1alpha1.TermsKept,
		},
		"a provider of an earlier version": {env: testEnv(), nodes: map[string]string{corev1.LabelArchStable: "arm64"}},
	} {
		t.Run(name, func(t *testing.T) {
			twin := Twin(local, row.env)
			if twin.Spec.PriorityClassName != row.class || twin.Labels[v1alpha1.LabelTerms] != row.label {
				t.Errorf("class %q, want %q; label %q, want %q", twin.Spec.PriorityClassName, row.class,
					twin.Labels[v1alpha1.LabelTerms], row.label)
			}
			if diff := gocmp.Diff(row.nodes, twin.Spec.NodeSelector); diff != "" {
				t.Errorf("node selector (-want +got):\n%s", diff)
			}
			if diff := gocmp.Diff(row.owner, twin.OwnerReferences); diff != "" {
				t.Errorf("owners (-want +got):\n%s", diff)
			}
			if _, pinned := twin.Annotations["karpenter.sh/do-not-disrupt"]; pinned || twin.Annotations[autoscaler.AnnotationSafeToEvict] != "true" {
				t.Errorf("these annotations block scale-down in the provider: %v", twin.Annotations)
			}
		})
	}
}

// TestTwin_TermsOverridePatch checks that terms override a policy's patch, and that the shared maps are not modified.
func TestTwin_TermsOverridePatch(t *testing.T) {
	env := termsEnv()
	env.Patch.NodeSelector = map[string]string{"pool": "gpu", "gpu": "yes"}
	got := Twin(webPod(), env).Spec.NodeSelector
	if diff := gocmp.Diff(map[string]string{"pool": "lend", "gpu": "yes"}, got); diff != "" {
		t.Errorf("node selector (-want +got):\n%s", diff)
	}
	if len(env.Terms.Nodes) != 1 || len(env.Patch.NodeSelector) != 2 {
		t.Errorf("Twin modified shared maps: %v, %v", env.Terms.Nodes, env.Patch.NodeSelector)
	}
}

func TestTwin_Grace(t *testing.T) {
	for name, row := range map[string]struct {
		requested *int64
		limit     int64
		has       *int64
	}{
		"longer than allowed":             {ptr.To[int64](3600), 60, ptr.To[int64](60)},
		"as long as allowed":              {ptr.To[int64](60), 60, ptr.To[int64](60)},
		"shorter":                         {ptr.To[int64](5), 60, ptr.To[int64](5)},
		"unset, default over the limit":   {nil, 10, ptr.To[int64](10)},
		"unset, default within the limit": {nil, 60, nil},
		"no limit":                        {ptr.To[int64](3600), 0, ptr.To[int64](3600)},
	} {
		t.Run(name, func(t *testing.T) {
			local := webPod()
			env := testEnv()
			local.Spec.TerminationGracePeriodSeconds = row.requested
			env.Terms.Grace = row.limit
			if diff := gocmp.Diff(row.has, Twin(local, env).Spec.TerminationGracePeriodSeconds); diff != "" {
				t.Errorf("grace period (-want +got):\n%s", diff)
			}
		})
	}
}

func TestTwin_Tolerations(t *testing.T) {
	local := webPod()
	unreachable := corev1.Toleration{Key: corev1.TaintNodeUnreachable, Operator: corev1.TolerationOpExists,
		Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](5)}
	guests := corev1.Toleration{Key: "guests", Operator: corev1.TolerationOpExists}
	local.Spec.Tolerations = []corev1.Toleration{
		{Operator: corev1.TolerationOpExists}, {Key: "dedicated", Value: "database"},
		{Key: corev1.TaintNodeUnschedulable, Operator: corev1.TolerationOpExists}, unreachable,
	}

	env := testEnv()
	env.Patch.Tolerations = []corev1.Toleration{guests}
	for name, row := range map[string]struct {
		terms Terms
		want  []corev1.Toleration
	}{
		"a provider of an earlier version": {Terms{}, []corev1.Toleration{unreachable, guests}},
		"the provider allows the taint": {Terms{Namespace: "ns-uid", Taints: []string{"guests"}},
			[]corev1.Toleration{unreachable, guests}},
		"the provider allows only another value": {Terms{Namespace: "ns-uid", Taints: []string{"guests=many"}},
			[]corev1.Toleration{unreachable}},
	} {
		t.Run(name, func(t *testing.T) {
			env.Terms = row.terms
			if diff := gocmp.Diff(row.want, Twin(local, env).Spec.Tolerations); diff != "" {
				t.Errorf("%s: tolerations (-want +got):\n%s", name, diff)
			}
		})
	}
}

// TestDrift_TermsAreForNewTwins checks that existing twins are not patched when the provider is upgraded or changes its
// terms.
func TestDrift_TermsAreForNewTwins(t *testing.T) {
	other := termsEnv()
	other.Terms = Terms{PriorityClass: "other", Nodes: map[string]string{"pool": "other"}, Grace: 1, Namespace: "other"}
	for name, createEnv := range map[string]Env{"created without terms": testEnv(),
		"created with the same terms": termsEnv(), "created with other terms": other} {
		t.Run(name, func(t *testing.T) {
			local := webPod()
			local.Spec.TerminationGracePeriodSeconds = ptr.To[int64](3600)
			twin := Twin(local, createEnv)
			twin.ManagedFields = managedFieldsFor(local)
			if patch, subresource, err := Drift(local, twin, termsEnv()); patch != nil || err != nil {
				t.Errorf("drifts by %s of %q (%v)", patch, subresource, err)
			}
		})
	}
}
