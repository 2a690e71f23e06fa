package peer

import (
	"context"
	"net/netip"
	"net/url"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// preflightState is the state of a cluster that a peering may affect. Fields that the user may not read are empty; the
// controllers repeat the checks.
type preflightState struct {
	nodes          []corev1.Node
	routes         []netip.Prefix // routes of the nodes to external hosts
	hintedServices []string       // Services that request topology hints
}

// checkSideEffects warns, before any write, about the peering's side effects on both clusters.
func (p *peerRun) checkSideEffects(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout) // same as install, which lists as many objects
	defer cancel()

	var home, remote preflightState
	err := p.forEach(func(c *cluster.Cluster) (err error) {
		if c == p.provider {
			remote, err = readPreflightState(ctx, c)
			return err
		}
		if home, err = readPreflightState(ctx, c); err == nil {
			home.hintedServices, err = listHintedServices(ctx, c) // only the consumer gets a virtual node
		}
		return err
	})
	if err != nil {
		return "", err
	}

	p.consumerNodes = home.nodes
	p.providerNodes = remote.nodes
	if p.consumer != nil {
		borrow := desiredBorrow(p.consumerPeering, p.name, p.options)
		p.findings = checkTopologyHints(home, v1alpha1.VirtualNodeOf(p.name, borrow), borrow.Labels, p.consumer.Ref())
	}
	if p.tunnel.usesTunnel() && p.consumer != nil && p.provider != nil {
		p.findings = append(p.findings, checkRouteOverlaps(p.consumer.Context, home.routes, p.provider.Context, remote.nodes)...)
		p.findings = append(p.findings, checkRouteOverlaps(p.provider.Context, remote.routes, p.consumer.Context, home.nodes)...)
	}
	if p.provider != nil {
		p.findings = slices.Concat(p.findings, p.proxyURLFindings(), p.invitationFindings())
	}

	p.findings = append(p.findings, p.loadBalancerFindings(ctx)...)
	for _, finding := range p.findings {
		p.steps.DeferNote("%s", finding)
	}

	if len(p.findings) > 0 {
		return console.Plural(len(p.findings), "warning"), nil
	}
	return "none", nil
}

// loadBalancerFindings warns if a cluster could not tell its peer the addresses of new gateways, because these pass
// through the tunnel, and the peer cannot be dialed.
func (p *peerRun) loadBalancerFindings(ctx context.Context) (findings []console.Finding) {
	if desiredVia(p.consumerPeering, p.tunnel, p.options.via) != v1alpha1.APIViaTunnel || !p.tunnel.usesTunnel() {
		return nil
	}

	home := desiredTunnel(p.consumerPeering, p.tunnel, p.options.endpoints).Endpoints
	remote := desiredTunnel(p.providerPeering, p.tunnel, p.options.remoteEndpoints).Endpoints
	check := func(c *cluster.Cluster, own []string, peerIsHidden bool) {
		if c == nil || len(own) > 0 || !peerIsHidden {
			return
		}

		service, err := c.Kube.CoreV1().Services(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.GatewayPrefix+"0", metav1.GetOptions{})
		if err == nil && service.Spec.Type == corev1.ServiceTypeLoadBalancer {
			return
		}

		findings = append(findings, console.Warn("load balancer",
			"Put a load balancer in front of them, as the Service "+v1alpha1.GatewayPrefix+"0 or as their endpoint.",
			"if all gateways of %s are replaced at once and cannot reach the peer's, the tunnel stays down until you peer again: "+
				"with --api-via tunnel, their new addresses pass through it", c.Context))
	}

	check(p.provider, remote, p.consumer == nil || slices.Contains(home, endpointNone))
	check(p.consumer, home, slices.Contains(remote, endpointNone))
	return findings
}

