// Package peeringtest provides fixtures for the tests of package peering and its subpackages: nodes, CIDRs and a valid
// peer network.
//
//	p := peeringtest.PeeringWith(nil, nil, nil)
package peeringtest

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// List returns a ResourceList with the given CPU and memory.
func List(cpu, memory string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory)}
}

// Node returns a Ready node with 10 CPUs and 10Gi of memory.
func Node(name string, change ...func(*corev1.Node)) *corev1.Node {
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{
			corev1.LabelArchStable: "amd64", corev1.LabelOSStable: "linux", corev1.LabelTopologyZone: "a",
		}},
		Status: corev1.NodeStatus{
			Allocatable: List("10", "10Gi"),
			Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		},
	}

	for _, c := range change {
		c(n)
	}
	return n
}

// NotReady sets a node's Ready condition to Unknown.
func NotReady(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionUnknown }

// Ranges parses CIDRs and panics on an invalid one.
func Ranges(texts ...string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

// NetNode returns a Ready node with the given internal IPs and pod CIDRs.
func NetNode(name string, internal []string, podCIDRs ...string) *corev1.Node {
	n := Node(name)
	n.Spec.PodCIDRs = podCIDRs
	for _, a := range internal {
		n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a})
	}
	return n
}

// Gateway labels n as a gateway and adds the external IPs.
func Gateway(n *corev1.Node, external ...string) *corev1.Node {
	n.Labels[v1alpha1.LabelGateway] = ""
	for _, a := range external {
		n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: a})
	}
	return n
}

// RemoteNetwork returns a valid network announcement of a peer.
func RemoteNetwork(change ...func(*v1alpha1.ClusterNetwork)) *v1alpha1.ClusterNetwork {
	n := &v1alpha1.ClusterNetwork{
		Gateways: []v1alpha1.GatewaySlot{{PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)),
			Endpoints: []string{"203.0.113.7:51820"}}},
		Ranges: []v1alpha1.NetworkRange{
			{CIDR: "10.244.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "192.168.5.0/24", Kind: v1alpha1.RangeNodes},
			{CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI},
		},
		Aliases:    []v1alpha1.Alias{{Range: "10.244.0.0/16", As: "100.64.0.0/16"}},
		SeenRanges: []string{"10.244.0.0/16", "192.168.1.0/24"}, SampleNodes: []string{"192.168.5.1"},
	}

	for _, c := range change {
		c(n)
	}
	return n
}

// PeeringWith returns a Peering with a tunnel to RemoteNetwork and the given aliases. Its managed fields mark the CIDRs
// in manual as set by a user, and those in edited as allocated by the controller and then changed by a user.
func PeeringWith(aliases []v1alpha1.Alias, manual, edited []string) *v1alpha1.Peering {
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud", UID: types.UID("uid"), ResourceVersion: "7"}}
	p.Spec.ClusterID = "id-cloud"
	p.Spec.Tunnel = &v1alpha1.Tunnel{Remote: RemoteNetwork(), Aliases: aliases}
	record := func(manager string, op metav1.ManagedFieldsOperationType, keys map[string]string) {
		entries := map[string]any{}
		for r, fields := range keys {
			entries[fmt.Sprintf(`k:{"range":%q}`, r)] = json.RawMessage(fields)
		}

		raw, err := json.Marshal(map[string]any{"f:spec": map[string]any{"f:tunnel": map[string]any{"f:aliases": entries}}})
		if err != nil {
			panic(err)
		}

		p.ManagedFields = append(p.ManagedFields,
			metav1.ManagedFieldsEntry{Manager: manager, Operation: op, FieldsV1: metav1.NewFieldsV1(string(raw))})
	}

	controllerFields := map[string]string{}
	userFields := map[string]string{}
	for _, a := range aliases {
		controllerFields[a.Range] = `{".":{},"f:as":{},"f:range":{}}`
	}

	for _, r := range manual {
		delete(controllerFields, r)
		userFields[r] = `{".":{},"f:as":{},"f:range":{}}`
	}

	for _, r := range edited {
		controllerFields[r] = `{".":{},"f:range":{}}`
		userFields[r] = `{"f:as":{}}`
	}

	record(v1alpha1.FieldManagerAddress, metav1.ManagedFieldsOperationApply, controllerFields)
	record("kubectl-edit", metav1.ManagedFieldsOperationUpdate, userFields)
	return p
}

// NamespaceRequests returns requests for namespaces without a preferred remote name.
func NamespaceRequests(names ...string) map[string]string {
	out := map[string]string{}
	for _, name := range names {
		out[name] = ""
	}
	return out
}
