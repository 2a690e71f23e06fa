package clusterset

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PublicNames returns the valid and the invalid public DNS names in a ServiceExport's annotation.
func PublicNames(export *mcs.ServiceExport) (names, invalid []string) {
	for _, text := range splitList(export.Annotations[v1alpha1.AnnotationDNSName]) {
		name := strings.ToLower(strings.TrimSuffix(text, "."))
		if !isPublicName(name) {
			invalid = append(invalid, text)
		} else if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, invalid
}

// splitList splits a comma-separated annotation.
func splitList(annotation string) []string {
	var out []string
	for _, text := range strings.Split(annotation, ",") {
		text = strings.TrimSpace(text)
		if text != "" {
			out = append(out, text)
		}
	}
	return out
}

// isPublicName reports whether name is a valid public DNS name. Its first label may be "*".
func isPublicName(name string) bool {
	labels := strings.Split(strings.TrimPrefix(name, "*."), ".")
	if _, err := netip.ParseAddr(name); err == nil || len(labels) < 2 || len(name) > validation.DNS1123SubdomainMaxLength {
		return false
	}
	return !slices.ContainsFunc(labels, func(label string) bool { return len(validation.IsDNS1123Label(label)) > 0 })
}

// ExternalTarget is the target of a public DNS name: either addresses or a host name.
type ExternalTarget struct {
	Addresses []netip.Addr // sorted
	Host      string
}

// ExternalTargetOf returns the target for a public name of a Service: the Service's load balancer and external IPs, or
// else the load balancers of the Ingresses that route the name to the Service.
func ExternalTargetOf(name string, service *corev1.Service, ingresses []*networkingv1.Ingress) ExternalTarget {
	candidates := append([]string{}, service.Spec.ExternalIPs...)
	for _, i := range service.Status.LoadBalancer.Ingress {
		candidates = append(candidates, i.IP, i.Hostname)
	}

	if out := parseTarget(name, candidates); out.Host != "" || len(out.Addresses) > 0 {
		return out
	}

	candidates = nil
	for _, ingress := range ingresses {
		if !routesTo(ingress, name, service.Name) {
			continue
		}
		for _, i := range ingress.Status.LoadBalancer.Ingress {
			candidates = append(candidates, i.IP, i.Hostname)
		}
	}

	return parseTarget(name, candidates)
}

// parseTarget picks the addresses among the candidates, or else one host name other than name itself. DNS allows only
// one CNAME record, and no address records next to it.
func parseTarget(name string, candidates []string) ExternalTarget {
	var out ExternalTarget
	var hosts []string
	for _, text := range candidates {
		if a, err := netip.ParseAddr(text); err == nil {
			out.Addresses = append(out.Addresses, a.Unmap())
		} else if host := strings.ToLower(strings.TrimSuffix(text, ".")); host != name && isPublicName(host) {
			hosts = append(hosts, host)
		}
	}

	slices.SortFunc(out.Addresses, netip.Addr.Compare)
	out.Addresses = slices.Compact(out.Addresses)
	if len(out.Addresses) == 0 && len(hosts) > 0 {
		out.Host = slices.Min(hosts)
	}
	return out
}

// routesTo reports whether an Ingress routes requests for a name to a Service.
func routesTo(ingress *networkingv1.Ingress, name, service string) bool {
	isService := func(b *networkingv1.IngressBackend) bool {
		return b != nil && b.Service != nil && b.Service.Name == service
	}
	for _, rule := range ingress.Spec.Rules {
		if !hostMatches(rule.Host, name) || rule.HTTP == nil {
			continue
		}
		if slices.ContainsFunc(rule.HTTP.Paths, func(p networkingv1.HTTPIngressPath) bool { return isService(&p.Backend) }) {
			return true
		}
	}

	return isService(ingress.Spec.DefaultBackend)
}

// hostMatches reports whether the host of an Ingress rule matches name. An empty host matches all names, and "*"
// matches one label.
func hostMatches(host, name string) bool {
	_, domain, _ := strings.Cut(name, ".")
	return host == "" || host == name || host == "*."+domain
}

// Backends returns the names of an Ingress's backend Services.
func Backends(ingress *networkingv1.Ingress) []string {
	var out []string
	add := func(b *networkingv1.IngressBackend) {
		if b != nil && b.Service != nil && !slices.Contains(out, b.Service.Name) {
			out = append(out, b.Service.Name)
		}
	}

	add(ingress.Spec.DefaultBackend)
	for _, rule := range ingress.Spec.Rules {
		if rule.HTTP != nil {
			for i := range rule.HTTP.Paths {
				add(&rule.HTTP.Paths[i].Backend)
			}
		}
	}
	return out
}

// CountReadyPods returns the number of ready endpoints in the largest address family. A dual-stack pod is in the slices
// of both families.
func CountReadyPods(all []Slice) int {
	count := map[discoveryv1.AddressType]int{}
	largest := 0
	for _, s := range all {
		for _, e := range s.Endpoints {
			if e.Conditions.Ready == nil || *e.Conditions.Ready {
				count[s.AddressType]++
			}
		}
		largest = max(largest, count[s.AddressType])
	}

	return largest
}

// PublicEndpoints returns the number of ready endpoints in all clusters that give the Service a public name.
func PublicEndpoints(all []ClusterExport) int {
	count := 0
	for _, from := range all {
		count += max(0, min(from.Export.Public, MaxEndpoints)) // the value comes from a peer and is not trusted
	}
	return count
}