// proxyURLFindings warns that the kubeconfig's proxy-url is not copied. It is usually local to the user's machine, and
// may hold the user's password.
func (p *peerRun) proxyURLFindings() []console.Finding {
	if !p.provider.HasProxyURL || desiredServer(p.consumerPeering, p.options, p.provider.Server) != p.provider.Server ||
		desiredVia(p.consumerPeering, p.tunnel, p.options.via) == v1alpha1.APIViaTunnel {
		return nil
	}
	if p.consumerPeering != nil && peerings.IsConditionTrue(p.consumerPeering, v1alpha1.ConditionAuthenticated) {
		return nil
	}
	return []console.Finding{console.Warn("proxy-url", "If its pods cannot reach that address, use "+p.serverFlag()+" or --api-via tunnel.",
		"context %s has a proxy-url, which %s does not use: it connects to %s directly", p.provider.Context,
		contextOf(p.consumer, p.consumerName), p.provider.Server)}
}

// invitationFindings warns invite about an address that the consumer cannot reach, and peer about an invitation that is
// no longer needed.
func (p *peerRun) invitationFindings() []console.Finding {
	server := desiredServer(nil, p.options, p.provider.Server)
	switch {
	case p.consumer == nil && isLoopback(server) && desiredVia(nil, p.tunnel, p.options.via) != v1alpha1.APIViaTunnel:
		return []console.Finding{console.Warn("server", "Give an address that pods of the consumer reach with --server, or use --api-via tunnel.",
			"the invitation names the API server as %s, which is a loopback address", server)}
	case p.consumer != nil && p.providerPeering != nil && p.providerPeering.Status.Invitation != nil &&
		p.providerPeering.Status.Invitation.State == v1alpha1.InvitationOpen:
		return []console.Finding{console.Warn("invitation", "Withdraw it: "+p.provider.Ref().Spillway("invite", p.consumerName, "--withdraw"),
			"%s has an open invitation for %s, whose holder can take over this peering", p.provider.Context, p.consumerName)}
	}

	return nil
}

// isLoopback reports whether the URL server refers to the host that resolves it.
func isLoopback(server string) bool {
	parsed, err := url.Parse(server)
	if err != nil {
		return false
	}
	address, _ := netip.ParseAddr(parsed.Hostname()) // a DNS name yields the zero Addr
	return parsed.Hostname() == "localhost" || address.IsLoopback() || address.IsUnspecified()
}

func readPreflightState(ctx context.Context, c *cluster.Cluster) (g preflightState, err error) {
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	switch {
	case apierrors.IsForbidden(err):
	case err != nil:
		return g, cluster.WrapError(c, "list nodes", err)
	default:
		g.nodes = nodes.Items
	}
	g.routes = readRoutes(ctx, c).cidrs
	return g, nil
}

// checkRouteOverlaps warns if the local cluster's nodes have routes that overlap the remote cluster's pod CIDRs. Those
// CIDRs get aliases, so the hosts behind the routes stay reachable.
func checkRouteOverlaps(local string, routes []netip.Prefix, remote string, nodes []corev1.Node) []console.Finding {
	var overlaps []string
	for _, node := range cluster.RealNodes(nodes) {
		for _, text := range node.Spec.PodCIDRs {
			podCIDR, err := netip.ParsePrefix(text)
			if err != nil {
				continue
			}
			if i := slices.IndexFunc(routes, podCIDR.Overlaps); i >= 0 {
				overlaps = append(overlaps, podCIDR.String()+" ("+routes[i].String()+")")
			}
		}
	}

	if len(overlaps) == 0 {
		return nil
	}

	slices.Sort(overlaps)
	overlaps = slices.Compact(overlaps)
	return []console.Finding{console.Warn("ranges",
		"No action is needed: these CIDRs get aliases, and your machines stay reachable. spillway status shows the aliases.",
		"nodes of %s have routes that overlap the pod CIDRs of %s: %s", local, remote, console.JoinMessages(overlaps))}
}

// readRoutes returns the routes of c's nodes. They are unknown until agents report them, or if the user may not read
// the Lease.
func readRoutes(ctx context.Context, c *cluster.Cluster) routeList {
	list, err := c.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).List(ctx, cluster.ByName(v1alpha1.RoutesLease))
	if err != nil || len(list.Items) == 0 {
		return routeList{}
	}
	return routeList{true, v1alpha1.ParseNodeRoutes(list.Items[0].Annotations).CIDRs()}
}
