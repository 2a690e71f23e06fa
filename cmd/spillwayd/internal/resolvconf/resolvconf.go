// Package resolvconf discovers the cluster's DNS servers from the resolver configuration that the kubelet writes for a
// pod. That works whatever the DNS Service is called.
//
//	servers := resolvconf.ClusterNameservers(config)
package resolvconf

import (
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"k8s.io/client-go/rest"
)

const (
	path    = "/etc/resolv.conf"
	dnsPort = 53
)

// ClusterNameservers returns the DNS servers of the cluster that config points to. It returns nil unless this process
// runs in a pod of that cluster and the pod uses the cluster DNS.
func ClusterNameservers(config *rest.Config) []netip.AddrPort {
	inCluster, err := rest.InClusterConfig()
	if err != nil || inCluster.Host != config.Host {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	return parse(file)
}

// parse returns the nameservers of a resolv.conf whose search list has the Service domain. Any other file is a node's,
// whose nameservers do not resolve Services.
func parse(file io.Reader) []netip.AddrPort {
	config, err := dns.ClientConfigFromReader(file)
	if err != nil || !slices.ContainsFunc(config.Search, func(domain string) bool { return strings.HasPrefix(domain, "svc.") }) {
		return nil
	}

	var out []netip.AddrPort
	for _, text := range config.Servers {
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
			out = append(out, netip.AddrPortFrom(a, dnsPort))
		}
	}
	return out
}
