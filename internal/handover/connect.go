package handover

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// propagationDelay is how long a new endpoint may take from its EndpointSlice to kube-proxy and to twin Services, and a
// new admission policy to every API server.
const propagationDelay = 3 * time.Second

// isLink reports whether a handover has created a ServiceExport or a mirror Service to connect the clusters.
func isLink(o Object) bool { return o != nil && o.GetLabels()[v1alpha1.LabelHandoverLink] != "" }

// isMirror reports whether an object is a mirror Service that no user has adopted. A user who deploys the application in
// the cloud applies its Service over the mirror, which keeps its label.
func isMirror(o Object) bool {
	s, ok := o.(*corev1.Service)
	if !ok || !isLink(s) || len(s.Spec.Selector) > 0 || s.Annotations[corev1.LastAppliedConfigAnnotation] != "" {
		return false
	}
	return !slices.ContainsFunc(s.ManagedFields, isForeignSpecManager)
}

func isForeignSpecManager(e metav1.ManagedFieldsEntry) bool {
	return e.Manager != FieldManager && e.FieldsV1 != nil && strings.Contains(e.FieldsV1.GetRawString(), `"f:spec"`)
}

// openServices returns the Services of other namespaces that twins reach. A namespace that was handed over has connected
// its own, but one whose handover is under way or interrupted may not have.
func (p *planner) openServices() []*corev1.Service {
	underWay := map[string]bool{}
	for _, r := range Records(p.Home.Objects, p.record.Peering) {
		underWay[r.Namespace] = r.Phase == Starting || r.Phase == RollingBack
	}

	return slices.DeleteFunc(List[corev1.Service](p.Home.Objects, metav1.NamespaceAll), func(s *corev1.Service) bool {
		hasRecord := Get[corev1.ConfigMap](p.Home.Objects, v1alpha1.SystemNamespace, RecordName(s.Namespace)) != nil
		if hasRecord && !underWay[s.Namespace] {
			return true
		}
		return s.Namespace == p.Namespace || isGenerated(s) || IsSystem(s.Namespace) || p.Hidden(s.Name, s.Namespace)
	})
}

// IsSystem reports whether a namespace belongs to a cluster rather than to an application.
func IsSystem(namespace string) bool {
	return slices.ContainsFunc([]string{"kube-", "spillway-", "openshift"}, func(prefix string) bool { return strings.HasPrefix(namespace, prefix) })
}

func (p *planner) services() (out []*corev1.Service) {
	for _, o := range p.originals(&corev1.Service{}) {
		out = append(out, o.(*corev1.Service))
	}
	return out
}

// exchanged returns the sorted namespaces whose Services the handover connects.
func (p *planner) exchanged() []string {
	namespaces := []string{p.Namespace}
	for _, s := range p.openServices() {
		namespaces = append(namespaces, s.Namespace)
	}
	slices.Sort(namespaces)
	return slices.Compact(namespaces)
}

func (p *planner) connect() *Step {
	namespaces := p.exchanged()
	return first(
		func() *Step { return p.exchange(Cloud, namespaces) }, func() *Step { return p.exchange(Home, namespaces) },
		func() *Step { return each(p.openServices(), p.linkService) },
		func() *Step { return each(p.services(), p.joinService) })
}

// exchange adds namespaces to spec.services of a Peering, and opens home's networks to the native pods.
func (p *planner) exchange(side Side, namespaces []string) *Step {
	return patch(side, p.cluster(side).Peering, func(o *v1alpha1.Peering) {
		services := cmp.Or(o.Spec.Services, &v1alpha1.ServiceExchange{})
		added := addedNamespaces(o)
		for _, name := range namespaces {
			if !slices.Contains(services.Namespaces, name) && !slices.Contains(services.Namespaces, "*") {
				services.Namespaces = append(services.Namespaces, name)
				added = append(added, name)
			}
		}

		if borrow := p.Home.Peering.Spec.Borrow; borrow != nil && len(borrow.Networks) > 0 && !slices.Contains(services.NetworkNamespaces, p.Namespace) {
			services.NetworkNamespaces = append(services.NetworkNamespaces, p.Namespace)
		}

		o.Spec.Services = services
		set(&o.Annotations, v1alpha1.AnnotationHandoverNamespaces, strings.Join(added, ","))
	})
}

func addedNamespaces(p *v1alpha1.Peering) []string {
	return strings.FieldsFunc(p.Annotations[v1alpha1.AnnotationHandoverNamespaces], func(r rune) bool { return r == ',' })
}

// internalSpec returns a Service's spec without its addresses, its load balancer and its node ports.
func internalSpec(from *corev1.ServiceSpec) corev1.ServiceSpec {
	spec := corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, Selector: from.Selector, Ports: slices.Clone(from.Ports),
		SessionAffinity: from.SessionAffinity, SessionAffinityConfig: from.SessionAffinityConfig, TrafficDistribution: from.TrafficDistribution,
		PublishNotReadyAddresses: from.PublishNotReadyAddresses}
	for i := range spec.Ports {
		spec.Ports[i].NodePort = 0
	}

	switch {
	case from.Type == corev1.ServiceTypeExternalName:
		spec.Type = from.Type
		spec.ExternalName = from.ExternalName
	case from.ClusterIP == corev1.ClusterIPNone:
		spec.ClusterIP = from.ClusterIP
	}
	return spec
}

