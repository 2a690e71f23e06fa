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

// TunnelResult is the part of Result that describes the tunnel.
type TunnelResult struct {
	Mode string `json:"mode"`
	Why  string `json:"why"` // why this mode was chosen
	Via  string `json:"apiVia,omitempty"`
	Up   bool   `json:"up"`
	// Ranges are the CIDRs that each cluster routes to the other.
	Ranges []routedCIDR `json:"ranges,omitempty"`
}

// tunnelEnd is one cluster's side of the tunnel.
type tunnelEnd struct {
	cluster      *cluster.Cluster
	peering      **v1alpha1.Peering
	sentNetwork  *v1alpha1.ClusterNetwork // the peer's network as this command last wrote it
	sentAccepted []string                 // the accepted CIDRs that this command last wrote
	routes       routeList                // of the cluster's nodes
}

// ends returns the ends in the clusters that the command has access to.
func (p *peerRun) ends() []*tunnelEnd {
	ends := []*tunnelEnd{{cluster: p.consumer, peering: &p.consumerPeering}, {cluster: p.provider, peering: &p.providerPeering}}
	return slices.DeleteFunc(ends, func(e *tunnelEnd) bool { return e.cluster == nil })
}

// decideTunnel chooses the tunnel mode.
func (p *peerRun) decideTunnel(ctx context.Context) (string, error) {
	var consumer, provider gatewayInfo
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) (err error) {
		if c == p.consumer {
			consumer, err = countGateways(ctx, c)
		} else {
			provider, err = countGateways(ctx, c)
		}
		return err
	})
	if err != nil {
		return "", err
	}

	p.tunnel = chooseMode(p.options.tunnel, p.consumerPeering, p.providerPeering, consumer, provider)
	return p.tunnel.String(), checkTunnel(p.tunnel, p.options)
}

func countGateways(ctx context.Context, c *cluster.Cluster) (gatewayInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelGateway})
	if apierrors.IsForbidden(err) {
		return gatewayInfo{forbidden: true}, nil
	}
	if err != nil {
		return gatewayInfo{}, cluster.WrapError(c, "list the gateway nodes", err)
	}
	return gatewayInfo{gateways: len(list.Items)}, nil
}

// printTunnelHint explains how to get a tunnel if no mode was configured and none could be chosen.
func (p *peerRun) printTunnelHint() {
	if p.tunnel.mode != "" || p.provider == nil {
		return
	}
	p.steps.Note("Pods do not reach pods of the other cluster. To join the networks, make a node of each cluster a gateway and peer again:")
	for _, c := range []*cluster.Cluster{p.consumer, p.provider} {
		p.steps.Note("  %s", c.Ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="))
	}
}

// printDoctorHint suggests the check with real pods, which finds what the tunnel's own probes cannot.
func (p *peerRun) printDoctorHint() {
	if !p.tunnel.usesTunnel() || p.provider == nil {
		return
	}
	p.steps.Headline("Before you rely on it, test each pool with a real pod:\n  %s",
		p.consumer.Ref().SpillwayWithRemote(p.provider.Ref(), "doctor", p.name, "--pods"))
}

// waitForNetworks waits until each cluster has published its network, and copies it to the other cluster's Peering.
func (p *peerRun) waitForNetworks(ctx context.Context) error {
	p.waitForRoutes(ctx)
	err := p.syncNetworksUntil(ctx, func() bool {
		return peerings.HasNetworkOf(p.consumerPeering, p.providerPeering) && peerings.HasNetworkOf(p.providerPeering, p.consumerPeering)
	})
	if err == nil {
		err = p.clearNetworkPending(ctx)
	}
	return p.recordStep("tunnel: the clusters know each other's network", "", err)
}

// waitForTunnelUp waits until both clusters report TunnelUp. It keeps copying the networks, because agreeing on CIDRs
// and aliases takes several rounds.
func (p *peerRun) waitForTunnelUp(ctx context.Context) error {
	err := p.waitForHandshake(ctx, func() bool {
		return peerings.IsConditionTrue(p.consumerPeering, v1alpha1.ConditionTunnelUp) &&
			peerings.IsConditionTrue(p.providerPeering, v1alpha1.ConditionTunnelUp)
	})
	if err := p.recordStep("tunnel: "+v1alpha1.ConditionTunnelUp, peerings.SummarizePaths(p.consumerPeering), err); err != nil {
		return err
	}
	p.printRoutedCIDRs()
	return nil
}

func (p *peerRun) recordStep(name, result string, err error) error {
	if err != nil {
		p.steps.Failed(name)
		return err
	}
	p.steps.OK(name, result)
	return nil
}

// syncNetworksUntil watches both Peerings and copies each cluster's network to the other, until done returns true.
func (p *peerRun) syncNetworksUntil(ctx context.Context, done func() bool) error {
	ends := p.ends()
	err := p.watchEnds(ctx, ends, func() (bool, error) {
		synced := true
		for i, target := range ends {
			settled, err := p.syncNetwork(ctx, target, ends[1-i])
			if err != nil {
				return false, err
			}
			synced = synced && settled
		}

		if synced && done() {
			return true, nil
		}

		c, reason, _ := p.tunnelProblem()
		p.steps.Progress("%s: %s", c.Role, reason)
		return false, nil
	})
	if err == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	if problem, action := p.diagnoseUnreachable(ctx); problem != "" {
		return console.Problemf(action, "the tunnel is not up after %s: %s", p.options.timeout.Round(time.Second), problem)
	}

	c, reason, action := p.tunnelProblem()
	return console.Problemf(fmt.Sprintf("%s `%s` checks the path and names the hop that fails.",
		console.Sentence(action), p.consumer.Ref().SpillwayWithRemote(p.provider.Ref(), "doctor", p.name)),
		"the tunnel is not up after %s; in %s %s", p.options.timeout.Round(time.Second), c.Title(), reason)
}

// tunnelProblem returns the cluster whose tunnel is not up, with the reason and a suggested action.
func (p *peerRun) tunnelProblem() (c *cluster.Cluster, reason, action string) {
	types := []string{v1alpha1.ConditionTunnelUp}
	if peerings.IsConditionTrue(p.consumerPeering, v1alpha1.ConditionTunnelUp) {
		reason, action = peerings.ExplainNotReady(p.provider.Flags, p.providerPeering, types)
		return p.provider, reason, action
	}
	reason, action = peerings.ExplainNotReady(p.consumer.Flags, p.consumerPeering, types)
	return p.consumer, reason, action
}

// watchEnds calls onChange initially and after each change to the Peering of one of ends, until it returns true or an
// error.
func (p *peerRun) watchEnds(ctx context.Context, ends []*tunnelEnd, onChange func() (bool, error)) error {
	type event struct {
		end     *tunnelEnd
		peering *v1alpha1.Peering // nil if deleted
		err     error
	}

	ctx, cancel := context.WithCancel(ctx)
	events := make(chan event)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	send := func(n event) (stop bool) {
		select {
		case events <- n:
			return n.peering == nil
		case <-ctx.Done():
			return true
		}
	}

	for _, e := range ends {
		name := (*e.peering).Name
		group.Go(func() {
			err := cluster.WatchUntil(ctx, cluster.PeeringSource(e.cluster), cluster.ByName(name),
				func(found map[string]*v1alpha1.Peering) bool {
					return send(event{end: e, peering: found["/"+name]})
				})
			if err != nil {
				send(event{end: e, err: err})
			}
		})
	}

	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case n := <-events:
			switch {
			case n.err != nil:
				return wrapWatchError(n.end.cluster, *n.end.peering, n.err)
			case n.peering == nil:
				return console.Problemf("Run the same command again.",
					"the Peering %q of %s was deleted while the command was running", (*n.end.peering).Name, n.end.cluster.Title())
			}

			*n.end.peering = n.peering
			if done, err := onChange(); done || err != nil {
				return err
			}
		}
	}
}

