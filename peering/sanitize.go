package peering

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxUnknownNamespaces limits the tenant namespaces that a provider may report for namespaces that do not exist here.
// Some are legitimate, because a deleted namespace may still have twins.
const maxUnknownNamespaces = 64

// sanitizeRemoteStatus drops the labels, node features, resources, pools and namespaces that a provider may not
// advertise, and keeps the rest. The provider's network is validated separately by network.Check. exists reports whether
// a local namespace exists. The result shares memory with remote.
func sanitizeRemoteStatus(remote *v1alpha1.PeeringStatus, exists func(namespace string) bool) *v1alpha1.PeeringStatus {
	out := *remote
	out.NodeLabels = sanitizeNodeLabels(remote.NodeLabels)
	out.Offer = sanitizeResources(remote.Offer, maxResources)
	out.Pools = sanitizePools(remote.Pools)
	if remote.Capacity != nil {
		out.Capacity = new(sanitizeCapacity(*remote.Capacity))
	}

	out.NodeFeatures = nil
	for _, feature := range supportedFeatures() {
		if slices.Contains(remote.NodeFeatures, feature) {
			out.NodeFeatures = append(out.NodeFeatures, feature)
		}
	}

	if remote.Tenant == nil {
		return &out
	}

	sanitized := *remote.Tenant
	out.Tenant = &sanitized
	sanitized.Namespaces = nil
	if len(validation.IsDNS1123Subdomain(sanitized.IngressClassName)) > 0 {
		sanitized.IngressClassName = ""
	}

	sanitized.Terms = sanitizeTerms(sanitized.Terms, out.Pools)
	unknown := 0
	localNames := map[string]bool{}
	remoteNames := map[string]bool{}
	for _, ns := range remote.Tenant.Namespaces {
		if localNames[ns.Name] || remoteNames[ns.RemoteName] || !isValidNamespaceName(ns.Name) || !isValidNamespaceName(ns.RemoteName) {
			continue
		}

		if !exists(ns.Name) {
			unknown++
			if unknown > maxUnknownNamespaces {
				continue
			}
		}

		localNames[ns.Name] = true
		remoteNames[ns.RemoteName] = true
		sanitized.Namespaces = append(sanitized.Namespaces, ns)
	}

	return &out
}

// sanitizeTerms drops unknown pools and priorities from terms, which may be nil.
func sanitizeTerms(terms *v1alpha1.PodTerms, pools []v1alpha1.PoolStatus) *v1alpha1.PodTerms {
	if terms == nil {
		return nil
	}

	out := *terms
	out.BudgetPools = nil
	for _, pool := range pools {
		if slices.Contains(terms.BudgetPools, pool.Name) {
			out.BudgetPools = append(out.BudgetPools, pool.Name)
		}
	}

	if out.Priority != v1alpha1.TenantPriorityEqual && out.Priority != v1alpha1.TenantPriorityExpendable {
		out.Priority = ""
	}
	return &out
}

// sanitizeNodeLabels keeps only the published labels, so that a provider cannot attract pods.
func sanitizeNodeLabels(labels map[string]string) map[string]string {
	out := map[string]string{}
	for _, key := range tenant.PublishedNodeLabels() {
		if value := labels[key]; value != "" && isValidLabel(key, value) {
			out[key] = value
		}
	}
	return out
}

func isValidNamespaceName(name string) bool { return len(validation.IsDNS1123Label(name)) == 0 }

// supportedFeatures returns the sorted node features (KEP-5328) that work through a virtual node. The others depend on
// Spillway's kubelet API (ExtendWebSocketsToKubelet) or on state that is not synced with a pod: DRA and resized
// volumes.
func supportedFeatures() []string {
	return []string{
		"InPlacePodLevelResourcesVerticalScaling",
		"InPlacePodVerticalScalingInitContainers",
		"RestartAllContainersOnContainerExits",
		"UserNamespacesHostNetworkSupport",
		"VolumeBindMountOptions",
	}
}
