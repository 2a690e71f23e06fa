package tenant

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podAdmissionParams are the terms that a tenant namespace passes, in labels and annotations, to the admission policy
// for pods, which cannot read the Peering. With the zero value, the policy skips the namespace.
type podAdmissionParams struct {
	enforced                    bool
	class, nodes, taints, grace string // in annotation format; empty omits the annotation
	volumes                     string
}

// podTerms returns the terms that the consumer must apply to its twins.
func (t Tenant) podTerms() *v1alpha1.PodTerms {
	return &v1alpha1.PodTerms{
		PriorityClassName: t.priorityClass, NodeSelector: t.share.NodeSelector, MaxGracePeriodSeconds: t.share.MaxGracePeriodSeconds,
		TolerableTaints: t.share.TolerableTaints, Enforced: t.enforced,
		PodSecurity: cmp.Or(t.share.PodSecurity, v1alpha1.PodSecurityBaseline), HomeReadiness: true, Volumes: t.volumes,
		IngressExternalNames: t.ingressNames,
	}
}

// podAdmissionParams returns the terms for the admission policy.
func (t Tenant) podAdmissionParams() podAdmissionParams {
	if !t.enforced {
		return podAdmissionParams{}
	}
	params := podAdmissionParams{enforced: true, class: t.priorityClass,
		taints: strings.Join(slices.Sorted(slices.Values(t.share.TolerableTaints)), ",")}
	var nodes []string
	for _, key := range slices.Sorted(maps.Keys(t.share.NodeSelector)) {
		nodes = append(nodes, key+"="+t.share.NodeSelector[key])
	}
	params.nodes = strings.Join(nodes, ",")
	if t.volumes == v1alpha1.TenantVolumesPortable {
		params.volumes = string(t.volumes)
	}
	if limit := t.share.MaxGracePeriodSeconds; limit != nil {
		params.grace = strconv.FormatInt(*limit, 10)
	}
	return params
}

// addTo adds the parameters to the labels and annotations of a namespace.
func (params podAdmissionParams) addTo(labels, annotations map[string]string) {
	if !params.enforced {
		return
	}
	labels[v1alpha1.LabelTerms] = v1alpha1.TermsEnforced
	for key, value := range map[string]string{
		v1alpha1.AnnotationPriorityClass: params.class, v1alpha1.AnnotationNodeSelector: params.nodes,
		v1alpha1.AnnotationTolerableTaints: params.taints, v1alpha1.AnnotationMaxGrace: params.grace,
		v1alpha1.AnnotationVolumes: params.volumes,
	} {
		if value != "" {
			annotations[key] = value
		}
	}
}

// defaultRequests returns the requests for containers that specify none. They are zero, as at home, unless the share
// has resource limits. Then they are a tenth of the limit, within bounds, so that such containers count too. There is
// always a default, because a quota on requests rejects pods without any.
func (t Tenant) defaultRequests() corev1.ResourceList {
	const maxCPU, maxMemory, mebi = 100, 128, 1 << 20 // millicores, Mi
	if len(t.share.Resources) == 0 {
		return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("0"), corev1.ResourceMemory: resource.MustParse("0")}
	}
	cpu, memory := int64(maxCPU), int64(maxMemory)
	if limit, ok := t.share.Resources[corev1.ResourceCPU]; ok {
		cpu = min(cpu, max(1, limit.MilliValue()/10))
	}
	if limit, ok := t.share.Resources[corev1.ResourceMemory]; ok {
		memory = min(memory, max(1, limit.Value()/10/mebi))
	}
	return corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewMilliQuantity(cpu, resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity(memory*mebi, resource.BinarySI),
	}
}

// termsState caches the lookups behind a tenant's terms.
type termsState struct {
	requestedClass  string // the share's PriorityClass name when class was resolved
	resolved        bool   // whether class has been resolved
	class           string // the PriorityClass that pods get, if any
	hasCompliantPod *bool  // whether a pod with the terms label was found; nil if not checked yet
}