func wrapWatchError(c *cluster.Cluster, p *v1alpha1.Peering, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return cluster.WrapError(c, "watch Peering "+p.Name, err)
}

// syncNetwork copies source's whole network into target's Peering, as the controllers do later. It also accepts the
// CIDRs that are free in target, because the user who peers two clusters administers both.
//
// It never overwrites a newer revision or repeats a write, so it cannot fight with the controllers. settled is false
// after a concurrent write.
func (p *peerRun) syncNetwork(ctx context.Context, target, source *tunnelEnd) (settled bool, err error) {
	local := peerings.LocalNetwork(*source.peering)
	if local == nil || peerings.LocalNetwork(*target.peering) == nil { // which CIDRs are free depends on both networks
		return true, nil
	}

	accepted := target.acceptableCIDRs(ctx, local)
	if slices.Equal(accepted, target.sentAccepted) {
		accepted = nil
	}

	if peerings.HasNetworkOf(*target.peering, *source.peering) || equality.Semantic.DeepEqual(target.sentNetwork, local) {
		if accepted == nil {
			return true, nil
		}
		local = nil
	}

	name := (*target.peering).Name
	data, err := peeringclient.NetworkPatch(*target.peering, local, accepted)
	if err != nil {
		return false, fmt.Errorf("encode the network of %s: %w", source.cluster.Context, err)
	}

	got, err := target.cluster.Peerings.Patch(ctx, name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork})
	switch {
	case apierrors.IsConflict(err), apierrors.IsNotFound(err):
		return false, nil // the watch reports the change
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil:
		return false, ctx.Err()
	case err != nil:
		return false, cluster.WrapError(target.cluster, "write the peer's network into Peering "+name, err)
	}

	p.steps.Changed = true
	*target.peering = got
	if local != nil {
		target.sentNetwork = local
	}
	if accepted != nil {
		target.sentAccepted = accepted
	}
	return true, nil
}

// tunnelResult returns nil if the command failed before it chose a mode.
func (p *peerRun) tunnelResult() *TunnelResult {
	if p.tunnel.reason == "" {
		return nil
	}

	j := &TunnelResult{Mode: string(p.tunnel.mode), Why: p.tunnel.reason}
	if j.Mode == "" {
		j.Mode = string(v1alpha1.TunnelModeOff)
	}

	if p.consumerPeering != nil {
		j.Up = p.tunnel.usesTunnel() && peerings.IsConditionTrue(p.consumerPeering, v1alpha1.ConditionTunnelUp)
		if j.Up {
			j.Ranges = append(routedCIDRs("consumer", p.consumerPeering), routedCIDRs("provider", p.providerPeering)...)
		}
		if p.consumerPeering.Spec.API != nil {
			j.Via = string(p.consumerPeering.Spec.API.Via)
		}
	}

	return j
}
