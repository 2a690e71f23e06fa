package portability

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// maxEndpoints limits the findings about addresses and names for one pod.
const maxEndpoints = 10

// setting is a piece of a pod's configuration.
type setting struct {
	text, where string
	secret      bool
}

// endpoint is a host that a setting mentions.
type endpoint struct {
	host string
	port int // 0 if unknown
}

// checkEndpoints finds the private addresses and names in a pod's configuration that the Peering does not declare.
func checkEndpoints(in Input) (out []Finding) {
	if in.Peering.Spec.Borrow == nil || v1alpha1.TunnelModeOf(in.Peering.Spec.Tunnel) == v1alpha1.TunnelModeExternal {
		return nil // Spillway does not know the routes
	}

	pattern := regexp.MustCompile(`(\[[0-9a-fA-F:]+\]|[\w-]+(?:\.[\w-]+)+)\.?(?::(\d{1,5})\b)?(/\d{1,3}\b)?`)
	seen := map[any]bool{}
	for _, s := range settings(in) {
		for _, e := range endpointsIn(pattern, s.text) {
			f, lacks := checkEndpoint(in, e, s)
			key := any(e)
			if s.secret {
				key = f
			}

			if lacks && !seen[key] {
				out = append(out, f)
				seen[key] = true
				if len(out) == maxEndpoints {
					return out
				}
			}
		}
	}

	return out
}

// settings returns a pod's variables, commands, ConfigMaps and Secrets, and the targets of the ExternalName Services that
// they mention.
func settings(in Input) (out []setting) {
	for _, c := range slices.Concat(in.Pod.Spec.InitContainers, in.Pod.Spec.Containers) {
		for _, v := range c.Env {
			out = append(out, setting{text: v.Value, where: "variable " + v.Name})
		}
		for _, text := range slices.Concat(c.Command, c.Args) {
			out = append(out, setting{text: text, where: "command of container " + c.Name})
		}
	}

	for _, r := range translate.ListReferences(&in.Pod.Spec) {
		kind := "ConfigMap"
		data := in.ConfigMaps[r.Name]
		if r.Secret {
			kind = "Secret"
			data = in.Secrets[r.Name]
		}
		for _, key := range slices.Sorted(maps.Keys(data)) {
			out = append(out, setting{data[key], fmt.Sprintf("%s %s, key %s", kind, r.Name, key), r.Secret})
		}
	}

	out = slices.DeleteFunc(out, func(s setting) bool { return strings.HasSuffix(strings.ToLower(s.where), " no_proxy") })
	for _, svc := range in.Services {
		if svc.Spec.Type == corev1.ServiceTypeExternalName && slices.ContainsFunc(out, func(s setting) bool { return strings.Contains(s.text, svc.Name) }) {
			out = append(out, setting{text: svc.Spec.ExternalName, where: "Service " + svc.Name})
		}
	}
	return out
}

// endpointsIn returns the hosts in text. It skips CIDRs. Class and file names look like DNS names, so a name counts only
// with a port, in a URL, or as a whole value.
func endpointsIn(pattern *regexp.Regexp, text string) (out []endpoint) {
	for _, m := range pattern.FindAllStringSubmatchIndex(text, -1) {
		e := endpoint{host: strings.ToLower(strings.Trim(text[m[2]:m[3]], "[]"))}
		if m[4] >= 0 {
			e.port, _ = strconv.Atoi(text[m[4]:m[5]]) // the pattern has only digits
		}

		before := strings.TrimRight(text[:m[0]], ` "'`)
		after := strings.TrimLeft(text[m[1]:], ` "'`)
		inURL := strings.HasSuffix(before, "//") || strings.HasSuffix(before, "@")
		isValue := (before == "" || strings.ContainsAny(before[len(before)-1:], "=:")) && (after == "" || strings.ContainsAny(after[:1], "\r\n,;"))
		if strings.HasSuffix(before, "http://") {
			e.port = cmp.Or(e.port, 80)
		} else if strings.HasSuffix(before, "https://") {
			e.port = cmp.Or(e.port, 443)
		}

		_, err := netip.ParseAddr(e.host)
		isCIDR := m[6] >= 0 && m[4] < 0 && !inURL
		isHost := err == nil || e.port > 0 || inURL || isValue
		if !isCIDR && e.port <= 65535 && isHost {
			out = append(out, e)
		}
	}

	return out
}

