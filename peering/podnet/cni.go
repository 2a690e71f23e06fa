package podnet

import (
	"encoding/json"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// AnnotationOVN is set on Nodes by OVN-Kubernetes, OpenShift's CNI, for example {"default": ["10.128.0.0/23"]}.
const AnnotationOVN = "k8s.ovn.org/node-subnets"

const (
	// calicoV3Group is served either by CRDs, or by Calico's API server as a view of crd.projectcalico.org.
	calicoV3Group = "projectcalico.org"
	ipPools       = "ippools"
)

// cniKind is a resource in which a CNI records the pod CIDRs of nodes, or the pools that they come from.
type cniKind struct {
	source   Source
	resource schema.GroupVersionResource
	// read returns the node and CIDRs of one object. The node is empty if the object assigns none.
	read func(map[string]any) (node string, cidrs []netip.Prefix)
}

func cniKinds() []cniKind {
	v1 := schema.GroupVersion{Group: "crd.projectcalico.org", Version: "v1"}
	v3 := schema.GroupVersion{Group: calicoV3Group, Version: "v3"}
	return []cniKind{
		{Calico, v1.WithResource(ipPools), readIPPool},
		{Calico, v3.WithResource(ipPools), readIPPool},
		{Calico, v1.WithResource("blockaffinities"), readBlockAffinity},
		{Calico, v3.WithResource("blockaffinities"), readBlockAffinity},
		{Cilium, schema.GroupVersionResource{Group: "cilium.io", Version: "v2", Resource: "ciliumnodes"}, readCiliumNode},
	}
}

// record passes an object to finder, or its deletion if object is nil.
func (k cniKind) record(finder *Finder, name string, object map[string]any) {
	key := k.resource.Group + "/" + name
	node, cidrs := k.read(object)
	if k.resource.Resource == ipPools {
		finder.setIPPool(key, cidrs)
		return
	}
	finder.SetObject(k.source, key, node, cidrs)
}

// isAbsent reports whether an error means that the kind has nothing to read. An outage of Calico's API server hides no
// object.
func (k cniKind) isAbsent(err error) bool {
	viewIsDown := k.resource.Group == calicoV3Group && apierrors.IsServiceUnavailable(err)
	return viewIsDown || apierrors.IsNotFound(err) || apierrors.IsForbidden(err)
}

// readIPPool reads a Calico IPPool. A disabled one may still have pods.
func readIPPool(o map[string]any) (node string, cidrs []netip.Prefix) {
	cidr, _, _ := unstructured.NestedString(o, "spec", "cidr")
	return "", prefixes([]string{cidr})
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
