package tenant

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// withPools shares a pool that grows, one with taints that does not, and an invalid one.
func withPools(want *Tenant) {
	withAllTerms(want)
	invalid := growingPool("wrong")
	invalid.Grows.NodeSize = peeringtest.List("1", "1Ti")
	want.scaleUpClass = v1alpha1.ScaleUpPriorityClass
	want.share.NodeSelector = map[string]string{"lend": "yes"}
	want.share.Pools = []v1alpha1.SharedPool{growingPool("web"), fixedPool("gpu", testGPU, "model=a100", "empty="), invalid}
}

// poolTwin returns the twin that a consumer builds for a Job's pod from the status of a pool of withPools. With an empty
// name, it is the twin of a consumer that does not know pools.
func poolTwin(name string) *corev1.Pod {
	want := Tenant{Peering: "home", consumer: "id-1"}
	withPools(&want)
	terms := want.podTerms()
	env := translate.Env{Origin: "id-1", NodeName: "cloud", RemoteNamespace: "shop", Terms: translate.Terms{
		PriorityClass: terms.PriorityClassName, Nodes: terms.NodeSelector, Grace: *terms.MaxGracePeriodSeconds, Namespace: "uid",
	}}
	if name != "" {
		pools := poolsOf(&want.share)
		p := pools[poolIndex(pools, name)]
		status := want.poolStatus(poolOffer{poolSurvey: poolSurvey{pool: p}}, v1alpha1.PoolStatus{})
		env.Terms.PriorityClass = status.PriorityClassName
		env.Terms.Nodes = status.NodeSelector
		env.Pool = translate.Pool{Name: name, Taints: status.Taints, Grows: p.Grows != nil}
	}

	local := compliantPod(func(s *corev1.PodSpec) { *s = corev1.PodSpec{NodeName: "cloud", Containers: s.Containers} })
	local.OwnerReferences = []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "Job", Name: "train", Controller: new(true)}}
	local.Annotations = map[string]string{
		"karpenter.sh/do-not-disrupt": "true", "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
	}
	return translate.Twin(local, env)
}

func TestPolicies_PodsInPools(t *testing.T) {
	const (
		wrongPool  = "must be in a pool that the provider offers"
		wrongTaint = "may only tolerate taints"
	)
	anyGPU := corev1.Toleration{Key: testGPU, Operator: corev1.TolerationOpExists}
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", withPools)
	for name, row := range map[string]struct {
		pool   string
		change func(*corev1.PodSpec)
		want   string // empty if allowed
	}{
		"a pool that grows":         {"web", nil, ""},
		"a pool with taints":        {"gpu", nil, ""},
		"a consumer without pools":  {"", nil, ""},
		"an invalid pool":           {"wrong", nil, wrongPool},
		"an unknown pool":           {"removed", nil, wrongPool},
		"a prefix of a pool's name": {"we", nil, wrongPool},
		"a taint of the share":      {"gpu", withTolerations(corev1.Toleration{Key: "guests"}), ""},
		"the taint of another pool": {"web", withTolerations(anyGPU), wrongTaint},
		"the same, without a label": {"", withTolerations(anyGPU), wrongTaint},
		"another value of a taint":  {"gpu", withTolerations(corev1.Toleration{Key: "model", Value: "h100"}), wrongTaint},
		"every taint":               {"web", withTolerations(corev1.Toleration{Operator: corev1.TolerationOpExists}), wrongTaint},
		"the nodes of another pool": {"web", func(s *corev1.PodSpec) { s.NodeSelector["pool"] = "gpu" }, "lend=yes,pool=web"},
		"only the share's selector": {"", func(s *corev1.PodSpec) { delete(s.NodeSelector, "pool") }, "lend=yes,pool=web"},
		"only the pool's selector":  {"gpu", func(s *corev1.PodSpec) { delete(s.NodeSelector, "lend") }, "lend=yes,pool=gpu"},
		"a node":                    {"web", func(s *corev1.PodSpec) { s.NodeName = "worker-1" }, "must not set nodeName"},
		"the scale-up class elsewhere": {"gpu", func(s *corev1.PodSpec) { s.PriorityClassName = v1alpha1.ScaleUpPriorityClass },
			"must have the PriorityClass spillway-tenant"},
		"a ResourceClaim": {"gpu", func(s *corev1.PodSpec) {
			s.ResourceClaims = []corev1.PodResourceClaim{{Name: "gpu", ResourceClaimName: new("gpu")}}
		}, "must not have resourceClaims"},
	} {
		t.Run(name, func(t *testing.T) {
			twin := poolTwin(row.pool)
			if row.change != nil {
				row.change(&twin.Spec)
			}
			got := validate(t, policies, policyRequest{username: userTenant, object: twin, namespace: namespace})
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// A pod cannot move to another pool's offer, and can still be updated after its pool is removed.
func TestPolicies_PodUpdatesInPools(t *testing.T) {
	const moved = "must keep its label spillway.dev/pool"
	setPool := func(name string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Labels[v1alpha1.LabelPool] = name }
	}
	tolerate := func(key string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Tolerations = append(p.Spec.Tolerations, corev1.Toleration{Key: key}) }
	}
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", withPools)
	for name, row := range map[string]struct {
		pool   string
		change func(*corev1.Pod)
		want   string
	}{
		"another label":                  {"gpu", func(p *corev1.Pod) { p.Labels["a"] = "b" }, ""},
		"another pool":                   {"gpu", setPool("web"), moved},
		"the label is added":             {"", setPool("gpu"), moved},
		"all labels are removed":         {"gpu", func(p *corev1.Pod) { p.Labels = nil }, moved},
		"a taint of its pool":            {"gpu", tolerate(testGPU), ""},
		"a taint of another pool":        {"web", tolerate(testGPU), "may only tolerate taints"},
		"a toleration in a removed pool": {"removed", tolerate(corev1.TaintNodeNotReady), ""},
	} {
		t.Run(name, func(t *testing.T) {
			twin := poolTwin(row.pool)
			row.change(twin)
			got := validate(t, policies, policyRequest{username: userTenant, object: twin, old: poolTwin(row.pool), namespace: namespace})
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
