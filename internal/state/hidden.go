package state

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Hidden is the set of Services that pods in peers cannot resolve.
type Hidden struct {
	services map[[2]string]bool // keyed by name and namespace
	reasons  map[string]string  // keyed by namespace; has only namespaces whose Services are hidden
}

// Has reports whether a Service exists and is hidden.
func (h *Hidden) Has(service, namespace string) bool {
	return h.services[[2]string{service, namespace}]
}

// Reason returns why the Services of a namespace are hidden. It is empty if labelling the namespace would expose them.
func (h *Hidden) Reason(namespace string) string { return h.reasons[namespace] }

// Target is a peer that runs pods of this cluster, or is about to.
type Target struct {
	Peering *v1alpha1.Peering
	Nodes   []policy.VirtualNode // its virtual nodes; empty if they are not known
}

// TargetsOf returns the providers of this cluster that have a virtual node for which filter returns true.
func TargetsOf(all []*v1alpha1.Peering, nodes []*corev1.Node, filter func(policy.VirtualNode) bool) []Target {
	var out []Target
	for _, p := range all {
		t := Target{Peering: p}
		for _, n := range nodes {
			if n.Labels[v1alpha1.LabelPeer] == p.Name {
				t.Nodes = append(t.Nodes, policy.VirtualNode{Peer: p.Name, Labels: n.Labels})
			}
		}
		if p.Spec.Borrow != nil && slices.ContainsFunc(t.virtualNodes(), filter) {
			out = append(out, t)
		}
	}

	return out
}

func (t Target) virtualNodes() []policy.VirtualNode {
	if len(t.Nodes) == 0 {
		return []policy.VirtualNode{{Peer: t.Peering.Name}}
	}
	return t.Nodes
}

// hides reports whether the Services of ns are hidden from t, and returns the grant that explains it. All pools of a
// peer share the copies, so one virtual node that gets them is enough.
func (t Target) hides(set policy.Set, ns *corev1.Namespace) (g residency.Grant, hidden bool) {
	for _, node := range t.virtualNodes() {
		g = set.Grant(ns, t.Peering, node, len(t.Nodes) > 0).WithActive(true)
		if residency.Decide(g, residency.Object{Kind: residency.Service}) != residency.Remove {
			return g, false
		}
	}
	return g, true
}

// HiddenServices returns the Services that are hidden from at least one of targets or, without targets, from every
// peer. It returns nil if the user lacks the permissions to determine them.
func HiddenServices(l *Live, targets []Target) *Hidden {
	namespaces, known := l.Namespaces()
	if !known {
		return nil
	}

	services, servicesKnown := l.Services(metav1.NamespaceAll)
	// One list of all namespaces also serves the loop below.
	if _, policiesKnown := grantSet(l, metav1.NamespaceAll); !servicesKnown || !policiesKnown {
		return nil
	}

	h := &Hidden{services: map[[2]string]bool{}, reasons: map[string]string{}}
	for _, ns := range namespaces {
		set, _ := grantSet(l, ns.Name)
		if reason, hidden := hiddenReason(set, ns, targets); hidden {
			h.reasons[ns.Name] = reason
		}
	}

	for _, svc := range services {
		if _, hidden := h.reasons[svc.Namespace]; hidden && !isAPIServerService(svc) {
			h.services[[2]string{svc.Name, svc.Namespace}] = true
		}
	}
	return h
}

// hiddenReason reports whether the Services of ns are hidden from one of targets, and why. The reason is empty if
// labelling ns would expose them.
func hiddenReason(set policy.Set, ns *corev1.Namespace, targets []Target) (reason string, hidden bool) {
	for _, t := range targets {
		switch g, hidden := t.hides(set, ns); {
		case !hidden:
		case g.Rule.Verdict == residency.Excluded:
			return g.Rule.Message, true
		case !set.SharesServices(ns): // hidden from every peer
		case g.None[string(residency.Service)]:
			return fmt.Sprintf("the OffloadPolicies of namespace %s set reflect.services to None", ns.Name), true
		default:
			return fmt.Sprintf("namespace %s shares its Services with other peers only: add %s to an OffloadPolicy there, or set spec.borrow.openServices of "+
				"Peering %[2]s to All", ns.Name, t.Peering.Name), true
		}
	}

	return "", !set.SharesServices(ns)
}

// isAPIServerService reports whether svc is default/kubernetes. Offloaded pods always resolve it, to the API server at
// home.
func isAPIServerService(svc *corev1.Service) bool {
	return svc.Namespace == metav1.NamespaceDefault && svc.Name == "kubernetes"
}
