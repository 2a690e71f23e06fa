package podnet

import (
	"encoding/json"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// AnnotationOVN is set on Nodes by OVN-Kubernetes, OpenShift's CNI, for example {"default": ["10.128.0.0/23"]}.
const AnnotationOVN = "k8s.ovn.org/node-subnets"

// cniKind is a resource in which a CNI records the pod CIDRs of nodes.
type cniKind struct {
	source   Source
	resource schema.GroupVersionResource
	// read returns the node and CIDRs of one object. The node is empty if the object assigns none.
	read func(map[string]any) (node string, cidrs []netip.Prefix)
}

func cniKinds() []cniKind {
	return []cniKind{
		{Calico, schema.GroupVersionResource{Group: "crd.projectcalico.org", Version: "v1", Resource: "blockaffinities"},
			readBlockAffinity},
		{Cilium, schema.GroupVersionResource{Group: "cilium.io", Version: "v2", Resource: "ciliumnodes"}, readCiliumNode},
	}
}

// readBlockAffinity reads a Calico IPAM block. A block that is pending deletion may still have pods.
func readBlockAffinity(o map[string]any) (node string, cidrs []netip.Prefix) {
	cidr, _, _ := unstructured.NestedString(o, "spec", "cidr")
	node, _, _ = unstructured.NestedString(o, "spec", "node")
	if state, _, _ := unstructured.NestedString(o, "spec", "state"); state != "confirmed" && state != "pendingDeletion" {
		return "", nil
	}
	return node, prefixes([]string{cidr})
}

// readCiliumNode reads the CIDRs that Cilium's operator has assigned to a node. The IPAM modes "cluster-pool" and
// "kubernetes" use one list, and "multi-pool" uses one per pool.
func readCiliumNode(o map[string]any) (node string, cidrs []netip.Prefix) {
	node, _, _ = unstructured.NestedString(o, "metadata", "name")
	texts, _, _ := unstructured.NestedStringSlice(o, "spec", "ipam", "podCIDRs")
	pools, _, _ := unstructured.NestedSlice(o, "spec", "ipam", "pools", "allocated")
	for _, pool := range pools {
		if pool, ok := pool.(map[string]any); ok {
			more, _, _ := unstructured.NestedStringSlice(pool, "cidrs")
			texts = append(texts, more...)
		}
	}
	return node, prefixes(texts)
}

// declaredByNode returns the CIDRs that the Node object itself declares.
func declaredByNode(node *corev1.Node) map[Source][]netip.Prefix {
	out := map[Source][]netip.Prefix{PodCIDRs: prefixes(node.Spec.PodCIDRs)}
	if text := node.Annotations[AnnotationOVN]; text != "" {
		out[OVN] = prefixes(ovnSubnets(text))
	}
	return out
}

// ovnSubnets parses the default network of the annotation. Older OVN versions write a string instead of a list.
func ovnSubnets(text string) []string {
	var networks map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &networks) != nil {
		return nil
	}

	var list []string
	if json.Unmarshal(networks["default"], &list) == nil {
		return list
	}

	var one string
	if json.Unmarshal(networks["default"], &one) == nil {
		return []string{one}
	}
	return nil
}

// prefixes parses CIDRs and skips invalid ones.
func prefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}
