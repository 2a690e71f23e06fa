package tenant

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podAdmissionParams are the terms that a tenant namespace passes, in labels and annotations, to the admission policy
// for pods, which cannot read the Peering. With the zero value, the policy skips the namespace.
type podAdmissionParams struct {
	enforced                    bool
	class, nodes, taints, grace string // in annotation format; empty omits the annotation
	volumes, pools, audiences   string
}

// podTerms returns the terms that the consumer must apply to its twins. The PriorityClass and node selector are those of
// the first pool. Its taints are not listed, because the pods of other pools may not tolerate them.
func (t Tenant) podTerms() *v1alpha1.PodTerms {
	first := poolsOf(&t.share)[0]
	return &v1alpha1.PodTerms{
		PriorityClassName: t.priorityClassOf(first), NodeSelector: first.nodeSelector(&t.share),
		MaxGracePeriodSeconds: t.share.MaxGracePeriodSeconds, TolerableTaints: t.share.TolerableTaints, Enforced: t.enforced,
		PodSecurity: cmp.Or(t.share.PodSecurity, v1alpha1.PodSecurityBaseline), HomeReadiness: true, Volumes: t.volumes,
		IngressExternalNames: t.ingressNames, DisruptionProtection: t.protection, BudgetPools: t.budgetPools(), Priority: t.priority,
	}
}

// podAdmissionParams returns the terms for the admission policy.
func (t Tenant) podAdmissionParams() podAdmissionParams {
	if !t.enforced {
		return podAdmissionParams{}
	}

	params := podAdmissionParams{
		enforced: true, class: t.priorityClass, nodes: formatSelector(t.share.NodeSelector),
		taints: joinSorted(t.share.TolerableTaints), pools: t.poolsAnnotation(), audiences: t.audiences,
	}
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
		v1alpha1.AnnotationVolumes: params.volumes, v1alpha1.AnnotationPools: params.pools,
		v1alpha1.AnnotationAudiences: params.audiences,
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
	// millicores, Mi
	const (
		maxCPU    = 100
		maxMemory = 128
		mebi      = 1 << 20
	)

	if len(t.share.Resources) == 0 {
		return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("0"), corev1.ResourceMemory: resource.MustParse("0")}
	}

	cpu := int64(maxCPU)
	memory := int64(maxMemory)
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
	classes         *priorityClasses // nil until they have been looked up
	retryAt         time.Time        // when a missing class is looked up again
	hasCompliantPod *bool            // whether a pod with the terms label was found; nil if not checked yet
}

// updateTerms is resolveTerms for a tenant that may have pools.
func (t *Tenants) updateTerms(ctx context.Context, want *Tenant, state *State, status *v1alpha1.PeeringStatus, now time.Time) error {
	want.audiences = t.audiences

	terms := &state.terms
	if !terms.retryAt.IsZero() && !now.Before(terms.retryAt) {
		terms.classes = nil
		terms.retryAt = time.Time{}
	}

	if err := t.resolveTerms(ctx, want, terms, status.Tenant); err != nil {
		if len(status.Pools) > 0 { // status.tenant has only the class of the first pool
			want.priorityClass, want.scaleUpClass = publishedClasses(status.Pools)
		}
		return err
	}

	if terms.classes.warning != "" {
		terms.retryAt = cmp.Or(terms.retryAt, now.Add(recheckInterval))
		state.requeueAfter = Soonest(state.requeueAfter, terms.retryAt.Sub(now))
	}
	return nil
}

// resolveTerms fills in the terms of want. previous is the tenant's last status, or nil for a new tenant. If the
// PriorityClass is unusable, the previous one is kept.
func (t *Tenants) resolveTerms(ctx context.Context, want *Tenant, state *termsState, previous *v1alpha1.Tenant) error {
	var before v1alpha1.PodTerms
	if previous != nil && previous.Terms != nil {
		before = *previous.Terms
	}

	want.priorityClass = before.PriorityClassName
	want.priority = before.Priority
	want.protection = effectiveSetting(want.share.DisruptionProtection, previous, before.DisruptionProtection,
		v1alpha1.DisruptionProtectionGrowingPools, v1alpha1.DisruptionProtectionJobsOnly)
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
	if state.classes == nil {
		classes, err := t.lookUpClasses(ctx, &want.share)
		if err != nil {
			return err
		}
		state.classes = &classes
	}

	want.priorityClass = state.classes.standard
	want.scaleUpClass = state.classes.scaleUp
	want.priority = state.classes.priority
	return nil
}

// effectiveSetting returns the share's value if it is set. Otherwise a new tenant gets the current default, and an
// existing one keeps its last value. A tenant that predates the setting gets the legacy value.
func effectiveSetting[T ~string](share T, previous *v1alpha1.Tenant, last, current, legacy T) T {
	switch {
	case share != "":
		return share
	case previous == nil:
		return current
	}
	return cmp.Or(last, legacy)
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
