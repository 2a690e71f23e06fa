package tenant

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// requestsStorage is the ResourceQuota key for the storage that PVCs request.
const requestsStorage = corev1.DefaultResourceRequestsPrefix + corev1.ResourceStorage

// objectCountLimits returns the object count limits of a tenant namespace. They are far above normal use, and keep a
// tenant from filling the provider's etcd.
func objectCountLimits() corev1.ResourceList {
	out := corev1.ResourceList{}
	for name, limit := range map[corev1.ResourceName]int64{
		"configmaps": 5_000, "services": 5_000, "persistentvolumeclaims": 5_000,
		"ingresses.networking.k8s.io": 5_000, "networkpolicies.networking.k8s.io": 5_000, "poddisruptionbudgets.policy": 5_000,
		"endpointslices.discovery.k8s.io": 20_000, // a Service has several
		"pods":                            50_000, // includes terminal pods, which the share does not count
		"secrets":                         55_000, // one per pod for its tokens
	} {
		out["count/"+name] = *resource.NewQuantity(limit, resource.DecimalSI)
	}

	return out
}

// usedStorage returns the storage that a quota counts as used, in milli-bytes, or 0 if it counts none.
func usedStorage(quota *corev1.ResourceQuota) int64 {
	if quota == nil {
		return 0
	}
	return milliBytes(quota.Status.Used[requestsStorage])
}

// milliBytes converts q to milli-bytes. It caps the value at 4 PiB to avoid an overflow.
func milliBytes(q resource.Quantity) int64 { return 1000 * min(q.Value(), 1<<52) }

// storageLeft returns a function that gives the storage limit of a tenant namespace: the share minus what the tenant's
// other namespaces use. bounded is false if the share does not limit storage.
func (c *Caches) storageLeft(t Tenant) func(namespace string) (left int64, bounded bool) {
	share, bounded := t.share.Resources[corev1.ResourceStorage]
	if !bounded {
		return func(string) (int64, bool) { return 0, false }
	}

	free := milliBytes(share)
	used := map[string]int64{}
	for namespace := range c.NamespacesOf(t.consumer) {
		if quota, ok := c.quotas.Get(namespace, objectName); ok {
			used[namespace] = usedStorage(quota)
			free -= used[namespace]
		}
	}
	return func(namespace string) (int64, bool) { return max(0, free+used[namespace]), true }
}