// resolveTerms fills in the terms of want. previous is the tenant's last status, or nil for a new tenant. If the
// PriorityClass is unusable, the previous one is kept.
func (t *Tenants) resolveTerms(ctx context.Context, want *Tenant, state *termsState, previous *v1alpha1.Tenant) error {
	var before v1alpha1.PodTerms
	if previous != nil && previous.Terms != nil {
		before = *previous.Terms
	}
	want.priorityClass = before.PriorityClassName
	want.volumes = effectiveSetting(want.share.Volumes, previous, before.Volumes, v1alpha1.TenantVolumesPortable, v1alpha1.TenantVolumesAny)
	want.ingressNames = effectiveSetting(want.share.IngressExternalNames, previous, before.IngressExternalNames,
		v1alpha1.ExternalNamesRefused, v1alpha1.ExternalNamesAllowed)
	var endpoints v1alpha1.IngressEndpoints
	if previous != nil {
		endpoints = previous.IngressEndpoints
	}
	want.ingressEndpoints = effectiveSetting(want.share.IngressEndpoints, previous, endpoints,
		v1alpha1.IngressEndpointsRestricted, v1alpha1.IngressEndpointsAny)
	want.enforced = t.shouldEnforce(want, state, previous)
	if requested := want.share.PriorityClassName; !state.resolved || state.requestedClass != requested {
		class, err := t.priorityClass(ctx, requested)
		if err != nil {
			return err
		}
		state.resolved, state.requestedClass, state.class = true, requested, class
	}
	want.priorityClass = state.class
	return nil
}

// effectiveSetting returns the share's value if it is set. Otherwise a new tenant gets the strict value, and an
// existing one keeps its last value. A tenant that predates the setting gets the permissive value.
func effectiveSetting[T ~string](share T, previous *v1alpha1.Tenant, last, strict, permissive T) T {
	switch {
	case share != "":
		return share
	case previous == nil:
		return strict
	}
	return cmp.Or(last, permissive)
}

// shouldEnforce reports whether pods that violate the terms are rejected. Older consumers do not know the terms, so a
// tenant that predates them is exempt until one of its pods has the terms label. From then on the tenant cannot turn
// enforcement off.
func (t *Tenants) shouldEnforce(want *Tenant, state *termsState, previous *v1alpha1.Tenant) bool {
	switch {
	case want.share.EnforceTerms != nil:
		return *want.share.EnforceTerms
	case previous == nil, previous.Terms != nil && previous.Terms.Enforced:
		return true
	case state.hasCompliantPod != nil:
		return *state.hasCompliantPod
	}
	namespaces := t.Caches.NamespacesOf(want.consumer)
	found := slices.ContainsFunc(t.Caches.Pods.List(), func(pod *corev1.Pod) bool {
		return namespaces[pod.Namespace] && pod.Labels[v1alpha1.LabelTerms] == v1alpha1.TermsKept
	})
	state.hasCompliantPod = &found
	return found
}

// priorityClass returns the PriorityClass for tenant pods: the requested one, or else the chart's. An older chart has
// none and does not permit the lookup; pods then get no class.
func (t *Tenants) priorityClass(ctx context.Context, requested string) (string, error) {
	name := requested
	name = cmp.Or(name, v1alpha1.TenantPriorityClass)
	class, err := t.Client.SchedulingV1().PriorityClasses().Get(ctx, name, metav1.GetOptions{})
	switch {
	case err == nil && class.Value >= 0:
		return "", fmt.Errorf("PriorityClass %s has the value %d: tenant pods need a value below 0, so that this cluster's own pods take precedence "+
			"(share.priorityClassName)", name, class.Value)
	case err == nil:
		return name, nil
	case requested == "" && (apierrors.IsNotFound(err) || apierrors.IsForbidden(err)):
		return "", nil
	case apierrors.IsNotFound(err):
		return "", fmt.Errorf("PriorityClass %s does not exist: create it, or name another one in share.priorityClassName", name)
	}
	return "", fmt.Errorf("get PriorityClass %s: %w", name, err)
}
