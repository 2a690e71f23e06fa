package translate

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// multusNetworks lists the further networks of a pod.
const multusNetworks = "k8s.v1.cni.cncf.io/networks"

// isCNIAnnotation reports whether an annotation is a setting or a result of a network plugin. These name the IP pools,
// addresses and networks of one cluster, so they are neither copied to a pod's twin nor removed from it. The admission
// policy spillway-tenant-cni has the same list.
func isCNIAnnotation(key string) bool {
	domain, _, qualified := strings.Cut(key, "/")
	switch {
	case strings.HasPrefix(key, "io.cilium."), strings.HasPrefix(key, "io.cilium/"):
		return true
	case !qualified, domain == "ingress.cilium.io": // an Ingress is for the peer's ingress controller
		return false
	}

	for _, plugin := range [...]string{
		"projectcalico.org", "cilium.io", "antrea.io", "ovn.org", "ovn.kubernetes.io", "cni.cncf.io", "multus-cni.io",
		"spidernet.io", "vpc.amazonaws.com",
	} {
		if rest, found := strings.CutSuffix(domain, plugin); found && (rest == "" || strings.HasSuffix(rest, ".")) {
			return true
		}
	}
	return false
}

// CNIAnnotations returns the sorted keys of the annotations that stay at home because they belong to a network plugin.
func CNIAnnotations(annotations map[string]string) (keys []string) {
	for key := range annotations {
		if isCNIAnnotation(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// keepIstioNetwork gives a new twin the entry with which Multus calls Istio's CNI plugin. It adds no interface, and a
// meshed pod does not start without it.
func keepIstioNetwork(twin, local *corev1.Pod) {
	for entry := range strings.SplitSeq(local.Annotations[multusNetworks], ",") {
		if name := strings.TrimSpace(entry); name == "istio-cni" || name == "default/istio-cni" {
			twin.Annotations[multusNetworks] = name
		}
	}
}
