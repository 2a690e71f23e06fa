package clusterset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
)

// droppedPortPrefix starts the name of an EndpointSlice port that the import does not have. kube-proxy ignores such a
// port. It stays in the slice because a joined Service may have its number, and because agents open the ports of these
// slices to peers, which may not see the conflicting export.
const droppedPortPrefix = "dropped-"

func sameNumber(a, b mcs.ServicePort) bool { return a.Protocol == b.Protocol && a.Port == b.Port }

func numberText(p mcs.ServicePort) string { return fmt.Sprintf("%d/%s", p.Port, p.Protocol) }

func generatedName(p mcs.ServicePort) string {
	return fmt.Sprintf("%s-%d", strings.ToLower(string(p.Protocol)), p.Port)
}

func hasPortName(ports []mcs.ServicePort, name string) bool {
	return slices.ContainsFunc(ports, func(p mcs.ServicePort) bool { return p.Name == name })
}

// mergePorts returns the union of the ports of exports, which are sorted by age. As KEP-1645 requires, neither a name
// nor a protocol and number occurs twice: the older export wins.
func mergePorts(exports []ClusterExport) []mcs.ServicePort {
	out := []mcs.ServicePort{}
	for _, from := range exports {
		for _, p := range from.Export.Ports {
			if !slices.ContainsFunc(out, func(o mcs.ServicePort) bool { return o.Name == p.Name || sameNumber(o, p) }) {
				out = append(out, p)
			}
		}
	}

	if len(out) < 2 {
		return out
	}

	for i := range out { // only a single port may be unnamed
		for n := 0; out[i].Name == ""; n++ {
			name := generatedName(out[i])
			if n > 0 {
				name = fmt.Sprintf("%s-%d", name, n)
			}
			if !hasPortName(out, name) {
				out[i].Name = name
			}
		}
	}

	return out
}

// slicePortName returns the name that a Service port has in the EndpointSlices of an import with the given ports. Ports
// match by protocol and number, never by name. ok is false if another port of the import has taken the name.
func slicePortName(p mcs.ServicePort, imported []mcs.ServicePort) (name string, ok bool) {
	if i := slices.IndexFunc(imported, func(o mcs.ServicePort) bool { return sameNumber(o, p) }); i >= 0 {
		return imported[i].Name, true
	}
	name = droppedPortPrefix + generatedName(p)
	return name, !hasPortName(imported, name)
}

// parseDroppedPort reverses slicePortName for a port that the import does not have.
func parseDroppedPort(name string) (mcs.ServicePort, bool) {
	rest, dropped := strings.CutPrefix(name, droppedPortPrefix)
	protocol, text, _ := strings.Cut(rest, "-")
	number, err := strconv.ParseInt(text, 10, 32)
	return mcs.ServicePort{Name: name, Protocol: corev1.Protocol(strings.ToUpper(protocol)), Port: int32(number)}, dropped && err == nil
}

// renamePort returns the port of a slice that is named from, under the name to. It is empty if the slice has none.
func renamePort(ports []discoveryv1.EndpointPort, from, to string) []discoveryv1.EndpointPort {
	for _, p := range ports {
		if ptr.Deref(p.Name, "") == from {
			p.Name = &to
			return []discoveryv1.EndpointPort{p}
		}
	}
	return nil
}

// importedPorts renames the ports of an exported slice for the import.
func importedPorts(ports []discoveryv1.EndpointPort, exported, imported []mcs.ServicePort) []discoveryv1.EndpointPort {
	exported = slices.Clone(exported)
	for _, p := range ports { // an export that is rebuilt from an import lists its dropped ports only in its slices
		dropped, ok := parseDroppedPort(ptr.Deref(p.Name, ""))
		if ok && validatePort(dropped, exported) == nil {
			exported = append(exported, dropped)
		}
	}

	var out []discoveryv1.EndpointPort
	for _, p := range exported {
		if name, ok := slicePortName(p, imported); ok {
			out = append(out, renamePort(ports, p.Name, name)...)
		}
	}
	return out
}

// joinedPorts renames the ports of an import's slice for a local Service, and omits those that the Service lacks.
func joinedPorts(ports []discoveryv1.EndpointPort, imported []mcs.ServicePort, local []corev1.ServicePort) []discoveryv1.EndpointPort {
	var out []discoveryv1.EndpointPort
	for _, p := range local {
		if name, ok := slicePortName(servicePort(p), imported); ok {
			out = append(out, renamePort(ports, name, p.Name)...)
		}
	}
	return out
}

// PortsDropped reports whether an import has dropped all ports of one of its EndpointSlices, so that the import's IP is
// not routed to these endpoints. Clients of a headless import can connect to any port.
func PortsDropped(spec mcs.ServiceImportSpec, ports []discoveryv1.EndpointPort) bool {
	return spec.Type != mcs.Headless && len(ports) > 0 && !slices.ContainsFunc(ports, func(p discoveryv1.EndpointPort) bool {
		return hasPortName(spec.Ports, ptr.Deref(p.Name, ""))
	})
}