// mirrorService returns a Service for the cloud that leads to the one of its name at home. It has no selector, because
// the cloud's namespace may have unrelated pods.
func (p *planner) mirrorService(home *corev1.Service) *corev1.Service {
	s := &corev1.Service{ObjectMeta: named(home.Namespace, home.Name), Spec: internalSpec(&home.Spec)}
	s.Spec.Selector = nil
	makeSingleStack(s)
	set(&s.Labels, v1alpha1.LabelHandoverLink, p.Cloud.Peering.Name)
	set(&s.Annotations, v1alpha1.AnnotationJoin, v1alpha1.JoinAlways)
	return s
}

// makeSingleStack gives a headless Service one IP family. Without a selector, it would default to RequireDualStack even in
// a single-stack cluster, which then rejects the update that adds a selector.
func makeSingleStack(s *corev1.Service) {
	if s.Spec.ClusterIP == corev1.ClusterIPNone {
		s.Spec.IPFamilyPolicy = new(corev1.IPFamilyPolicySingleStack)
		s.Spec.IPFamilies = s.Spec.IPFamilies[:min(1, len(s.Spec.IPFamilies))]
	}
}

func (p *planner) linkService(home *corev1.Service) *Step {
	switch have := p.Cloud.Find(home); {
	case Get[corev1.Namespace](p.Cloud.Objects, "", home.Namespace) == nil:
		ns := &corev1.Namespace{ObjectMeta: named("", home.Namespace)}
		set(&ns.Labels, v1alpha1.LabelHandoverLink, p.Cloud.Peering.Name)
		return create(Cloud, ns)
	case have == nil:
		return create(Cloud, p.mirrorService(home))
	case !isLink(have) && !isCopy(have):
		return nil // the Service in the cloud is a user's, and Check has warned about it
	}

	return p.export(Home, home)
}

// export creates a ServiceExport that only the other cluster of the handover sees. An existing ServiceExport stays
// unchanged.
func (p *planner) export(side Side, s *corev1.Service) *Step {
	c := p.cluster(side)
	o := &mcs.ServiceExport{ObjectMeta: named(s.Namespace, s.Name)}
	if c.Find(o) != nil || c.Find(s) == nil || s.Spec.Type == corev1.ServiceTypeExternalName {
		return nil
	}
	set(&o.Labels, v1alpha1.LabelHandoverLink, c.Peering.Name)
	set(&o.Annotations, v1alpha1.AnnotationExportTo, c.Peering.Name)
	return create(side, o)
}

// checkNativeService stops a handover if a user has created a Service in the cloud that leads to other pods than home's.
func (p *planner) checkNativeService(s *corev1.Service) *Step {
	have := Get[corev1.Service](p.Cloud.Objects, s.Namespace, s.Name)
	if have == nil || isCopy(have) || isMirror(have) || maps.Equal(have.Spec.Selector, p.copyOf(s).(*corev1.Service).Spec.Selector) {
		return nil
	}
	return stop(remedyAppliedEarly, "service/%s in the cloud was not created by the handover", s.Name)
}

// joinService makes a Service of the namespace lead to the pods of both clusters, in both.
func (p *planner) joinService(s *corev1.Service) *Step {
	want := p.copyOf(s).(*corev1.Service)
	unjoin(want)
	join(want, p.Cloud.Peering.Name)
	switch have := Get[corev1.Service](p.Cloud.Objects, s.Namespace, s.Name); {
	case have == nil:
		return create(Cloud, want)
	case isMirror(have): // patch the mirror instead of replacing it, so that its callers keep the cluster IP
		return patch(Cloud, have, func(o *corev1.Service) {
			o.Labels = want.Labels
			o.Annotations = want.Annotations
			o.Spec.Selector = want.Spec.Selector
			o.Spec.Ports = want.Spec.Ports
			makeSingleStack(o) // version 0.4 created mirrors with the default ipFamilyPolicy
		})
	}

	return first(func() *Step { return p.export(Home, s) }, func() *Step { return p.export(Cloud, s) }, func() *Step {
		return each([]Side{Cloud, Home}, func(side Side) *Step {
			c := p.cluster(side)
			return patch(side, Get[corev1.Service](c.Objects, s.Namespace, s.Name), func(o *corev1.Service) { join(o, c.Peering.Name) })
		})
	})
}

