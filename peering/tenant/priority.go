package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// scaleUpPriority is the lowest priority for which the cluster autoscaler adds nodes, by default.
const scaleUpPriority = -10

// priorityClasses are the PriorityClasses of a tenant's pods. An empty name means none.
type priorityClasses struct {
	standard string
	scaleUp  string // for pools that grow
	warning  string // why there is no scaleUp although a pool grows
	priority v1alpha1.TenantPriority
}

// priorityClassOf returns the PriorityClass of the pods in a pool.
func (t Tenant) priorityClassOf(p pool) string {
	if p.Grows != nil {
		return cmp.Or(t.scaleUpClass, t.priorityClass)
	}
	return t.priorityClass
}

// lookUpClasses returns the PriorityClasses for a share.
func (t *Tenants) lookUpClasses(ctx context.Context, share *v1alpha1.Share) (priorityClasses, error) {
	requested, err := t.priorityClass(ctx, share.PriorityClassName)
	switch {
	case err != nil:
		return priorityClasses{}, err
	case requested.Name != "" && requested.Value == 0:
		return priorityClasses{standard: requested.Name, priority: v1alpha1.TenantPriorityEqual}, nil
	case len(share.Pools) > 0 && share.PriorityClassName != "" && requested.Value >= scaleUpPriority:
		standard, err := t.priorityClass(ctx, "") // pools that do not grow must not buy nodes
		return priorityClasses{
			standard: cmp.Or(standard.Name, requested.Name), scaleUp: requested.Name, priority: t.priorityOf(ctx, &standard),
		}, err
	}

	classes := priorityClasses{standard: requested.Name, priority: t.priorityOf(ctx, &requested)}
	if !slices.ContainsFunc(share.Pools, func(p v1alpha1.SharedPool) bool { return p.Grows != nil }) {
		return classes, nil
	}

	class, err := t.Client.SchedulingV1().PriorityClasses().Get(ctx, v1alpha1.ScaleUpPriorityClass, metav1.GetOptions{})
	switch {
	case err == nil && class.Value >= scaleUpPriority && class.Value < 0:
		classes.scaleUp = class.Name
	case err == nil || apierrors.IsNotFound(err) || apierrors.IsForbidden(err):
		classes.warning = fmt.Sprintf("pools that grow need a PriorityClass from %[2]d to -1, for which the cluster autoscaler adds "+
			"nodes: create %[1]s with value %[2]d and preemptionPolicy Never, or name one in share.priorityClassName",
			v1alpha1.ScaleUpPriorityClass, scaleUpPriority)
	default:
		return classes, fmt.Errorf("get PriorityClass %s: %w", v1alpha1.ScaleUpPriorityClass, err)
	}

	return classes, nil
}

// priorityOf reports whether a cluster autoscaler runs here that disregards the pods of a class. It only feeds a warning,
// so a failed lookup counts as no autoscaler.
func (t *Tenants) priorityOf(ctx context.Context, class *schedulingv1.PriorityClass) v1alpha1.TenantPriority {
	if class.Value >= scaleUpPriority {
		return ""
	}
	if _, err := t.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, autoscaler.StatusConfigMap, metav1.GetOptions{}); err != nil {
		return ""
	}
	return v1alpha1.TenantPriorityExpendable
}

// priorityClass returns the requested PriorityClass, or else the chart's. An older chart has none and does not permit the
// lookup; the result is then the zero value.
func (t *Tenants) priorityClass(ctx context.Context, requested string) (none schedulingv1.PriorityClass, _ error) {
	name := cmp.Or(requested, v1alpha1.TenantPriorityClass)
	class, err := t.Client.SchedulingV1().PriorityClasses().Get(ctx, name, metav1.GetOptions{})
	switch {
	case err == nil && (class.Value > 0 || (class.Value == 0 && ptr.Deref(class.PreemptionPolicy, "") != corev1.PreemptNever)):
		return none, fmt.Errorf("PriorityClass %s has the value %d: tenant pods need a value below 0, or 0 with preemptionPolicy Never, "+
			"so that they never displace this cluster's own pods (share.priorityClassName)", name, class.Value)
	case err == nil:
		return *class, nil
	case requested == "" && (apierrors.IsNotFound(err) || apierrors.IsForbidden(err)):
		return none, nil
	case apierrors.IsNotFound(err):
		return none, fmt.Errorf("PriorityClass %s does not exist: create it, or name another one in share.priorityClassName", name)
	}

	return none, fmt.Errorf("get PriorityClass %s: %w", name, err)
}

// publishedClasses returns the PriorityClasses in the status of pools. Without a pool that does not grow, the standard
// one is the default.
func publishedClasses(pools []v1alpha1.PoolStatus) (standard, scaleUp string) {
	standard = v1alpha1.TenantPriorityClass
	for _, p := range pools {
		if p.Capacity.Grows != nil {
			scaleUp = p.PriorityClassName
		} else {
			standard = p.PriorityClassName
		}
	}
	return standard, scaleUp
}
