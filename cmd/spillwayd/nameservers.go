//go:build linux

package main

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/tunnel/names"
)

// resolverFile is what a kubelet writes for each pod.
const resolverFile = "/etc/resolv.conf"

// parseUpstream reads the flag --dns-upstream.
func parseUpstream(texts []string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for _, text := range texts {
		at, err := netip.ParseAddrPort(text)
		if a, bare := netip.ParseAddr(text); bare == nil {
			at, err = netip.AddrPortFrom(a, names.Port), nil
		}
		if err != nil {
			return nil, fmt.Errorf("--dns-upstream %q: give an address such as 10.96.0.10 or 10.96.0.10:53", text)
		}
		out = append(out, at)
	}
	return out, nil
}

// ownNameservers are where the DNS of the cluster answers that config reaches, if this process is one of its pods and asks there itself. Whatever the
// cluster's installer calls the Service, its kubelets know the address.
func ownNameservers(config *rest.Config) []netip.AddrPort {
	here, err := rest.InClusterConfig()
	if err != nil || here.Host != config.Host {
		return nil
	}
	file, err := os.Open(resolverFile)
	if err != nil {
		return nil
	}
	defer file.Close()
	return clusterNameservers(file)
}

// clusterNameservers are those of a resolver's configuration that searches among Services: another is that of a node, whose nameservers know none.
func clusterNameservers(file io.Reader) []netip.AddrPort {
	config, err := dns.ClientConfigFromReader(file)
	if err != nil || !slices.ContainsFunc(config.Search, func(domain string) bool { return strings.HasPrefix(domain, "svc.") }) {
		return nil
	}
	var out []netip.AddrPort
	for _, text := range config.Servers {
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
			out = append(out, netip.AddrPortFrom(a, names.Port))
		}
	}
	return out
}
