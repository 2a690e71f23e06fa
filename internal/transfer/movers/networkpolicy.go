package movers

import (
	"net/netip"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Any pod of the namespace can take the labels that these policies select, so they allow only traffic between the
// controller and the movers.

// homePolicy lets the controller reach the mover at home, and that mover reach the one in the peer, whose address may
// be unknown. It names the address, because Cilium does not match the labels of pods in a peer.
func homePolicy(cfg Config, home end, remote netip.Addr) *networkingv1.NetworkPolicy {
	control := networkingv1.NetworkPolicyIngressRule{Ports: tcpPort(mover.ControlPort)}
	if !cfg.HostNetwork { // no selector matches a pod on the host network
		control.From = []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{
			MatchLabels: map[string]string{corev1.LabelMetadataName: v1alpha1.SystemNamespace},
		}}}
	}

	policy := &networkingv1.NetworkPolicy{ObjectMeta: home.meta(), Spec: networkingv1.NetworkPolicySpec{
		PodSelector: selectorOf(home),
		PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress},
		Ingress:     []networkingv1.NetworkPolicyIngressRule{control},
	}}

	if remote.IsValid() {
		block := &networkingv1.IPBlock{CIDR: netip.PrefixFrom(remote, remote.BitLen()).String()}
		policy.Spec.Egress = []networkingv1.NetworkPolicyEgressRule{{
			Ports: tcpPort(mover.DataPort), To: []networkingv1.NetworkPolicyPeer{{IPBlock: block}},
		}}
	}
	return policy
}

// remotePolicy lets the mover at home reach the one in the peer. Its twin lists the address of the mover at home.
func remotePolicy(remote end) *networkingv1.NetworkPolicy {
	return &networkingv1.NetworkPolicy{ObjectMeta: remote.meta(), Spec: networkingv1.NetworkPolicySpec{
		PodSelector: selectorOf(remote),
		PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
		Ingress: []networkingv1.NetworkPolicyIngressRule{{
			Ports: tcpPort(mover.DataPort), From: []networkingv1.NetworkPolicyPeer{{PodSelector: new(selectorOf(remote.other()))}},
		}},
	}}
}

// isIsolated reports whether one of the policies restricts ingress to a mover. Only then does the mover in the peer get
// a policy. Otherwise the provider admits all of home's addresses, which also works on networks that masquerade pods.
func isIsolated(e end, policies []networkingv1.NetworkPolicy) bool {
	return slices.ContainsFunc(policies, func(p networkingv1.NetworkPolicy) bool {
		selector, err := metav1.LabelSelectorAsSelector(&p.Spec.PodSelector)
		return err == nil && translate.IsolatesIngress(&p) && selector.Matches(labels.Set(podLabels(e)))
	})
}

// selectorOf selects a mover by the name of its Job, because twins do not get Spillway's labels.
func selectorOf(e end) metav1.LabelSelector {
	return metav1.LabelSelector{MatchLabels: map[string]string{batchv1.JobNameLabel: e.name()}}
}

func tcpPort(port int32) []networkingv1.NetworkPolicyPort {
	return []networkingv1.NetworkPolicyPort{{Protocol: new(corev1.ProtocolTCP), Port: new(intstr.FromInt32(port))}}
}
