package peering

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/exchange"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exchangePeers returns the names of the Peerings that exchange Services.
func (c *Controller) exchangePeers() (names []string, known bool) {
	all := c.peerings.List()
	for _, p := range all {
		if p.Spec.Services != nil && p.Spec.ClusterID != "" && p.DeletionTimestamp == nil && supersededBy(p, all) == nil {
			names = append(names, p.Name)
		}
	}
	return names, c.peerings.HasSynced()
}

// exchangeServices passes the peer's current settings to the Service exchange and records its state in obs.
func (c *Controller) exchangeServices(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, obs *observation) {
	if c.services == nil {
		obs.servicesProblem = "this installation does not exchange Services: install it with the value services.enabled=true"
		return
	}
	if p.Spec.ClusterID == "" {
		obs.servicesProblem = "no cluster has joined yet"
		return
	}
	if p.Spec.Services == nil || p.DeletionTimestamp != nil {
		c.withdrawExports(p, status)
		return
	}

	down := network.IsTunnelDown(p.Status.Conditions)
	if network.HasTunnel(&p.Spec) && !obs.tunnel.Syncing {
		v := tunnelUpCondition(*obs)
		down = network.IsTunnelDown([]metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: v.status, Reason: v.reason}})
	}

	location := locateExchange(p, status, c.cfg.ClusterID, obs.exchangeErr, obs.link.Remote)
	peer := exchange.Peer{
		Name: p.Name, ClusterID: p.Spec.ClusterID, Namespaces: p.Spec.Services.Namespaces,
		Seen:   cmp.Or(network.PeerAddressTable(&p.Spec), &address.Table{}),
		Labels: p.Labels, MaxImports: int(p.Spec.Services.MaxImports), Changed: func() { c.Wake(p.Name) }, Down: down,
		Why: location.problem, Silent: location.pending,
	}

	switch l := c.links[p.Name]; {
	case location.problem != "":
	case location.local:
		peer.Place = &exchange.Location{Client: c.cfg.Client, Namespace: status.Tenant.Namespace, Provider: true}
	case l != nil:
		peer.Place = &exchange.Location{Client: l.Client, Namespace: p.Spec.API.TenantNamespace}
	}

	c.services.Set(peer)
	obs.servicesProblem = cmp.Or(location.problem, c.services.Refusals(p.Name))
}

// withdrawExports stops the exchange with a peer. A provider that still exchanges Services cannot detect this and would
// keep importing the last exports. The peer therefore stays registered with no namespaces, which deletes the exports
// even after a restart or an outage.
func (c *Controller) withdrawExports(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) {
	l := c.links[p.Name]
	if l == nil || p.Spec.API == nil || locateExchange(p, status, c.cfg.ClusterID, nil, l.State().Remote) != (exchangeLocation{}) {
		c.services.Forget(p.Name)
		return
	}
	c.services.Set(exchange.Peer{
		Name: p.Name, ClusterID: p.Spec.ClusterID, Seen: &address.Table{},
		Place: &exchange.Location{Client: l.Client, Namespace: p.Spec.API.TenantNamespace},
	})
}

// exchangeLocation says which cluster holds the ConfigMaps through which two peers exchange exports.
type exchangeLocation struct {
	local   bool   // this cluster holds them
	problem string // why there is no location; empty if there is one
	pending bool   // the problem is only that setup has not finished
}

// locateExchange picks the provider or, if both clusters lend, the cluster with the smaller ID. rbacErr is why the peer
// may not write to this cluster. remote is the peer's Peering for this cluster, or nil while unknown.
func locateExchange(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, localID string, rbacErr error,
	remote *v1alpha1.Peering) exchangeLocation {
	switch {
	case !network.HasTunnel(&p.Spec):
		return exchangeLocation{problem: "Services are exchanged through a tunnel: run spillway peer with --tunnel Tunnel"}
	case p.Spec.Share != nil && (p.Spec.Borrow == nil || localID < p.Spec.ClusterID):
		switch {
		case rbacErr != nil:
			return exchangeLocation{problem: "the peer could not be granted permission to publish its exports: " + rbacErr.Error()}
		case status.Tenant == nil || !status.Tenant.Exchange:
			return exchangeLocation{problem: "the peer is being granted permission to publish its exports", pending: true}
		}
		return exchangeLocation{local: true}
	case p.Spec.Borrow == nil:
		return exchangeLocation{problem: "the Peering neither shares nor borrows: run spillway peer"}
	case remote == nil:
		return exchangeLocation{problem: "the peer has not responded yet", pending: true}
	case remote.Spec.Services == nil:
		return exchangeLocation{problem: "the peer does not exchange Services with this cluster: set spec.services in Peering " +
			remote.Name + " there"}
	case remote.Status.Tenant == nil || !remote.Status.Tenant.Exchange:
		return exchangeLocation{problem: "the peer has not prepared the exchange of Services: check the condition ServicesExchanged of Peering " +
			remote.Name + " there"}
	}

	return exchangeLocation{}
}

func servicesExchangedCondition(o observation) conditionState {
	if o.servicesProblem != "" {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonNotExchanged, o.servicesProblem}
	}
	return conditionState{metav1.ConditionTrue, v1alpha1.ReasonServicesExchanged, "both clusters offer each other their exported Services"}
}
