package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// markUnreadable marks a field of the policy as unreadable. If wasReadable is true, it also gives the policy the status
// of one that was readable earlier.
func markUnreadable(t *testing.T, p *v1alpha1.OffloadPolicy, field string, wasReadable bool) *v1alpha1.OffloadPolicy {
	t.Helper()
	if err := v1alpha1.SetUnreadable(p, map[string]string{field: "is wrong"}); err != nil {
		t.Fatal(err)
	}
	if wasReadable {
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionFits, Status: metav1.ConditionTrue}}
	}
	return p
}

// TestUnreadable checks the effect of an unreadable policy p, which selects all pods and precedes a policy z for
// app=web.
func TestUnreadable(t *testing.T) {
	const (
		durationField = "spec.burst.after"
		selectorField = "spec.podSelector.matchLabels.app"
	)
	always := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways}
	never := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadNever}
	strict := v1alpha1.OffloadPolicySpec{FailurePolicy: v1alpha1.FailurePolicyFail}
	const none = "no OffloadPolicy of namespace shop selects this pod: change a podSelector, or label the namespace spillway.dev/offload=enabled"
	for name, row := range map[string]struct {
		spec        v1alpha1.OffloadPolicySpec
		field       string
		wasReadable bool
		pod         string // the pod's app label
		steeredBy   string // the policy that steers a new pod
		refusal     string // why the pod may not run in a peer; empty if it may
		created     bool
	}{
		"new: ignored": {always, durationField, false, "db", "", none, true},
		"new: the next one governs": {always, durationField, false, "web", "z",
			"OffloadPolicy z does not let this pod run in peer east", true},
		"was readable: running pods stay":                  {always, durationField, true, "db", "", "", true},
		"was readable: the next one governs new pods only": {always, durationField, true, "web", "z", "", true},
		"Never is honored": {never, durationField, false, "db", "p",
			"OffloadPolicy p keeps this pod at home", true},
		"Never with an unreadable selector":                               {never, selectorField, false, "db", "", none, true},
		"Fail is honored":                                                 {strict, durationField, false, "db", "", none, false},
		"Fail with an unreadable selector":                                {strict, selectorField, true, "db", "", none, true},
		"Fail, was readable: new pods are rejected and running pods stay": {strict, durationField, true, "web", "z", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			set := NewSet([]*v1alpha1.OffloadPolicy{markUnreadable(t, policyOf("p", row.spec), row.field, row.wasReadable),
				policyOf("z", v1alpha1.OffloadPolicySpec{PodSelector: selector("app", "web"),
					Peers: []v1alpha1.PeerChoice{{Name: "west"}}})}, nil)
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": row.pod}}}
			pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}} // so that Never has an effect

			steered, _ := set.Steer(pod)
			if steered.Policy != row.steeredBy {
				t.Errorf("steered by %q, want %q", steered.Policy, row.steeredBy)
			}
			if diff := cmp.Diff(row.refusal, set.Evaluate(namespace(""), pod, VirtualNode{"east", nodes()["east"]}).Refusal); diff != "" {
				t.Errorf("in a peer: %s", diff)
			}
			if why := set.Unsteerable(pod); (why == "") != row.created || (!row.created && !strings.Contains(why, "OffloadPolicy p")) {
				t.Errorf("created: %t, want %t: %s", why == "", row.created, why)
			}
			if diff := cmp.Diff([]string{"p"}, set.UnreadablePolicies(pod.Labels)); diff != "" {
				t.Errorf("unreadable policies: %s", diff)
			}

			if set.Len() != 2 || len(set.BurstPolicies()) != 0 {
				t.Errorf("%d policies, %d burst", set.Len(), len(set.BurstPolicies()))
			}
		})
	}
}

// TestUnreadable_OpensNothing checks that an unreadable policy opens a namespace only if it was readable earlier.
func TestUnreadable_OpensNothing(t *testing.T) {
	for wasReadable, open := range map[bool]bool{false: false, true: true} {
		t.Run(fmt.Sprint(wasReadable), func(t *testing.T) {
			set := NewSet([]*v1alpha1.OffloadPolicy{markUnreadable(t, policyOf("p", v1alpha1.OffloadPolicySpec{
				When: v1alpha1.OffloadBurst, Reflect: v1alpha1.Reflect{Secrets: v1alpha1.ReflectAll}}), "spec.burst.after", wasReadable)}, nil)
			if closed := set.ClosedReason(namespace("")); (closed == "") != open || (set.Reflect().Secrets == v1alpha1.ReflectAll) != open {
				t.Errorf("was readable %t: closed %q, reflected Secrets: %s", wasReadable, closed, set.Reflect().Secrets)
			}
		})
	}
}
