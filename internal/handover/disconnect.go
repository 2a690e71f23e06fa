package handover

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// disconnect undoes connect. While other namespaces are handed over, their pods keep reaching this one and the other open ones.
func (p *planner) disconnect() *Step {
	last := len(Records(p.Home.Objects, p.record.Peering)) == 1
	// isLinked reports whether other handovers still need the mirror or the export of a Service. They do not need a
	// Service of this namespace that is hidden from twins.
	isLinked := func(o Object) bool {
		return !last && (o.GetNamespace() != p.Namespace || !p.Hidden(o.GetName(), p.Namespace))
	}
	own := func(o Object) bool { return last || o.GetNamespace() == p.Namespace }
	if s := each(List[corev1.Service](p.Cloud.Objects, p.Namespace), func(s *corev1.Service) *Step {
		home := Get[corev1.Service](p.Home.Objects, s.Namespace, s.Name)
		switch {
		case !isCopy(s):
			return nil
		case home == nil || !isLinked(s):
			return remove(Cloud, s)
		}

		want := p.mirrorService(home)
		return patch(Cloud, s, func(o *corev1.Service) {
			o.Labels = want.Labels
			o.Annotations = want.Annotations
			o.Spec.Selector = nil
			makeSingleStack(o)
			o.ManagedFields = slices.DeleteFunc(o.ManagedFields, isForeignSpecManager) // otherwise isMirror would take the Service for adopted
		})
	}); s != nil {
		return s
	}

	for _, s := range slices.Concat(unlink(Cloud, p.Cloud), unlink(Home, p.Home)) {
		_, isExport := s.Object.(*mcs.ServiceExport)
		leadsHome := (s.Side == Home && isExport) || (s.Side == Cloud && !isExport)
		if own(s.Object) && !(leadsHome && isLinked(s.Object)) {
			return s
		}
	}

	return each([]Side{Home, Cloud}, func(side Side) *Step {
		return patch(side, p.cluster(side).Peering, func(o *v1alpha1.Peering) { p.endExchange(o, last) })
	})
}

// endExchange closes home's networks to the namespace and, after the last handover, restores spec.services.
func (p *planner) endExchange(o *v1alpha1.Peering, last bool) {
	added := addedNamespaces(o)
	services := o.Spec.Services
	if last {
		delete(o.Annotations, v1alpha1.AnnotationHandoverNamespaces)
	}
	if services == nil {
		return
	}

	services.NetworkNamespaces = slices.DeleteFunc(services.NetworkNamespaces, func(name string) bool { return name == p.Namespace })
	services.Namespaces = slices.DeleteFunc(services.Namespaces, func(name string) bool { return last && slices.Contains(added, name) })
	if len(services.Namespaces) == 0 {
		o.Spec.Services = nil
	}
}

// unlink returns the writes that remove the exports, mirror Services and annotations of all handovers through c's Peering.
func unlink(side Side, c Cluster) (steps []*Step) {
	for _, o := range c.list(metav1.NamespaceAll, &mcs.ServiceExport{}, &corev1.Service{}) {
		service, _ := o.(*corev1.Service)
		linked := o.GetLabels()[v1alpha1.LabelHandoverLink] == c.Peering.Name
		switch {
		case linked && service != nil && !isMirror(service):
			steps = append(steps, patch(side, service, func(o *corev1.Service) {
				delete(o.Labels, v1alpha1.LabelHandoverLink)
				delete(o.Annotations, v1alpha1.AnnotationJoin)
			}))
		case linked:
			steps = append(steps, remove(side, o))
		case service != nil && strings.HasPrefix(service.Annotations[v1alpha1.AnnotationHandoverJoin], c.Peering.Name+"="):
			steps = append(steps, patch(side, service, unjoin))
		}
	}

	return slices.DeleteFunc(steps, func(s *Step) bool { return s == nil })
}

// Unlink returns the writes that remove what handovers have added to a cluster for a Peering that ends. The namespaces
// stay, because users may have put objects into them. So do the fences of finished handovers.
func Unlink(c Cluster) []*Step {
	steps := unlink(Home, c)
	for _, o := range c.list(metav1.NamespaceAll, fenceKinds()...) {
		if o.GetLabels()[v1alpha1.LabelHandoverLink] == c.Peering.Name {
			steps = append(steps, remove(Home, o))
		}
	}

	for _, r := range Records(c.Objects, c.Peering.Name) {
		if !r.Phase.isFinal() {
			for _, o := range r.initialFence() {
				steps = append(steps, remove(Home, c.Find(o)))
			}
		}

		p := &planner{Facts: Facts{Namespace: r.Namespace, Home: c}}
		steps = append(steps, p.markNamespace("")(), remove(Home, c.Find(r.configMap())))
	}
	return slices.DeleteFunc(steps, func(s *Step) bool { return s == nil })
}

// Dependencies is what the namespaces that were handed over through a Peering still get from home.
type Dependencies struct {
	// Services are NAMESPACE/NAME. They are reachable; whether they are called is not known.
	Services []string `json:"services,omitempty"`
	// Networks are the CIDRs that are open to NetworkNamespaces.
	Networks          []string `json:"networks,omitempty"`
	NetworkNamespaces []string `json:"networkNamespaces,omitempty"`
}

// DependenciesOf returns the Dependencies on home. The Services of a handover that is not finished do not count.
func DependenciesOf(home Cluster) (d Dependencies) {
	unfinished := map[string]bool{}
	for _, r := range Records(home.Objects, home.Peering.Name) {
		unfinished[r.Namespace] = r.Phase != Finished
	}

	for _, o := range List[mcs.ServiceExport](home.Objects, metav1.NamespaceAll) {
		if o.Labels[v1alpha1.LabelHandoverLink] == home.Peering.Name && !unfinished[o.Namespace] &&
			Get[corev1.Service](home.Objects, o.Namespace, o.Name) != nil {
			d.Services = append(d.Services, o.Namespace+"/"+o.Name)
		}
	}

	if spec := home.Peering.Spec; spec.Borrow != nil && spec.Services != nil && len(spec.Services.NetworkNamespaces) > 0 {
		for _, n := range spec.Borrow.Networks {
			d.Networks = append(d.Networks, n.CIDR)
			d.NetworkNamespaces = spec.Services.NetworkNamespaces
		}
	}
	return d
}
