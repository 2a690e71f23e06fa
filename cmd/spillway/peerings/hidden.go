package peerings

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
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
func TargetsOf(all []v1alpha1.Peering, nodes []corev1.Node, filter func(policy.VirtualNode) bool) []Target {
	var out []Target
	for i := range all {
		t := Target{Peering: &all[i]}
		for j := range nodes {
			if nodes[j].Labels[v1alpha1.LabelPeer] == all[i].Name {
				t.Nodes = append(t.Nodes, policy.VirtualNode{Peer: all[i].Name, Labels: nodes[j].Labels})
			}
		}
		if all[i].Spec.Borrow != nil && slices.ContainsFunc(t.virtualNodes(), filter) {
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
func HiddenServices(ctx context.Context, c *cluster.Cluster, targets []Target) (*Hidden, error) {
	listOptions := metav1.ListOptions{}
	namespaces, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().List(ctx, listOptions))
	if namespaces == nil || err != nil {
		return nil, err
	}
	services, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, listOptions))
	if services == nil || err != nil {
		return nil, err
	}
	// NotFound means that the CRD is not installed, which is treated as an empty list.
	policies, err := cluster.IgnoreForbidden(c.Policies(metav1.NamespaceAll).List(ctx, listOptions))
	if policies == nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	migrations, err := cluster.IgnoreForbidden(c.Migrations(metav1.NamespaceAll).List(ctx, listOptions))
	if migrations == nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	policiesByNamespace, migrationsByNamespace := map[string][]*v1alpha1.OffloadPolicy{}, map[string][]*v1alpha1.Migration{}
	for i := 0; policies != nil && i < len(policies.Items); i++ {
		p := &policies.Items[i]
		policiesByNamespace[p.Namespace] = append(policiesByNamespace[p.Namespace], p)
	}
	for i := 0; migrations != nil && i < len(migrations.Items); i++ {
		m := &migrations.Items[i]
		migrationsByNamespace[m.Namespace] = append(migrationsByNamespace[m.Namespace], m)
	}
	transferred, err := readTransfers(ctx, c)
	if err != nil {
		return nil, err
	}
	h := &Hidden{services: map[[2]string]bool{}, reasons: map[string]string{}}
	for i := range namespaces.Items {
		ns := &namespaces.Items[i]
		set := transferred.addTo(policy.NewSet(policiesByNamespace[ns.Name], migrationsByNamespace[ns.Name]), ns.Name)
		if reason, hidden := hiddenReason(set, ns, targets); hidden {
			h.reasons[ns.Name] = reason
		}
	}
	for i := range services.Items {
		svc := &services.Items[i]
		if _, hidden := h.reasons[svc.Namespace]; hidden && !isAPIServerService(svc) {
			h.services[[2]string{svc.Name, svc.Namespace}] = true
		}
	}
	return h, nil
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
