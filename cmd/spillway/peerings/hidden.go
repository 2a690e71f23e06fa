package peerings

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Hidden are the Services of a cluster that pods in peers do not find.
type Hidden struct {
	services map[[2]string]bool // by name and namespace
	why      map[string]string  // by namespace; only those whose Services are hidden
}

// Has reports whether a Service exists and is hidden.
func (h *Hidden) Has(service, namespace string) bool {
	return h.services[[2]string{service, namespace}]
}

// Why says what hides the Services of a namespace; empty if its label would open them.
func (h *Hidden) Why(namespace string) string { return h.why[namespace] }

// Target is a peer that runs pods of this cluster, or is about to.
type Target struct {
	Peering *v1alpha1.Peering
	Node    *corev1.Node // its virtual node; nil if it is not known
}

// TargetsOf returns the peers that this cluster borrows from and that want accepts.
func TargetsOf(all []v1alpha1.Peering, nodes []corev1.Node, want func(policy.VirtualNode) bool) []Target {
	var out []Target
	for i := range all {
		t := Target{Peering: &all[i]}
		if j := slices.IndexFunc(nodes, func(n corev1.Node) bool { return n.Labels[v1alpha1.LabelPeer] == all[i].Name }); j >= 0 {
			t.Node = &nodes[j]
		}
		if all[i].Spec.Borrow != nil && want(t.place()) {
			out = append(out, t)
		}
	}
	return out
}

func (t Target) place() policy.VirtualNode {
	if t.Node == nil {
		return policy.VirtualNode{Peer: t.Peering.Name}
	}
	return policy.VirtualNode{Peer: t.Peering.Name, Labels: t.Node.Labels}
}

// HiddenServices says which Services of a cluster pods do not find in one of the targets at least; without targets, those that no peer gets.
// It returns nil if the user may not read enough to know.
func HiddenServices(ctx context.Context, c *cluster.Cluster, targets []Target) (*Hidden, error) {
	every := metav1.ListOptions{}
	namespaces, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().List(ctx, every))
	if namespaces == nil || err != nil {
		return nil, err
	}
	services, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, every))
	if services == nil || err != nil {
		return nil, err
	}
	// A cluster that does not know these kinds has none.
	policies, err := cluster.IgnoreForbidden(c.Policies(metav1.NamespaceAll).List(ctx, every))
	if policies == nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	migrations, err := cluster.IgnoreForbidden(c.Migrations(metav1.NamespaceAll).List(ctx, every))
	if migrations == nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	steering, moving := map[string][]*v1alpha1.OffloadPolicy{}, map[string][]*v1alpha1.Migration{}
	for i := 0; policies != nil && i < len(policies.Items); i++ {
		p := &policies.Items[i]
		steering[p.Namespace] = append(steering[p.Namespace], p)
	}
	for i := 0; migrations != nil && i < len(migrations.Items); i++ {
		m := &migrations.Items[i]
		moving[m.Namespace] = append(moving[m.Namespace], m)
	}
	h := &Hidden{services: map[[2]string]bool{}, why: map[string]string{}}
	for i := range namespaces.Items {
		ns := &namespaces.Items[i]
		if why, hidden := hides(policy.NewSet(steering[ns.Name], moving[ns.Name]), ns, targets); hidden {
			h.why[ns.Name] = why
		}
	}
	for i := range services.Items {
		svc := &services.Items[i]
		if _, hidden := h.why[svc.Namespace]; hidden && !everywhere(svc) {
			h.services[[2]string{svc.Name, svc.Namespace}] = true
		}
	}
	return h, nil
}

// hides reports whether one of the targets does not get the Services of a namespace, and why, unless the namespace's label would open them.
func hides(set policy.Set, ns *corev1.Namespace, targets []Target) (why string, hidden bool) {
	for _, t := range targets {
		g := set.Grant(ns, t.Peering, t.place(), t.Node != nil).WithActive(true)
		switch {
		case residency.Decide(g, residency.Object{Kind: residency.Service}) != residency.Remove:
		case g.Rule.Verdict == residency.Excluded:
			return g.Rule.Message, true
		case !set.SharesServices(ns): // closed to every peer
		case g.None[string(residency.Service)]:
			return fmt.Sprintf("the OffloadPolicies of namespace %s set reflect.services to None", ns.Name), true
		default:
			return fmt.Sprintf("namespace %s is open towards other peers only: add %s to an OffloadPolicy there, or set spec.borrow.openServices of "+
				"Peering %[2]s to All", ns.Name, t.Peering.Name), true
		}
	}
	return "", !set.SharesServices(ns)
}

// everywhere says whether pods find a Service in every cluster: the API server, to which they are led home.
func everywhere(svc *corev1.Service) bool {
	return svc.Namespace == metav1.NamespaceDefault && svc.Name == "kubernetes"
}
