package movers

import (
	"math"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// bounds are the request and the limit of one resource, in millicores or bytes. Quotas do not reduce them below
// minRequest and minLimit, because a mover needs that much to work.
type bounds struct {
	name                 corev1.ResourceName
	request, limit       int64
	minRequest, minLimit int64
}

// resourcesFor returns requests and limits that the LimitRanges of a namespace admit, and with which both movers fit
// into its quotas if that is possible. The requests are small, because the sender must fit on the workload's node.
func resourcesFor(volumes []v1alpha1.TransferVolume, ranges []corev1.LimitRange, quotas []corev1.ResourceQuota,
) corev1.ResourceRequirements {
	const mi = 1 << 20
	memory := int64(1536 * mi) // for the most files that a mover accepts
	for i := range volumes {
		memory += volumes[i].Capacity.Value() / 1024 / mi * mi // for the hashes of blocks
	}

	out := corev1.ResourceRequirements{Requests: corev1.ResourceList{}, Limits: corev1.ResourceList{}}
	for _, b := range []bounds{
		{name: corev1.ResourceCPU, request: 100, limit: 2000, minRequest: 10, minLimit: 100},
		{name: corev1.ResourceMemory, request: 128 * mi, limit: memory, minRequest: 32 * mi, minLimit: 256 * mi},
	} {
		b.fitQuotas(quotas)
		b.fitLimitRanges(ranges)
		out.Requests[b.name] = b.quantity(b.request)
		out.Limits[b.name] = b.quantity(b.limit)
	}

	return out
}

// fitQuotas reduces the request and the limit to half of what is left. It ignores quotas with scopes, which may not
// apply.
func (b *bounds) fitQuotas(quotas []corev1.ResourceQuota) {
	for i := range quotas {
		quota := &quotas[i]
		if len(quota.Spec.Scopes) > 0 || quota.Spec.ScopeSelector != nil {
			continue
		}

		share := func(name corev1.ResourceName) int64 {
			hard, ok := quota.Status.Hard[name]
			if !ok {
				return math.MaxInt64
			}
			return (b.value(hard) - b.value(quota.Status.Used[name])) / 2
		}

		b.request = max(b.minRequest, min(b.request, share(b.name), share("requests."+b.name)))
		b.limit = max(b.minLimit, min(b.limit, share("limits."+b.name)))
	}
}

// fitLimitRanges applies the constraints for containers and for pods alike, because a mover has one container.
func (b *bounds) fitLimitRanges(ranges []corev1.LimitRange) {
	least := int64(0)
	most := int64(math.MaxInt64)
	ratio := math.Inf(1)
	for i := range ranges {
		for _, item := range ranges[i].Spec.Limits {
			if q, ok := item.Min[b.name]; ok {
				least = max(least, b.value(q))
			}
			if q, ok := item.Max[b.name]; ok {
				most = min(most, b.value(q))
			}
			if q, ok := item.MaxLimitRequestRatio[b.name]; ok {
				ratio = min(ratio, max(1, float64(q.MilliValue())/1000))
			}
		}
	}

	b.request = min(max(b.request, least), most)
	b.limit = min(max(b.limit, b.request), most)
	if float64(b.limit) > float64(b.request)*ratio {
		// Lowering the limit comes first, because a larger request may not fit on the node or into a quota.
		b.limit = min(b.limit, max(b.minLimit, int64(float64(b.request)*ratio)))
		b.request = max(b.request, int64(math.Ceil(float64(b.limit)/ratio)))
	}
}

func (b *bounds) value(q resource.Quantity) int64 {
	if b.name == corev1.ResourceCPU {
		return q.MilliValue()
	}
	return q.Value()
}

func (b *bounds) quantity(value int64) resource.Quantity {
	if b.name == corev1.ResourceCPU {
		return *resource.NewMilliQuantity(value, resource.DecimalSI)
	}
	return *resource.NewQuantity(value, resource.BinarySI)
}
