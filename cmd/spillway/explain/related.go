package explain

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// kindService is the kind of a Service, both as an argument and as a Dependency.
const kindService = "Service"

// gatherRelated lists the objects that the provider holds for an offloaded pod although its spec does not reference
// them.
func (f *podFacts) gatherRelated(ctx context.Context, c *cluster.Cluster) error {
	if f.peerName() == "" {
		return nil
	}

	services, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Services(f.pod.Namespace).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list the Services of namespace "+f.pod.Namespace, err)
	}
	if services != nil {
		f.related = selectingServices(f.pod, services.Items)
	}
	if mountsToken(&f.pod.Spec) {
		f.related = append(f.related,
			Dependency{Kind: KindSecret, Name: tokenSecretName(f.pod), Home: presenceMissing, Provider: presenceUnknown})
	}

	return nil
}

// selectingServices returns the Services that select pod, sorted by name.
func selectingServices(pod *corev1.Pod, services []corev1.Service) []Dependency {
	var list []Dependency
	for i := range services {
		selector := services[i].Spec.Selector
		if len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(pod.Labels)) {
			list = append(list, Dependency{Kind: kindService, Name: services[i].Name, Home: PresenceFound, Provider: presenceUnknown})
		}
	}
	slices.SortFunc(list, func(a, b Dependency) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// tokenSecretName returns the name of the Secret that holds the pod's tokens. It exists only in the provider.
func tokenSecretName(pod *corev1.Pod) string { return v1alpha1.TokenSecretPrefix + string(pod.UID) }

// mountsToken reports whether spec mounts a projected ServiceAccount token.
func mountsToken(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool {
		return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, func(s corev1.VolumeProjection) bool {
			return s.ServiceAccountToken != nil
		})
	})
}

// describeRelated describes where an entry of PodReport.Related exists.
func (n Dependency) describeRelated() string {
	what := "here"
	if n.Kind == KindSecret {
		what = "tokens of the pod's ServiceAccount"
	}

	switch {
	case n.Provider == PresenceFound && n.Kind == KindSecret:
		return what + ", at the provider"
	case n.Provider == PresenceFound:
		return what + ", at the provider too"
	case n.Provider == PresenceForeign:
		return what + ", the provider has a different object of that name"
	case n.Provider == presenceMissing && n.Kind == KindSecret:
		return what + ", not at the provider: they need a tunnel to this cluster's API server"
	case n.Provider == presenceMissing:
		return what + ", not at the provider"
	}

	if n.Kind == KindSecret {
		return what + "; follow the pod"
	}
	return what + "; follows the namespace"
}

// isProviderEvent reports whether an Event at home is a copy of an Event of the twin.
func (f podFacts) isProviderEvent(e *corev1.Event) bool {
	return e.ReportingController == "spillway" && e.ReportingInstance == f.pod.Spec.NodeName && e.ReportingInstance != ""
}

// localEventEntries returns the entries for the pod's Events at home. Copies of the twin's Events are attributed to the
// provider, and omitted if the originals were read.
func (f podFacts) localEventEntries() []timelineEntry {
	var own, copied []corev1.Event
	for i := range f.events {
		if f.isProviderEvent(&f.events[i]) {
			copied = append(copied, f.events[i])
		} else {
			own = append(own, f.events[i])
		}
	}

	list := eventEntries(own, "event")
	if len(f.twin.events) == 0 {
		list = append(list, eventEntries(copied, "event at the provider")...)
	}
	return list
}

// lastWarning returns the provider's latest Warning Event, or nil if there is none.
func (f podFacts) lastWarning() *timelineEntry {
	var warnings []corev1.Event
	for _, e := range f.twin.events {
		if e.Type == corev1.EventTypeWarning {
			warnings = append(warnings, e)
		}
	}

	for i := range f.events {
		if len(f.twin.events) == 0 && f.isProviderEvent(&f.events[i]) {
			warnings = append(warnings, f.events[i])
		}
	}

	all := eventEntries(warnings, "event at the provider")
	if len(all) == 0 {
		return nil
	}

	last := slices.MaxFunc(all, func(a, b timelineEntry) int {
		switch {
		case a.At == nil || b.At == nil:
			return 0
		default:
			return a.At.Compare(*b.At)
		}
	})
	return &last
}