// join sets the annotation that adds the other cluster's endpoints, and records its previous value.
func join(s *corev1.Service, peering string) {
	if old := s.Annotations[v1alpha1.AnnotationJoin]; old != v1alpha1.JoinAlways && s.Spec.Type != corev1.ServiceTypeExternalName {
		set(&s.Annotations, v1alpha1.AnnotationHandoverJoin, peering+"="+old)
		set(&s.Annotations, v1alpha1.AnnotationJoin, v1alpha1.JoinAlways)
	}
}

func unjoin(s *corev1.Service) {
	if _, old, found := strings.Cut(s.Annotations[v1alpha1.AnnotationHandoverJoin], "="); found {
		set(&s.Annotations, v1alpha1.AnnotationJoin, old)
		set(&s.Annotations, v1alpha1.AnnotationHandoverJoin, "")
	}
}

// awaitImports waits until native pods would reach what twins reach. It does not hold up workloads that have begun to move.
func (p *planner) awaitImports() *Step {
	if slices.ContainsFunc(p.record.Workloads, func(w Workload) bool { return p.workload(Cloud, w) != nil }) {
		return nil
	}

	for _, side := range []Side{Home, Cloud} {
		c := meta.FindStatusCondition(p.cluster(side).Peering.Status.Conditions, v1alpha1.ConditionServicesExchanged)
		c = cmp.Or(c, &metav1.Condition{Message: "no status yet"})
		if c.Status != metav1.ConditionTrue {
			return wait("the exchange of Services %s: %s", locative(side), c.Message)
		}
	}

	for _, s := range slices.Concat(p.openServices(), p.services()) {
		if p.Home.get(&mcs.ServiceExport{}, s.Namespace, s.Name) != nil && p.Cloud.get(&mcs.ServiceImport{}, s.Namespace, s.Name) == nil {
			return wait("the cloud to import Service %s/%s", s.Namespace, s.Name)
		}
	}

	back := &planner{Facts: p.Facts, record: p.record, from: Cloud, to: Home}
	return each(p.record.Workloads, func(w Workload) *Step { return back.awaitEndpoints(p.pods(Home, w)) })
}

// awaitEndpoints waits until the Services in the source cluster lead to the given pods of the target cluster, so that
// callers keep an endpoint when the old pods stop. Pods that are not Ready are ignored.
func (p *planner) awaitEndpoints(pods []*corev1.Pod) *Step {
	pods = slices.DeleteFunc(pods, func(pod *corev1.Pod) bool { return !isReady(pod) })
	if p.record.Phase == RollingBack && !meta.IsStatusConditionTrue(p.Home.Peering.Status.Conditions, v1alpha1.ConditionTunnelUp) {
		return nil
	}
	for _, s := range List[corev1.Service](p.cluster(p.to).Objects, p.Namespace) {
		selected := slices.DeleteFunc(slices.Clone(pods), func(pod *corev1.Pod) bool { return !selects(s, pod.Labels) })
		caller := Get[corev1.Service](p.cluster(p.from).Objects, s.Namespace, s.Name)
		if len(selected) == 0 || caller == nil || p.leaves(s) || caller.Annotations[v1alpha1.AnnotationJoin] != v1alpha1.JoinAlways {
			continue
		}
		if p.record.Phase == RollingBack && p.Home.get(&mcs.ServiceExport{}, s.Namespace, s.Name) == nil {
			continue // start was interrupted before it had connected the Service
		}

		own := p.slicesOf(p.to, s, "")
		joined := p.slicesOf(p.from, s, v1alpha1.ExchangeJoined)
		listed := clusterset.CountReady(own) >= len(selected)
		own = slices.DeleteFunc(own, func(slice *discoveryv1.EndpointSlice) bool { return len(slice.Ports) == 0 && len(s.Spec.Ports) > 0 })
		if !listed || clusterset.CountReady(joined) < clusterset.CountReady(own) || slices.ContainsFunc(selected, func(pod *corev1.Pod) bool {
			since, _ := readySince(pod)
			return p.cluster(p.to).Now.Sub(since) < propagationDelay
		}) {
			return wait("Service %s %s to list the pods %s", s.Name, locative(p.from), locative(p.to))
		}
	}
	return nil
}

// slicesOf returns the EndpointSlices of a Service that have a value of v1alpha1.LabelExchange, of its first IP family.
func (p *planner) slicesOf(side Side, s *corev1.Service, exchange string) []*discoveryv1.EndpointSlice {
	return slices.DeleteFunc(List[discoveryv1.EndpointSlice](p.cluster(side).Objects, s.Namespace), func(slice *discoveryv1.EndpointSlice) bool {
		return slice.Labels[discoveryv1.LabelServiceName] != s.Name || slice.Labels[v1alpha1.LabelExchange] != exchange ||
			(len(s.Spec.IPFamilies) > 1 && string(slice.AddressType) != string(s.Spec.IPFamilies[0]))
	})
}

func selects(s *corev1.Service, podLabels map[string]string) bool {
	return len(s.Spec.Selector) > 0 && s.Spec.Type != corev1.ServiceTypeExternalName &&
		labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(podLabels))
}
