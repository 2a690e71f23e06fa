package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	registrationac "k8s.io/client-go/applyconfigurations/admissionregistration/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A StatefulSet's volumeClaimTemplates are immutable, and name a StorageClass of home. After the StatefulSet has
// migrated with its volumes, the PVCs of new ordinals get Spillway's class, so that they are provisioned in the peer.

// pvcNamespaces returns the sorted namespaces that have such a StatefulSet.
func (s *Server) pvcNamespaces() (namespaces []string) {
	for namespace, set := range s.cfg.Policies.Governed() {
		if len(set.MigratedStatefulSets()) > 0 {
			namespaces = append(namespaces, namespace)
		}
	}
	slices.Sort(namespaces)
	return namespaces
}

// pvcWebhook matches the new PVCs of these namespaces. It fails open: the pod of a PVC that it misses runs at home.
func (s *Server) pvcWebhook(namespaces []string, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	return s.webhook("pvcs.spillway.dev", ca).WithFailurePolicy(admissionregistrationv1.Ignore).
		WithSideEffects(admissionregistrationv1.SideEffectClassNone).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create).
			WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources("persistentvolumeclaims")).
		WithNamespaceSelector(openNamespaces(namespaces))
}

// redirectPVC adds to response the patch that a new PVC of a migrated StatefulSet needs.
func (s *Server) redirectPVC(ctx context.Context, request *admissionv1.AdmissionRequest,
	response *admissionv1.AdmissionResponse) (*admissionv1.AdmissionResponse, error) {
	var pvc corev1.PersistentVolumeClaim
	if err := json.Unmarshal(request.Object.Raw, &pvc); err != nil {
		return nil, fmt.Errorf("decode the PVC: %w", err)
	}

	set := s.cfg.Policies.Set(request.Namespace)
	if !canRedirect(set, &pvc) {
		return response, nil
	}

	for _, placement := range set.MigratedStatefulSets() {
		name := placement.Workload.Name
		if _, named := templateName(pvc.Name, name); !named {
			continue
		}

		// The name is ambiguous: data-my-db-0 may belong to my-db or to db. Spillway may list StatefulSets, but not get them.
		list, err := s.cfg.Client.AppsV1().StatefulSets(request.Namespace).List(ctx,
			metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", name).String()})
		if err != nil {
			return nil, fmt.Errorf("list StatefulSet %s/%s: %w", request.Namespace, name, err)
		}
		if slices.ContainsFunc(list.Items, func(owner appsv1.StatefulSet) bool {
			return owner.Name == name && isCreatedBy(&pvc, &owner) && mayLeave(set, &owner.Spec.Template, placement.Place)
		}) {
			return withPatch(response, redirectPatch(&pvc, placement.Migration.Spec.Volumes))
		}
	}

	return response, nil
}

// canRedirect reports whether a PVC asks for an empty volume that Spillway could provision, but would not.
func canRedirect(set policy.Set, pvc *corev1.PersistentVolumeClaim) bool {
	spec := &pvc.Spec
	_, beta := pvc.Annotations[corev1.BetaStorageClassAnnotation]
	selectsVolume := spec.VolumeName != "" || spec.Selector != nil
	hasDataSource := spec.DataSource != nil || spec.DataSourceRef != nil
	if beta || selectsVolume || hasDataSource || ptr.Deref(spec.VolumeAttributesClassName, "") != "" {
		return false
	}
	class := spec.StorageClassName
	return set.IsSpillwayClass(v1alpha1.VolumeClass) && (class == nil || (*class != "" && !set.IsSpillwayClass(*class)))
}

// templateName returns the volumeClaimTemplate from which a StatefulSet would derive the name of a PVC.
func templateName(pvc, statefulSet string) (string, bool) {
	prefix := strings.TrimRight(pvc, "0123456789")
	template, found := strings.CutSuffix(prefix, "-"+statefulSet+"-")
	return template, found && prefix != pvc
}

// isCreatedBy reports whether a PVC has the name and the labels that a StatefulSet gives its PVCs.
func isCreatedBy(pvc *corev1.PersistentVolumeClaim, owner *appsv1.StatefulSet) bool {
	template, _ := templateName(pvc.Name, owner.Name)
	return slices.ContainsFunc(owner.Spec.VolumeClaimTemplates, func(t corev1.PersistentVolumeClaim) bool { return t.Name == template }) &&
		owner.Spec.Selector != nil && labels.SelectorFromValidatedSet(owner.Spec.Selector.MatchLabels).Matches(labels.Set(pvc.Labels))
}

// mayLeave reports whether no OffloadPolicy, Secret, ConfigMap or network policy keeps the pods of a template from a peer.
func mayLeave(set policy.Set, template *corev1.PodTemplateSpec, peer string) bool {
	p := set.For(template.Labels)
	return (p == nil || p.Spec.When != v1alpha1.OffloadNever) && set.KeptAtHome(&template.Spec) == "" && !set.TemplateGap(template, peer).Blocks()
}

// redirectPatch returns the JSON patch that gives a PVC Spillway's class.
func redirectPatch(pvc *corev1.PersistentVolumeClaim, volumes *v1alpha1.MigrationVolumes) []patchOperation {
	original := ptr.Deref(pvc.Spec.StorageClassName, "")
	annotations := map[string]string{}
	maps.Copy(annotations, pvc.Annotations)
	annotations[v1alpha1.AnnotationOriginalClass] = original
	if class := cmp.Or(volumes.StorageClasses[original], annotations[v1alpha1.KeyRemoteClass]); class != "" {
		annotations[v1alpha1.KeyRemoteClass] = class
	}
	return []patchOperation{{"add", "/spec/storageClassName", v1alpha1.VolumeClass}, {"add", "/metadata/annotations", annotations}}
}
