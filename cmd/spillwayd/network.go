//go:build linux

package main

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/controllers/gateways"
	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/names"
)

// networkOptions are the flags that describe this cluster's network.
type networkOptions struct {
	gateways                           int
	standbyGateways                    int
	gatewaySelector                    map[string]string
	port                               uint16
	podCIDRs, serviceCIDRs, aliasPools []string
	reserved                           []string
	dns                                bool
	dnsUpstream                        []string
	clusterDomain                      string
}

func (o *networkOptions) addFlags(f *pflag.FlagSet) {
	f.IntVar(&o.gateways, "gateways", 1,
		"number of active gateways among the nodes labelled spillway.dev/gateway, 1 to 7, or 0 for all; the others stand by. One is enough until it is the bottleneck")
	f.StringToStringVar(&o.gatewaySelector, "gateway-node-selector", nil,
		"labels of the nodes among which the controller keeps gateways labelled, for example pool=system (default: it labels none)")
	f.IntVar(&o.standbyGateways, "standby-gateways", 1, "number of gateways that it keeps in addition to the active ones")
	f.StringSliceVar(&o.podCIDRs, "pod-ranges", nil,
		"this cluster's pod CIDRs, for example 10.244.0.0/16 (default: discovered from the podCIDRs of nodes)")
	f.StringSliceVar(&o.serviceCIDRs, "service-ranges", nil,
		"this cluster's Service CIDRs, which are never used as aliases (default: discovered from its ServiceCIDRs)")
	f.StringSliceVar(&o.aliasPools, "alias-pools", nil,
		"IPv4 CIDRs from which aliases are allocated for overlapping CIDRs of peers (default: 100.64.0.0/10, then 240.0.0.0/4)")
	f.StringSliceVar(&o.reserved, "reserved-ranges", nil,
		"CIDRs of surrounding networks that are never used for peers, for example 10.0.0.0/8; those to which nodes have routes are discovered automatically")
	f.Uint16Var(&o.port, "tunnel-port", v1alpha1.TunnelPort,
		"port of gateway slot 0 to advertise to peers; must match --port of spillwayd node")
	f.BoolVar(&o.dns, "dns", true,
		"advertise to tenants with a tunnel that the nodes resolve the DNS names of their home clusters; must match --dns of spillwayd node")
	f.StringSliceVar(&o.dnsUpstream, "dns-upstream", nil,
		"addresses of this cluster's DNS servers, for example 10.96.0.10; passed on to the agents (default: the nameservers of this pod; outside a cluster, the Service in kube-system with the label k8s-app=kube-dns)")
	f.StringVar(&o.clusterDomain, "cluster-domain", defaultClusterDomain, "DNS domain of this cluster, as configured in its kubelets")
}

func (o *networkOptions) parse() (network.Config, error) {
	c := network.Config{Gateways: o.gateways, Port: int(o.port)}
	if o.gateways < 0 || o.gateways > v1alpha1.MaxSlots { // an eighth is accepted, and stands by
		return c, fmt.Errorf("--gateways %d: use 0 to %d", o.gateways, v1alpha1.MaxActiveGateways)
	}
	if _, err := o.gatewayPolicy(); err != nil {
		return c, err
	}

	for _, flag := range []struct {
		name   string
		values []string
		to     *[]netip.Prefix
	}{{"pod-ranges", o.podCIDRs, &c.PodRanges}, {"service-ranges", o.serviceCIDRs, &c.ServiceRanges},
		{"alias-pools", o.aliasPools, &c.AliasPools}, {"reserved-ranges", o.reserved, &c.Reserved}} {
		for _, value := range flag.values {
			p, err := netip.ParsePrefix(value)
			if err != nil {
				return c, fmt.Errorf("--%s %q: use CIDRs such as 10.244.0.0/16: %w", flag.name, value, err)
			}
			if flag.name == "alias-pools" && !p.Addr().Is4() {
				return c, fmt.Errorf("--%s %s: use IPv4 CIDRs; IPv6 aliases are derived from the peer's cluster ID", flag.name, value)
			}
			*flag.to = append(*flag.to, p.Masked())
		}
	}

	if o.dns {
		upstream, err := parseUpstream(o.dnsUpstream)
		if err != nil {
			return c, err
		}
		c.DNS = network.DNSConfig{Nameservers: []netip.Addr{names.Address4(), names.Address6()}, Domain: o.clusterDomain,
			Upstream: upstream}
		if err := validateClusterDomain(o.clusterDomain); err != nil {
			return c, err
		}
	}

	if err := address.Check(address.Merge(c.PodRanges)); err != nil {
		return c, fmt.Errorf("--pod-ranges: %w", err)
	}
	return c, nil
}

// gatewayPolicy returns which gateways the controller keeps, or nil if it labels none.
func (o *networkOptions) gatewayPolicy() (*gateways.Policy, error) {
	if o.standbyGateways < 0 {
		return nil, fmt.Errorf("--standby-gateways %d: use 0 or more", o.standbyGateways)
	}

	group, err := labels.ValidatedSelectorFromSet(o.gatewaySelector)
	if err != nil {
		return nil, fmt.Errorf("--gateway-node-selector: %w", err)
	}
	if group.Empty() {
		return nil, nil
	}
	return &gateways.Policy{Group: group, Active: max(o.gateways, 1), Standby: o.standbyGateways}, nil
}

// runGateways keeps the gateways labelled until ctx is done, if the flags ask for that.
func (o *networkOptions) runGateways(ctx context.Context, cfg peering.Config, events record.EventRecorder) {
	if policy, _ := o.gatewayPolicy(); policy != nil { // parse has checked the flags
		gateways.New(gateways.Config{Policy: *policy, Client: cfg.Client, Events: events, Log: cfg.Log}).Run(ctx)
	}
}

// parseUpstream parses --dns-upstream.
func parseUpstream(values []string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for _, value := range values {
		server, err := netip.ParseAddrPort(value)
		if a, parseErr := netip.ParseAddr(value); parseErr == nil {
			server = netip.AddrPortFrom(a, names.Port)
			err = nil
		}
		if err != nil {
			return nil, fmt.Errorf("--dns-upstream %q: use an address such as 10.96.0.10 or 10.96.0.10:53", value)
		}
		out = append(out, server)
	}

	return out, nil
}