// checkEndpoint reports whether twins would not reach an endpoint.
func checkEndpoint(in Input, e endpoint, s setting) (Finding, bool) {
	peer := in.Peering.Name
	port := "PORT"
	if e.port > 0 && !s.secret {
		port = strconv.Itoa(e.port)
	}

	if addr, err := netip.ParseAddr(e.host); err == nil {
		what := e.host
		cidr := netip.PrefixFrom(addr, addr.BitLen()).String()
		if s.secret {
			what = "a private address"
			cidr = "CIDR"
		} else if e.port > 0 {
			what = netip.AddrPortFrom(addr, uint16(e.port)).String()
		}

		return Finding{ReasonPrivateAddress, fmt.Sprintf("references %s (%s), which pods in %s do not reach", what, s.where, peer),
				fmt.Sprintf("run spillway peer or join again with --home-network %s:%s", cidr, port)},
			translate.Private(addr) && !isInCluster(in, addr) && !isDeclared(in.Peering.Spec.Borrow.Networks, addr, e.port)
	}

	what := e.host
	zone := privateZone(e.host)
	lacks := zone != "" && !slices.ContainsFunc(in.Peering.Spec.Borrow.DNSZones, func(z string) bool { return strings.HasSuffix("."+e.host, "."+z) })
	if s.secret {
		what = "a private DNS name"
		zone = "ZONE"
	}

	return Finding{ReasonPrivateName, fmt.Sprintf("references %s (%s), which pods in %s do not resolve", what, s.where, peer),
		fmt.Sprintf("run spillway peer or join again with --home-dns-zone %s, and with --home-network CIDR:%s for its address", zone, port)}, lacks
}

// isInCluster reports whether an address is that of one of home's pods or of a Service of the namespace or the API server.
func isInCluster(in Input, addr netip.Addr) bool {
	if t := in.Peering.Status.Tunnel; t != nil && t.Local != nil && slices.ContainsFunc(t.Local.Ranges, func(r v1alpha1.NetworkRange) bool {
		cidr, err := netip.ParsePrefix(r.CIDR)
		if r.Kind == v1alpha1.RangeAPI && addr.Is4() {
			cidr = netip.PrefixFrom(cidr.Addr(), 16) // the usual size of a Service CIDR
		}
		return err == nil && r.Kind != v1alpha1.RangeNodes && cidr.Contains(addr)
	}) {
		return true
	}
	return slices.ContainsFunc(in.Services, func(svc corev1.Service) bool { return slices.Contains(svc.Spec.ClusterIPs, addr.String()) })
}

// isDeclared reports whether networks have an address with a port, or with any port if it is 0.
func isDeclared(networks []v1alpha1.HomeNetwork, addr netip.Addr, port int) bool {
	return slices.ContainsFunc(networks, func(n v1alpha1.HomeNetwork) bool {
		cidr, err := netip.ParsePrefix(n.CIDR)
		return err == nil && cidr.Contains(addr) && slices.ContainsFunc(n.Ports, func(p v1alpha1.NetworkPort) bool {
			return port == 0 || (int(p.Port) <= port && port <= int(cmp.Or(p.EndPort, p.Port)))
		})
	})
}

// privateZone returns the zone of a name that only a private DNS server is likely to know, or "".
func privateZone(host string) string {
	labels := strings.Split(host, ".")
	isPrivate := func(label string) bool {
		return slices.Contains([]string{"internal", "corp", "lan", "intranet", "intra", "private", "localdomain"}, label)
	}

	for _, suffix := range []string{"cluster.local", "clusterset.local", "svc", "google.internal", "docker.internal", "localhost.localdomain"} {
		if strings.HasSuffix("."+host, "."+suffix) {
			return ""
		}
	}

	last := len(labels) - 1
	switch {
	case last < 1, slices.Contains([]string{"com", "org", "net", "io", "java"}, labels[0]): // a package name
		return ""
	case isPrivate(labels[last]) && last == 1:
		return labels[last]
	case isPrivate(labels[last]), labels[last] == "local" && last > 1, strings.HasSuffix(host, ".home.arpa"):
		return strings.Join(labels[last-1:], ".")
	case last > 2 && isPrivate(labels[last-2]) && labels[last-1] != "svc": // db.corp.example.com
		return strings.Join(labels[last-2:], ".")
	}

	return ""
}
