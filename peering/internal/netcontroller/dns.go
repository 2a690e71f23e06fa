package netcontroller

import (
	"context"
	"fmt"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TenantDNS returns the DNS settings for a Peering's tenant and for the agents. Until the cluster DNS has been
// discovered, it returns the previous settings.
func (c *Controller) TenantDNS(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) *v1alpha1.TenantDNS {
	config := c.cfg.Network.DNS
	if len(config.Nameservers) > 0 && !config.HasClusterWideUpstream() {
		found, polled := c.discovery.nameservers()
		if !polled && network.HasTunnel(&p.Spec) && p.Status.Tenant != nil {
			return p.Status.Tenant.DNS
		}
		config = config.With(found)
	}
	return config.TenantDNS(&p.Spec, status)
}

// nameservers returns the discovered addresses of the cluster DNS. polled is false before the first poll.
func (d *networkDiscovery) nameservers() (found []netip.AddrPort, polled bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lastPoll == nil {
		return nil, false
	}
	return d.lastPoll.dns, true
}

// listNameservers finds the cluster DNS among the Services, unless it is already known or tenant DNS is disabled.
func (d *networkDiscovery) listNameservers(ctx context.Context) ([]netip.AddrPort, error) {
	if config := d.cfg.Network.DNS; len(config.Nameservers) == 0 || config.HasClusterWideUpstream() {
		return nil, nil
	}
	list, err := d.cfg.Client.CoreV1().Services(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list Services to find the cluster DNS: %w", err)
	}
	return network.DNSServices(list.Items), nil
}
