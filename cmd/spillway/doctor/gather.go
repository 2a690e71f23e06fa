package doctor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

const (
	// trafficSampleDuration must exceed the 5 s after which WireGuard retries an unanswered handshake.
	trafficSampleDuration = 6 * time.Second
	dnsTimeout            = 3 * time.Second
)

// gather fills in all fields but the Peering. The CNI stays unknown if the user may not read it.
func (s *clusterState) gather(ctx context.Context, a *agentClient) error {
	c := a.cluster
	alive, why, err := cluster.ControllerAlive(ctx, c, false)
	if err != nil {
		return err
	}
	if !alive {
		s.controllerDown = why
	}

	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(c, "list nodes", err)
	}

	s.nodes = nil
	for i := range list.Items {
		if _, virtual := list.Items[i].Labels[v1alpha1.LabelPeer]; virtual {
			s.virtualNodes = append(s.virtualNodes, list.Items[i])
		} else {
			s.nodes = append(s.nodes, newNodeState(&list.Items[i]))
		}
	}

	if s.peering.Spec.Share != nil {
		s.inventory = nodegroups.Read(ctx, c, list.Items)
	}
	if s.peering.Spec.Borrow != nil {
		s.limits = nodegroups.ReadLimits(ctx, c)
	}

	slices.SortFunc(s.nodes, func(a, b nodeState) int { return strings.Compare(a.name, b.name) })
	s.cni, s.obstacle = detectCNI(ctx, c)
	s.lookups = resolveEndpoints(ctx, s.peering)
	if peerings.ModeOf(s.peering) == v1alpha1.TunnelModeTunnel {
		s.fetchReports(ctx, a)
	}
	return nil
}

func newNodeState(n *corev1.Node) nodeState {
	v := nodeState{name: n.Name, kernel: n.Status.NodeInfo.KernelVersion, ready: cluster.IsNodeReady(n)}
	_, v.gateway = n.Labels[v1alpha1.LabelGateway]
	v.simulated = isSimulated(n)
	v.addresses = n.Status.Addresses
	return v
}

// hasPathDown reports whether any path to the peer is down.
func (snap snapshot) hasPathDown() bool {
	for _, s := range snap.clusters {
		for _, n := range s.nodes {
			if n.report != nil && slices.ContainsFunc(n.report.Paths,
				func(p report.Path) bool { return p.Peer == s.peering.Name && !p.Up }) {
				return true
			}
		}
	}
	return false
}

// sampleTraffic replaces the cumulative byte counters of all paths with their increase over trafficSampleDuration,
// because past traffic says nothing about the current state.
func (snap *snapshot) sampleTraffic(ctx context.Context, clients []*agentClient) error {
	type key struct {
		side, slot int
		peer, node string
	}
	before := map[key]report.Path{}

	forEachPath := func(fn func(key, *report.Path)) {
		for i, s := range snap.clusters {
			for _, n := range s.nodes {
				if n.report == nil {
					continue
				}
				for j := range n.report.Paths {
					path := &n.report.Paths[j]
					fn(key{i, path.Slot, path.Peer, n.name}, path)
				}
			}
		}
	}

	forEachPath(func(k key, p *report.Path) { before[k] = *p })
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(trafficSampleDuration):
	}

	for i, a := range clients {
		snap.clusters[i].fetchReports(ctx, a)
	}

	forEachPath(func(k key, p *report.Path) {
		if old, ok := before[k]; ok && old.RxBytes <= p.RxBytes && old.TxBytes <= p.TxBytes {
			p.RxBytes -= old.RxBytes
			p.TxBytes -= old.TxBytes
		}
	})
	return nil
}

// detectCNI returns the name of the cluster's CNI and any setting of it that blocks the tunnel.
func detectCNI(ctx context.Context, c *cluster.Cluster) (string, podnetwork.Obstacle) {
	list, err := c.Kube.AppsV1().DaemonSets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", podnetwork.Obstacle{}
	}
	sets := podnetwork.Scheduled(list.Items)
	obstacle, err := podnetwork.Find(ctx, c, sets)
	if err != nil {
		return podnetwork.Name(sets), podnetwork.Obstacle{} // later checks detect the effects of such a setting
	}
	return podnetwork.Name(sets), obstacle
}

// resolveEndpoints resolves the DNS names among the peer's endpoints. It uses this machine's resolver, whose results
// may differ from those on the gateways.
func resolveEndpoints(ctx context.Context, p *v1alpha1.Peering) []dnsLookup {
	remote := peerings.RemoteNetwork(p)
	if remote == nil {
		return nil
	}

	var names []dnsLookup
	for _, slot := range remote.Gateways {
		for _, endpoint := range slices.Concat(slot.Endpoints, slot.TLSEndpoints) {
			host, _, err := net.SplitHostPort(endpoint)
			if err != nil {
				continue
			}
			if _, err := netip.ParseAddr(host); err == nil || slices.ContainsFunc(names, func(n dnsLookup) bool { return n.name == host }) {
				continue
			}
			names = append(names, dnsLookup{host, lookupError(ctx, host)})
		}
	}

	return names
}

// lookupError resolves name and returns the error message, or "" on success.
func lookupError(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	if _, err := net.DefaultResolver.LookupHost(ctx, name); err != nil {
		var dns *net.DNSError
		if errors.As(err, &dns) {
			return dns.Err
		}
		return err.Error()
	}
	return ""
}
