package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Joined is what peer says of the tunnel with -o json or yaml.
type Joined struct {
	Mode string `json:"mode"`
	Why  string `json:"why"` // why this mode
	Via  string `json:"apiVia,omitempty"`
	Up   bool   `json:"up"`
	// Ranges that lead to the other cluster now.
	Ranges []takenRange `json:"ranges,omitempty"`
}

// end is one end of the tunnel.
type end struct {
	cluster *cluster.Cluster
	peering **v1alpha1.Peering
	sent    *v1alpha1.ClusterNetwork // what this command wrote last of the other end
	ranges  []string                 // and which of its ranges it accepted
	routes  routeList                // of the cluster's nodes
}

func (p *peerRun) ends() []*end {
	return []*end{{cluster: p.consumer, peering: &p.atConsumer}, {cluster: p.provider, peering: &p.atProvider}}
}

// decideTunnel settles how the networks are joined.
func (p *peerRun) decideTunnel(ctx context.Context) (string, error) {
	var consumer, provider sighting
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) (err error) {
		if c == p.consumer {
			consumer, err = sight(ctx, c)
		} else {
			provider, err = sight(ctx, c)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	p.joining = chooseMode(p.wish.tunnel, p.atConsumer, p.atProvider, consumer, provider)
	return p.joining.String(), checkTunnel(p.joining, p.wish)
}

// sight looks for gateways in c.
func sight(ctx context.Context, c *cluster.Cluster) (sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelGateway})
	if apierrors.IsForbidden(err) {
		return sighting{hidden: true}, nil
	}
	if err != nil {
		return sighting{}, cluster.WrapError(c, "list the gateway nodes", err)
	}
	return sighting{gateways: len(list.Items)}, nil
}

