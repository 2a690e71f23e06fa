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

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

const (
	// countFor is how long packets are counted: a handshake without answer is tried again after 5 s.
	countFor    = 6 * time.Second
	nameTimeout = 3 * time.Second
)

// gather fills in everything but the Peering. What the user may not read is left out.
func (s *sideView) gather(ctx context.Context, a *agents) error {
	c := a.cluster
	alive, why, err := cluster.ControllerAlive(ctx, c, false)
	if err != nil {
		return err
	}
	if !alive {
		s.idle = why
	}
	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(c, "list nodes", err)
	}
	s.nodes = nil
	for i := range list.Items {
		if _, virtual := list.Items[i].Labels[v1alpha1.LabelPeer]; !virtual {
			s.nodes = append(s.nodes, viewNode(&list.Items[i]))
		}
	}
	slices.SortFunc(s.nodes, func(a, b nodeView) int { return strings.Compare(a.name, b.name) })
	s.network, s.obstacle = findNetwork(ctx, c)
	s.names = resolve(ctx, s.peering)
	if peerings.ModeOf(s.peering) == v1alpha1.TunnelModeTunnel {
		s.ask(ctx, a)
	}
	return nil
}

func viewNode(n *corev1.Node) nodeView {
	v := nodeView{name: n.Name, kernel: n.Status.NodeInfo.KernelVersion, ready: cluster.IsNodeReady(n)}
	_, v.gateway = n.Labels[v1alpha1.LabelGateway]
	return v
}

// anyDown says whether a path is not up, so that it is worth to count packets.
func (in inspection) anyDown() bool {
	for _, s := range in.sides {
		for _, n := range s.nodes {
			if n.report != nil && slices.ContainsFunc(n.report.Paths, func(p report.Path) bool { return p.Peer == s.peering.Name && !p.Up }) {
				return true
			}
		}
	}
	return false
}

// count replaces the bytes of all paths by those of the next countFor: what passed long ago says nothing of now.
func (in *inspection) count(ctx context.Context, clusters []*agents) error {
	type key struct {
		side, slot int
		peer, node string
	}
	before := map[key]report.Path{}
	each := func(do func(key, *report.Path)) {
		for i, s := range in.sides {
			for _, n := range s.nodes {
				if n.report == nil {
					continue
				}
				for j := range n.report.Paths {
					path := &n.report.Paths[j]
					do(key{i, path.Slot, path.Peer, n.name}, path)
				}
			}
		}
	}
	each(func(k key, p *report.Path) { before[k] = *p })
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(countFor):
	}
	for i, a := range clusters {
		in.sides[i].ask(ctx, a)
	}
	each(func(k key, p *report.Path) {
		if old, ok := before[k]; ok && old.RxBytes <= p.RxBytes && old.TxBytes <= p.TxBytes {
			p.RxBytes -= old.RxBytes
			p.TxBytes -= old.TxBytes
		}
	})
	return nil
}

// findNetwork names the pod network of c, and a setting of it that is in the way.
func findNetwork(ctx context.Context, c *cluster.Cluster) (string, podnetwork.Obstacle) {
	list, err := c.Kube.AppsV1().DaemonSets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", podnetwork.Obstacle{}
	}
	sets := podnetwork.Scheduled(list.Items)
	obstacle, err := podnetwork.Find(ctx, c, sets)
	if err != nil {
		return podnetwork.Name(sets), podnetwork.Obstacle{} // the hops will tell
	}
	return podnetwork.Name(sets), obstacle
}

// resolve looks up the DNS names among the endpoints of p's peer. It does so from here, where names may be known that
// gateways do not know, and the other way round.
func resolve(ctx context.Context, p *v1alpha1.Peering) []nameView {
	remote := peerings.RemoteOf(p)
	if remote == nil {
		return nil
	}
	var names []nameView
	for _, slot := range remote.Gateways {
		for _, endpoint := range slices.Concat(slot.Endpoints, slot.TLSEndpoints) {
			host, _, err := net.SplitHostPort(endpoint)
			if err != nil {
				continue
			}
			if _, err := netip.ParseAddr(host); err == nil || slices.ContainsFunc(names, func(n nameView) bool { return n.name == host }) {
				continue
			}
			names = append(names, nameView{host, lookUp(ctx, host)})
		}
	}
	return names
}

// lookUp is empty when name has an address.
func lookUp(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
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

// tryPods makes a pod here and one in the peer and lets each reach the other.
func (d *doctorRun) tryPods(ctx context.Context) *bench.Connectivity {
	home, peering := d.home, d.atHome
	if peering.Spec.Borrow == nil {
		if d.atRemote == nil || d.atRemote.Spec.Borrow == nil {
			return &bench.Connectivity{SetupError: "this cluster borrows nothing from the peer, so no pod of it can run there; try it from the other cluster"}
		}
		home, peering = d.remote, d.atRemote // the consumer is the other one
	}
	b, err := bench.NewFixture(ctx, home, peering, d.wish.image, d.steps)
	if err != nil {
		return &bench.Connectivity{SetupError: err.Error()}
	}
	trips := b.CheckConnectivity(ctx)
	if err := b.Cleanup(ctx); err != nil && trips.SetupError == "" {
		trips.SetupError = err.Error()
	}
	return trips
}
