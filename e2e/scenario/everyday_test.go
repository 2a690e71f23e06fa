//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestEverydayMoves: a workload that went to a peer and came back overflows as if it had never left; and a pod that the peer does not start is
// made at home as soon as there is room.
func TestEverydayMoves(t *testing.T) {
	s := begin(t)
	seen := s.trail()
	s.burstPolicy()
	s.atHome("peak", 2, "1")
	choice := v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "peak"}}}
	s.migrateThese("there", choice, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.phase("there", v1alpha1.MigrationCompleted)
	s.migrateThese("back", choice, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}})
	s.phase("back", v1alpha1.MigrationCompleted)
	s.placed(seen, "peak", 2, 0)

	s.ballast()
	s.check(s.scale("peak", burstFits+1))
	s.placed(seen, "peak", burstFits, 1)

	s.refusePods("peak")
	s.check(s.scale("peak", burstFits+2))
	s.eventually(soon, "the peer does not start another", func(ctx context.Context) error {
		pods, err := s.localPods(ctx)
		if err != nil {
			return err
		}
		for i := range pods {
			if c := condition(&pods[i], "spillway.dev/Offloaded"); c != nil && c.Reason == "RefusedByProvider" {
				return nil
			}
		}
		return fmt.Errorf("none of %d pods says that it is refused", len(pods))
	})
	s.check(s.scale("ballast", 0))
	s.eventually(slow, "all run at home", func(context.Context) error { return exactly(seen, "peak", burstFits+2, 0) })
}

// TestUnpeeredMigration: what a Migration moved to a peer runs at home once that is no peer any more, and moves no more with the next one.
func TestUnpeeredMigration(t *testing.T) {
	s := begin(t)
	seen := s.trail()
	s.atHome("guest", 2, "100m")
	s.migrateThese("there", v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "guest"}}},
		v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.phase("there", v1alpha1.MigrationCompleted)
	s.placed(seen, "guest", 0, 2)
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code != 0 || !strings.Contains(r.stdout+r.stderr, s.ns+"/there") {
		t.Fatalf("unpeer does not name the Migration: %s", r)
	}
	s.placed(seen, "guest", 2, 0)
	s.check(s.scale("guest", 3))
	s.placed(seen, "guest", 3, 0)
}

// TestNothingLetGoInVain: pods of a workload that fills its quota stay in the peer, which the policy says, until the quota has room for one more.
func TestNothingLetGoInVain(t *testing.T) {
	s := begin(t)
	seen := s.trail()
	s.burstPolicy()
	s.ballast()
	const away = 2
	s.requesting("peak", burstFits+away, "1")
	s.placed(seen, "peak", burstFits, away)
	quotas := s.consumer.Kube.CoreV1().ResourceQuotas(s.ns)
	quota, err := quotas.Create(s.ctx, &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Name: "small"},
		Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(burstFits+away, resource.DecimalSI)}},
	}, metav1.CreateOptions{})
	s.check(err)
	s.eventually(soon, "the quota counts", func(ctx context.Context) error {
		q, err := quotas.Get(ctx, quota.Name, getOptions())
		if used := q.Status.Used[corev1.ResourcePods]; err == nil && used.Value() < burstFits+away {
			err = fmt.Errorf("it counts %s", used.String())
		}
		return err
	})
	seen.Mark("peak")
	s.check(s.scale("ballast", 0))
	s.eventually(soon, "the policy names the quota", func(ctx context.Context) error {
		p, err := s.policies().Get(ctx, "peak", getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionComingHome); c == nil || !strings.Contains(c.Message, "ResourceQuota small") {
			return fmt.Errorf("its condition is %v", c)
		}
		return nil
	})
	s.check(exactly(seen, "peak", burstFits, away))

	_, err = quotas.Patch(s.ctx, quota.Name, types.MergePatchType, fmt.Appendf(nil, `{"spec":{"hard":{"pods":"%d"}}}`, burstFits+away+1), metav1.PatchOptions{})
	s.check(err)
	s.placed(seen, "peak", burstFits+away, 0)
	if least := seen.Least("peak"); least < burstFits+away {
		s.Errorf("%d pods were Ready at the least, want %d", least, burstFits+away)
	}
}

// refusePods has the provider take no more pods of an app.
func (s *scenario) refusePods(app string) {
	s.Helper()
	api, name := s.provider.Kube.AdmissionregistrationV1(), "no-"+app
	_, err := api.ValidatingAdmissionPolicies().Create(s.ctx, &admissionv1.ValidatingAdmissionPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{
				ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}},
				ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: admissionv1.RuleWithOperations{
					Operations: []admissionv1.OperationType{admissionv1.Create},
					Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"pods"}},
				}}},
			},
			Validations: []admissionv1.Validation{{Expression: "false", Message: "none of these here"}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	s.Cleanup(func() { s.check(api.ValidatingAdmissionPolicies().Delete(s.ctx, name, metav1.DeleteOptions{})) })
	_, err = api.ValidatingAdmissionPolicyBindings().Create(s.ctx, &admissionv1.ValidatingAdmissionPolicyBinding{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       admissionv1.ValidatingAdmissionPolicyBindingSpec{PolicyName: name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny}},
	}, metav1.CreateOptions{})
	s.check(err)
	s.Cleanup(func() { s.check(api.ValidatingAdmissionPolicyBindings().Delete(s.ctx, name, metav1.DeleteOptions{})) })
	s.eventually(soon, "it is in force", func(ctx context.Context) error {
		pod := s.remotePod(app)
		pod.Namespace = metav1.NamespaceDefault
		_, err := s.provider.Kube.CoreV1().Pods(pod.Namespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil {
			return errors.New("a pod is still taken")
		}
		return nil
	})
}
