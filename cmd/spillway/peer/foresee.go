package peer

import (
	"context"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ground is what of a cluster's own a peering may touch. What the user may not see is empty: the controllers look again.
type ground struct {
	nodes  []corev1.Node
	routes []netip.Prefix // of its nodes, to machines outside
	hinted []string       // Services that ask for endpoints by zone
}

// foresee says what of the clusters' own the peering would touch, before anything is written.
func (p *peerRun) foresee(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout) // as install, which lists as much
	defer cancel()
	var home, away ground
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) (err error) {
		if c == p.provider {
			away, err = survey(ctx, c)
			return err
		}
		if home, err = survey(ctx, c); err == nil {
			home.hinted, err = hinted(ctx, c) // the provider gets no node that could disturb its Services
		}
		return err
	})
	if err != nil {
		return "", err
	}
	borrow := wantBorrow(p.atConsumer, p.name, p.wish)
	p.findings = judgeHints(home, v1alpha1.VirtualNodeOf(p.name, borrow), borrow.Labels, p.consumer.Ref())
	if p.joining.joins() {
		p.findings = append(p.findings, judgeOverlaps(p.consumer.Context, home.routes, p.provider.Context, away.nodes)...)
		p.findings = append(p.findings, judgeOverlaps(p.provider.Context, away.routes, p.consumer.Context, home.nodes)...)
	}
	p.findings = append(p.findings, p.proxyURLFindings()...)
	for _, finding := range p.findings {
		p.steps.DeferNote("%s", finding)
	}
	if len(p.findings) > 0 {
		return console.Plural(len(p.findings), "thing"), nil
	}
	return "nothing", nil
}

// proxyURLFindings warns that the kubeconfig's proxy-url is not copied. It is usually local to the user's machine, and may hold
// the user's password.
func (p *peerRun) proxyURLFindings() []console.Finding {
	if !p.provider.HasProxyURL || wantServer(p.atConsumer, p.wish, p.provider.Server) != p.provider.Server ||
		wantVia(p.atConsumer, p.joining, p.wish.via) == v1alpha1.APIViaTunnel ||
		p.atConsumer != nil && peerings.Holds(p.atConsumer, v1alpha1.ConditionAuthenticated) {
		return nil
	}
	return []console.Finding{console.Warn("proxy-url", "If its pods cannot reach that address, use --remote-server or --api-via tunnel.",
		"context %s has a proxy-url, which %s does not use: it connects to %s directly", p.provider.Context, p.consumer.Context, p.provider.Server)}
}

func survey(ctx context.Context, c *cluster.Cluster) (g ground, err error) {
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	switch {
	case apierrors.IsForbidden(err):
	case err != nil:
		return g, cluster.WrapError(c, "list nodes", err)
	default:
		g.nodes = nodes.Items
	}
	g.routes = readRoutes(ctx, c).ranges
	return g, nil
}

// judgeOverlaps says where nodes of one cluster have a route into the range of the other's pods. Those pods get other addresses there,
// so that the machines behind the route stay reachable. Pure.
func judgeOverlaps(here string, routes []netip.Prefix, there string, nodes []corev1.Node) []console.Finding {
	var words []string
	for _, node := range cluster.RealNodes(nodes) {
		for _, text := range node.Spec.PodCIDRs {
			pods, err := netip.ParsePrefix(text)
			if err != nil {
				continue
			}
			if i := slices.IndexFunc(routes, pods.Overlaps); i >= 0 {
				words = append(words, pods.String()+" ("+routes[i].String()+")")
			}
		}
	}
	if len(words) == 0 {
		return nil
	}
	slices.Sort(words)
	words = slices.Compact(words)
	return []console.Finding{console.Warn("ranges",
		"Nothing is to be done: there these pods get other addresses, and your machines stay reachable. spillway status shows them.",
		"nodes of %s have routes of their own into ranges of %s's pods: %s", here, there, console.JoinMessages(words))}
}

// readRoutes asks where the nodes of c have routes of their own. That is not known before there are agents, nor to those who may not see it.
func readRoutes(ctx context.Context, c *cluster.Cluster) routeList {
	list, err := c.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).List(ctx, cluster.ByName(v1alpha1.RoutesLease))
	if err != nil || len(list.Items) == 0 {
		return routeList{}
	}
	return routeList{true, v1alpha1.ParseNodeRoutes(list.Items[0].Annotations).CIDRs()}
}
