//go:build linux

package scenario

import (
	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// validatePods adds a ValidatingAdmissionPolicy for pods to the provider, until the test ends. The caller must wait for
// it to take effect.
func (s *scenario) validatePods(name string, op admissionv1.OperationType, match *admissionv1.MatchResources, rule admissionv1.Validation) {
	s.Helper()
	api := s.provider.Kube.AdmissionregistrationV1()
	_, err := api.ValidatingAdmissionPolicies().Create(s.ctx, &admissionv1.ValidatingAdmissionPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{
				ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: admissionv1.RuleWithOperations{
					Operations: []admissionv1.OperationType{op},
					Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"pods"}},
				}}},
			},
			Validations: []admissionv1.Validation{rule},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(api.ValidatingAdmissionPolicies().Delete(s.ctx, name, metav1.DeleteOptions{})) })

	_, err = api.ValidatingAdmissionPolicyBindings().Create(s.ctx, &admissionv1.ValidatingAdmissionPolicyBinding{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
			PolicyName: name, MatchResources: match, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
		},
	}, metav1.CreateOptions{})
	s.must(err)

	s.Cleanup(func() {
		// The test may have deleted the binding to lift the policy.
		if err := api.ValidatingAdmissionPolicyBindings().Delete(s.ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			s.must(err)
		}
	})
}
