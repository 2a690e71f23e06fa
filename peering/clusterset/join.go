package clusterset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Sharing is a Service's multi-cluster configuration, from Spillway's annotation or from the annotations and labels of
// Cilium, Linkerd and Istio.
type Sharing struct {
	// Export means that the Service is exported even without a ServiceExport.
	Export bool
	// Join determines when the local Service also routes to the endpoints of other clusters: JoinFallback, JoinAlways,
	// JoinShare, or never if it is empty.
	Join string
	// Share is the percentage of requests that JoinShare sends to other clusters.
	Share int
}

// Annotations and labels of other multi-cluster implementations.
const (
	ciliumGlobal      = "service.cilium.io/global"
	ciliumGlobalOld   = "io.cilium/global-service"
	ciliumShared      = "service.cilium.io/shared"
	ciliumSharedOld   = "io.cilium/shared-service"
	ciliumAffinity    = "service.cilium.io/affinity"
	ciliumAffinityOld = "io.cilium/service-affinity"
	linkerdExported   = "mirror.linkerd.io/exported"
	istioGlobal       = "istio.io/global" // Istio treats Services of the same namespace and name as one
)

// SharingAnnotations returns the annotations of a Service that SharingOf reads.
func SharingAnnotations(service *corev1.Service) map[string]string {
	const maxValueBytes = 256
	var out map[string]string
	for _, key := range []string{ciliumGlobal, ciliumGlobalOld, ciliumShared, ciliumSharedOld, ciliumAffinity,
		ciliumAffinityOld, v1alpha1.AnnotationJoin} {
		if value, ok := service.Annotations[key]; ok {
			if out == nil {
				out = map[string]string{}
			}
			out[key] = strings.Clone(value[:min(len(value), maxValueBytes)])
		}
	}

	return out
}

// SharingOf returns the Sharing of a Service, which may be nil. ServiceWarnings reports unsupported values.
func SharingOf(service *corev1.Service) Sharing {
	sharing, _ := parseSharing(service)
	return sharing
}

func parseSharing(service *corev1.Service) (Sharing, []Warning) {
	if service == nil || service.Labels[v1alpha1.LabelExchange] != "" || service.Labels[v1alpha1.LabelOrigin] != "" {
		return Sharing{}, nil
	}

	var parser sharingParser
	linkerd := parser.read(service.Labels, []string{linkerdExported}, "true", "remote-discovery", "false")
	s := Sharing{Export: linkerd == "true" || linkerd == "remote-discovery"}
	if parser.read(service.Labels, []string{istioGlobal}, "true", "false") == "true" {
		s.Export = true
		s.Join = v1alpha1.JoinAlways
	}
	value := service.Annotations[v1alpha1.AnnotationJoin]
	join, share := parseJoin(value)
	if join == "" && value != "" {
		parser.unsupported(v1alpha1.AnnotationJoin, value, "use Fallback, Always or a share from 1% to 99%")
	}
	if parser.read(service.Annotations, []string{ciliumGlobal, ciliumGlobalOld}, "true", "false") == "true" {
		shared := parser.read(service.Annotations, []string{ciliumShared, ciliumSharedOld}, "true", "false")
		s.Export = s.Export || shared == "" || shared == "true"
		s.Join = v1alpha1.JoinAlways
		// The affinity "remote" cannot be honoured: kube-proxy always uses the ready local pods of a Service.
		if join == "" && parser.read(service.Annotations, []string{ciliumAffinity, ciliumAffinityOld}, "local", "none") == "local" {
			s.Join = v1alpha1.JoinFallback
		}
	}
	if join != "" {
		s.Join = join
		s.Share = share
	}
	return s, parser.warnings
}

// sharingParser reads a Service's labels and annotations, and collects a warning for each unsupported value.
type sharingParser struct {
	warnings []Warning
}

// read returns the lower-case value of the first key that is set.
func (p *sharingParser) read(from map[string]string, keys []string, supported ...string) string {
	for _, key := range keys {
		value := strings.ToLower(from[key])
		if value == "" {
			continue
		}
		if !slices.Contains(supported, value) {
			p.unsupported(key, from[key], "use "+strings.Join(supported, " or "))
		}
		return value
	}

	return ""
}

