package admission

import (
	"encoding/json"
	"fmt"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	registrationac "k8s.io/client-go/applyconfigurations/admissionregistration/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A namespace with a data residency rule may use no peer until it has v1alpha1.LabelHasPeerSelector. The webhook adds
// the label in the write that sets the rule, so that no pod is refused in between. It fails open: package
// residencylabels then adds the label later.

// namespaceWebhook matches only the writes that set or change the data residency rule of a namespace that lacks
// v1alpha1.LabelHasPeerSelector.
func (s *Server) namespaceWebhook(ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	setsRule := fmt.Sprintf("object.metadata.?annotations[?%[1]q].hasValue() && !object.metadata.?labels[?%[2]q].hasValue() && "+
		"(oldObject == null || oldObject.metadata.?annotations[?%[1]q] != object.metadata.?annotations[?%[1]q])",
		v1alpha1.AnnotationPeerSelector, v1alpha1.LabelHasPeerSelector)
	return s.webhook("namespaces.spillway.dev", ca).WithFailurePolicy(admissionregistrationv1.Ignore).
		WithSideEffects(admissionregistrationv1.SideEffectClassNone).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create, admissionregistrationv1.Update).
			WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources("namespaces")).
		WithMatchConditions(registrationac.MatchCondition().WithName("sets-peer-selector").WithExpression(setsRule))
}

// labelNamespace adds v1alpha1.LabelHasPeerSelector to a namespace that has a data residency rule.
func labelNamespace(request *admissionv1.AdmissionRequest, response *admissionv1.AdmissionResponse) (*admissionv1.AdmissionResponse, error) {
	var ns metav1.PartialObjectMetadata
	if err := json.Unmarshal(request.Object.Raw, &ns); err != nil {
		return nil, fmt.Errorf("decode the namespace: %w", err)
	}
	if !metav1.HasAnnotation(ns.ObjectMeta, v1alpha1.AnnotationPeerSelector) {
		return response, nil
	}
	metav1.SetMetaDataLabel(&ns.ObjectMeta, v1alpha1.LabelHasPeerSelector, "true")
	return withPatch(response, []patchOperation{{"add", "/metadata/labels", ns.Labels}})
}