// noteTunnel says how to get a tunnel when there is none that nobody refused.
func (p *peerRun) noteTunnel() {
	if p.joining.mode != "" {
		return
	}
	p.steps.Note("Pods do not reach pods of the other cluster. To join the networks, make a node of each cluster a gateway and peer again:")
	for _, c := range []*cluster.Cluster{p.consumer, p.provider} {
		p.steps.Note("  %s", c.Ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="))
	}
}

// awaitNetworks waits until each cluster has said what the other must know of its network, and tells it there.
func (p *peerRun) awaitNetworks(ctx context.Context) error {
	p.awaitRoutes(ctx)
	err := p.awaitTunnel(ctx, func() bool {
		return peerings.Knows(p.atConsumer, p.atProvider) && peerings.Knows(p.atProvider, p.atConsumer)
	})
	if err == nil {
		err = p.clearNetworkPending(ctx)
	}
	return p.tunnelStep("tunnel: the clusters know each other's network", "", err)
}

// awaitTunnelUp waits until both clusters say that packets pass. Meanwhile it keeps telling each what the other says,
// since ranges and aliases are agreed in turns.
func (p *peerRun) awaitTunnelUp(ctx context.Context) error {
	err := p.awaitTunnel(ctx, func() bool {
		return peerings.Holds(p.atConsumer, v1alpha1.ConditionTunnelUp) && peerings.Holds(p.atProvider, v1alpha1.ConditionTunnelUp)
	})
	if err := p.tunnelStep("tunnel: "+v1alpha1.ConditionTunnelUp, peerings.PathsInShort(p.atConsumer), err); err != nil {
		return err
	}
	p.noteRanges()
	return nil
}

func (p *peerRun) tunnelStep(name, result string, err error) error {
	if err != nil {
		p.steps.Failed(name)
		return err
	}
	p.steps.OK(name, result)
	return nil
}

// awaitTunnel keeps both Peerings up to date and each told of the other until done says so.
func (p *peerRun) awaitTunnel(ctx context.Context, done func() bool) error {
	ends := p.ends()
	err := p.followEnds(ctx, ends, func() (bool, error) {
		told := true
		for i, here := range ends {
			settled, err := p.tell(ctx, here, ends[1-i])
			if err != nil {
				return false, err
			}
			told = told && settled
		}
		if told && done() {
			return true, nil
		}
		c, what, _ := p.tunnelTrouble()
		p.steps.Progress("%s: %s", c.Role, what)
		return false, nil
	})
	if err == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	c, what, do := p.tunnelTrouble()
	return console.Problemf(fmt.Sprintf("%s `%s` walks the path and names the hop that fails.",
		console.Sentence(do), p.consumer.Ref().SpillwayWithRemote(p.provider.Ref(), "doctor", p.name)),
		"the tunnel is not up after %s; in %s %s", p.wish.timeout.Round(time.Second), c.Title(), what)
}

// tunnelTrouble says at which end the tunnel is not as it should be, and why.
func (p *peerRun) tunnelTrouble() (c *cluster.Cluster, what, do string) {
	types := []string{v1alpha1.ConditionTunnelUp}
	if peerings.Holds(p.atConsumer, v1alpha1.ConditionTunnelUp) {
		what, do = peerings.WhyNot(p.provider.Flags, p.atProvider, types)
		return p.provider, what, do
	}
	what, do = peerings.WhyNot(p.consumer.Flags, p.atConsumer, types)
	return p.consumer, what, do
}

// followEnds calls see at first and after each change at one of ends, until it returns true or an error.
func (p *peerRun) followEnds(ctx context.Context, ends []*end, see func() (bool, error)) error {
	type news struct {
		end     *end
		peering *v1alpha1.Peering // nil: gone
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	heard := make(chan news)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	tell := func(n news) (stop bool) {
		select {
		case heard <- n:
			return n.peering == nil
		case <-ctx.Done():
			return true
		}
	}
	for _, e := range ends {
		name := (*e.peering).Name
		group.Go(func() {
			err := cluster.WatchUntil(ctx, cluster.PeeringSource(e.cluster), cluster.ByName(name), func(found map[string]*v1alpha1.Peering) bool {
				return tell(news{end: e, peering: found["/"+name]})
			})
			if err != nil {
				tell(news{end: e, err: err})
			}
		})
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case n := <-heard:
			switch {
			case n.err != nil:
				return explainWatch(n.end.cluster, *n.end.peering, n.err)
			case n.peering == nil:
				return console.Problemf("Run the same command again.", "somebody deleted the Peering %q of %s meanwhile", (*n.end.peering).Name, n.end.cluster.Title())
			}
			*n.end.peering = n.peering
			if done, err := see(); done || err != nil {
				return err
			}
		}
	}
}

func explainWatch(c *cluster.Cluster, p *v1alpha1.Peering, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return cluster.WrapError(c, "watch Peering "+p.Name, err)
}

// tell writes what there's cluster says of its network into here's Peering, whole, as the controllers do afterwards, and accepts the
// ranges that are free here: who peers two clusters administers them. Nothing is written over somebody else's newer word, and
// nothing twice, so that the two can never contend. Not settled: somebody wrote at the same time.
func (p *peerRun) tell(ctx context.Context, here, there *end) (settled bool, err error) {
	local := peerings.LocalOf(*there.peering)
	if local == nil || peerings.LocalOf(*here.peering) == nil { // which CIDRs are free depends on both networks
		return true, nil
	}
	ranges := here.accept(ctx, local)
	if slices.Equal(ranges, here.ranges) {
		ranges = nil
	}
	if peerings.Knows(*here.peering, *there.peering) || equality.Semantic.DeepEqual(here.sent, local) {
		if ranges == nil {
			return true, nil
		}
		local = nil
	}
	name := (*here.peering).Name
	data, err := peeringclient.NetworkPatch(*here.peering, local, ranges)
	if err != nil {
		return false, fmt.Errorf("encode the network of %s: %w", there.cluster.Context, err)
	}
	got, err := here.cluster.Peerings.Patch(ctx, name, types.MergePatchType, data, metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork})
	switch {
	case apierrors.IsConflict(err), apierrors.IsNotFound(err):
		return false, nil // the watch tells what happened
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil:
		return false, ctx.Err()
	case err != nil:
		return false, cluster.WrapError(here.cluster, "write the peer's network into Peering "+name, err)
	}
	p.steps.Changed = true
	*here.peering = got
	if local != nil {
		here.sent = local
	}
	if ranges != nil {
		here.ranges = ranges
	}
	return true, nil
}

// outcomeOfTunnel describes the tunnel for machines; nil: the command did not come so far.
func (p *peerRun) outcomeOfTunnel() *Joined {
	if p.joining.why == "" {
		return nil
	}
	j := &Joined{Mode: string(p.joining.mode), Why: p.joining.why}
	if j.Mode == "" {
		j.Mode = string(v1alpha1.TunnelModeOff)
	}
	if p.atConsumer != nil {
		j.Up = p.joining.joins() && peerings.Holds(p.atConsumer, v1alpha1.ConditionTunnelUp)
		if j.Up {
			j.Ranges = append(takenBy("consumer", p.atConsumer), takenBy("provider", p.atProvider)...)
		}
		if p.atConsumer.Spec.API != nil {
			j.Via = string(p.atConsumer.Spec.API.Via)
		}
	}
	return j
}