func (p *sharingParser) unsupported(key, value, advice string) {
	message := fmt.Sprintf("%s: %q is not supported: %s", key, abbreviate(value), advice)
	p.warnings = append(p.warnings, Warning{ReasonUnsupportedValue, message})
}

// parseJoin parses a value of the annotation spillway.dev/join. join is empty if the value is invalid.
func parseJoin(value string) (join string, share int) {
	value = strings.TrimSpace(value)
	for _, known := range []string{v1alpha1.JoinFallback, v1alpha1.JoinAlways} {
		if strings.EqualFold(value, known) {
			return known, 0
		}
	}

	if number, ok := strings.CutSuffix(value, "%"); ok {
		if share, err := strconv.Atoi(strings.TrimSpace(number)); err == nil && share > 0 && share < 100 {
			return JoinShare, share
		}
	}
	return "", 0
}

// JoinShare sends a share of the requests to other clusters even while local endpoints are ready.
const JoinShare = "Share"

// JoinedSlices returns the EndpointSlices that add the endpoints of other clusters to a local Service. own is the name
// of this cluster, and local are the Service's own slices. With JoinFallback, remote endpoints are ready only while no
// local one is.
func (i Import) JoinedSlices(service *corev1.Service, own string, local []*discoveryv1.EndpointSlice) []*discoveryv1.EndpointSlice {
	sharing := SharingOf(service)
	if sharing.Join == "" || service.Spec.Type == corev1.ServiceTypeExternalName {
		return nil
	}

	i.Slices = slices.DeleteFunc(i.remoteSlices(own), func(s ClusterSlice) bool { // a share must not count unusable endpoints
		return service.Spec.ClusterIP != corev1.ClusterIPNone && len(s.Ports) > 0 &&
			len(joinedPorts(s.Ports, i.Spec.Ports, service.Spec.Ports)) == 0
	})
	ready := CountReady(local)
	selected := map[string]bool(nil)
	if sharing.Join == JoinShare && ready > 0 {
		selected = selectRemoteEndpoints(i.Slices, local, sharing.Share)
	}

	hints := commonHints(local)
	var out []*discoveryv1.EndpointSlice
	for _, s := range i.Slices {
		endpoints := s.Endpoints
		if sharing.Join == v1alpha1.JoinFallback && ready > 0 {
			endpoints = MarkNotReady(endpoints)
		}

		endpoints = hints.apply(keepReady(endpoints, selected), s.Cluster)
		out = append(out, &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: i.Namespace, Name: "joined-" + hash(i.Name, s.Cluster, s.Name),
				Labels: map[string]string{
					discoveryv1.LabelServiceName: service.Name, discoveryv1.LabelManagedBy: v1alpha1.ManagedByExchange,
					v1alpha1.LabelExchange: v1alpha1.ExchangeJoined,
				},
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: service.Name, UID: service.UID}},
			},
			AddressType: s.AddressType, Ports: joinedPorts(s.Ports, i.Spec.Ports, service.Spec.Ports), Endpoints: endpoints,
		})
	}

	slices.SortFunc(out, func(a, b *discoveryv1.EndpointSlice) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// remoteSlices returns the slices of other clusters that have endpoints.
func (i Import) remoteSlices(own string) []ClusterSlice {
	return slices.DeleteFunc(slices.Clone(i.Slices), func(s ClusterSlice) bool { return s.Cluster == own || len(s.Endpoints) == 0 })
}

// CountReady returns the number of ready endpoints.
func CountReady(all []*discoveryv1.EndpointSlice) int {
	n := 0
	for _, s := range all {
		n += len(readyEndpoints(s.Endpoints))
	}
	return n
}

func readyEndpoints(all []discoveryv1.Endpoint) []discoveryv1.Endpoint {
	return slices.DeleteFunc(slices.Clone(all),
		func(e discoveryv1.Endpoint) bool { return e.Conditions.Ready != nil && !*e.Conditions.Ready })
}
