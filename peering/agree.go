package peering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// fieldManagerNetwork is the field manager of spec.tunnel.remote.
const fieldManagerNetwork = "spillway-network"

// retryInterval is the requeue delay after a failure that no event may resolve, for example while no CIDR is free.
const retryInterval = 15 * time.Second

// Result is the outcome of reconciling the tunnel of one Peering.
type Result struct {
	Syncing        bool // this cluster's network has not been discovered yet
	Cluster        network.Surroundings
	LocalCIDRs     network.Own
	announced      *v1alpha1.ClusterNetwork // the peer's current announcement; nil if there is none
	RemoteErr      error                    // why the peer's network was rejected
	aliases        []address.Alias          // the aliases in effect for the peer's CIDRs
	AliasErr       error                    // why a CIDR of the peer has no usable alias
	takenCIDRs     []string                 // CIDRs that the peer must not use as aliases for this cluster
	openShortcuts  []string                 // the peer's accepted shortcuts to local pods
	KeysErr        error                    // why the tunnel keys are unavailable
	annotateFailed bool                     // the gateways could not be published to the agents
	Pending        bool                     // `spillway peer` has yet to write the peer's network
}

// Reconcile updates spec.tunnel of a Peering with the network that the peer announces and with aliases for its CIDRs.
// It writes only on change and returns the updated Peering. It returns an error only for a conflict with a concurrent
// write; other failures are reported in the Result.
func (c *Controller) Reconcile(ctx context.Context, p *v1alpha1.Peering) (*v1alpha1.Peering, Result, error) {
	if !network.Joined(&p.Spec) || p.DeletionTimestamp != nil {
		delete(c.network.aliases, p.Name)
		if network.External(&p.Spec) && p.Spec.Borrow != nil {
			c.updateKnownCIDRs()
		}
		return p, Result{}, nil
	}
	c.ensureStarted()
	if !c.network.hasSynced() || p.Spec.Share != nil && !c.caches.Synced() {
		return p, Result{Syncing: true}, nil
	}
	result := Result{Cluster: c.network.clusterInfo()}
	result.Cluster.Outside = slices.DeleteFunc(result.Cluster.Outside, c.isPeerAddress)
	result.LocalCIDRs = result.Cluster.Ranges()
	result.LocalCIDRs.Beyond = transitCIDRs(p, c.peerings.List(), c.cfg.Nodes.Busy, c.needsHairpin(p))
	result.announced, result.RemoteErr = c.announcedNetwork(p)
	if result.RemoteErr == nil && result.announced != nil {
		result.RemoteErr = c.checkKeys(ctx, p, result.announced)
	}
	result.Pending = isNetworkPending(p)
	if result.announced != nil && result.RemoteErr == nil && !apiequality.Semantic.DeepEqual(p.Spec.Tunnel.Remote, result.announced) {
		updated, err := c.writeRemote(ctx, p, result.announced)
		if isConflict(err) {
			return p, result, err
		}
		if err != nil {
			result.RemoteErr = err
		} else {
			p = updated
		}
	}
	if !network.Joined(&p.Spec) || p.Spec.Tunnel.Remote == nil {
		return p, result, nil
	}
	if err := network.CheckRanges(p.Spec.Tunnel.Remote); err != nil {
		result.RemoteErr = errors.Join(result.RemoteErr, fmt.Errorf("%w: %w", network.ErrRefused, err)) // it was edited manually
		return p, result, nil
	}
	if result.RemoteErr == nil {
		result.RemoteErr = c.checkKeys(ctx, p, p.Spec.Tunnel.Remote) // it may have been edited manually
	}
	return c.allocateAliases(ctx, p, result)
}

// allocateAliases is the last step of Reconcile, for a Peering whose spec.tunnel.remote has valid CIDRs.
func (c *Controller) allocateAliases(ctx context.Context, p *v1alpha1.Peering, result Result) (*v1alpha1.Peering, Result, error) {
	occupied := c.occupiedCIDRs(p, &result)
	allocated := network.Allocate(p, occupied, c.cfg.Network.AliasPools)
	result.AliasErr, result.takenCIDRs = errors.Join(allocated.Err, occupied.Clash()), occupied.Named()
	if allocated.Write {
		updated, err := c.writeAliases(ctx, p, allocated.Apply)
		if isConflict(err) {
			return p, result, err
		}
		if err != nil {
			result.AliasErr = err
		} else {
			p = updated
		}
	}
	c.network.aliases[p.Name] = allocated.All
	applied := network.ParseAliases(p.Spec.Tunnel.Aliases)
	result.aliases = slices.DeleteFunc(slices.Clone(allocated.All), func(s address.Alias) bool { return !slices.Contains(applied, s) })
	return p, result, nil
}

// isPeerAddress reports whether addr is in an alias of any peer. Such endpoints are ignored, so that creating an
// endpoint cannot force an alias to move.
func (c *Controller) isPeerAddress(result netip.Addr) bool {
	return slices.ContainsFunc(c.peerings.List(), func(p *v1alpha1.Peering) bool {
		return p.Spec.Tunnel != nil && slices.ContainsFunc(network.ParseAliases(p.Spec.Tunnel.Aliases), func(alias address.Alias) bool { return alias.As.Contains(result) })
	})
}

func (c *Controller) ensureStarted() {
	c.network.start.Do(func() { c.wg.Go(func() { c.network.run(c.ctx) }) })
}

// updateKnownCIDRs records the CIDRs that cannot contain a peer's pods, for Peerings with tunnel mode External.
func (c *Controller) updateKnownCIDRs() {
	c.ensureStarted()
	if c.network.hasSynced() {
		c.network.knownCIDRs = c.network.clusterInfo().Certain()
	}
}

// checkKeys returns an error if the peer announces a WireGuard key that belongs to this cluster or to another peer.
func (c *Controller) checkKeys(ctx context.Context, p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork) error {
	localKeys, err := c.network.keys.ensure(ctx)
	if err != nil {
		return nil // UpdateStatus reports this error
	}
	return network.KeyTaken(p, remote, localKeys, c.peerings.List())
}

// announcedNetwork returns the network that the peer currently announces, or nil. A consumer reads it from the
// provider's Peering, and a provider from a ConfigMap of the tenant. The error wraps network.ErrInvalidNetwork.
func (c *Controller) announcedNetwork(p *v1alpha1.Peering) (*v1alpha1.ClusterNetwork, error) {
	if isNetworkPending(p) {
		return nil, nil
	}
	if l := c.links[p.Name]; l != nil && p.Spec.Borrow != nil {
		if s := l.State(); s.Remote != nil && s.Remote.Spec.ClusterID == c.cfg.ClusterID && s.Remote.Status.Tunnel != nil &&
			s.Remote.Status.Tunnel.Local != nil {
			n := s.Remote.Status.Tunnel.Local.DeepCopy()
			return n, network.Check(n)
		}
	}
	if p.Spec.Share == nil {
		return nil, nil
	}
	configMap, ok := c.caches.Requests.Get(tenant.Tenant{Peering: p.Name}.Namespace(), v1alpha1.NetworkConfigMap)
	if !ok || configMap.Labels[v1alpha1.LabelTenant] != p.Spec.ClusterID {
		return nil, nil
	}
	return network.Parse(configMap.Data[v1alpha1.NetworkKey])
}

// isNetworkPending reports whether `spillway peer` is about to write the first spec.tunnel.remote of a Peering with a tunnel.
func isNetworkPending(p *v1alpha1.Peering) bool {
	return p.Spec.Tunnel.Remote == nil && metav1.HasAnnotation(p.ObjectMeta, v1alpha1.AnnotationNetworkPending)
}

// occupiedCIDRs returns the CIDRs that aliases for the peer must avoid. It also records in result which of the peer's
// shortcuts are accepted.
func (c *Controller) occupiedCIDRs(p *v1alpha1.Peering, result *Result) network.Occupied {
	o := network.Occupied{
		Own: slices.Concat(result.LocalCIDRs.All(), result.Cluster.Reserved), Routed: result.Cluster.Routed, SeenAs: network.OwnAliases(p),
		Taken: network.Prefixes(p.Spec.Tunnel.Remote.TakenRanges), GiveWay: network.GivesWay(c.cfg.ClusterID, p.Spec.ClusterID), All: c.peerings.List(),
	}
	for _, other := range o.All {
		if other.Name == p.Name || !network.Joined(&other.Spec) {
			continue
		}
		aliases, ok := c.network.aliases[other.Name]
		if !ok {
			aliases = network.ParseAliases(other.Spec.Tunnel.Aliases)
		}
		for _, result := range aliases {
			o.Used = append(o.Used, result.As)
		}
		o.Besides = append(o.Besides, network.OwnAliases(other)...)
	}
	o.Conflict = network.Conflicts(p, o.All)
	result.openShortcuts, o.Crowded = o.Open(p, o.All, result.LocalCIDRs)
	return o
}

// writeRemote replaces all of spec.tunnel.remote.
func (c *Controller) writeRemote(ctx context.Context, p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork) (*v1alpha1.Peering, error) {
	patch, err := peeringclient.NetworkPatch(p, remote, nil)
	if err != nil {
		return nil, err
	}
	updated, err := c.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManagerNetwork})
	if err != nil {
		return nil, fmt.Errorf("patch spec.tunnel.remote of Peering %s: %w", p.Name, err)
	}
	c.cfg.Log.Info("network of peer changed", zap.String("peer", p.Name), zap.Int("gateways", len(remote.Gateways)), zap.Int("ranges", len(remote.Ranges)))
	return updated, nil
}

func (c *Controller) writeAliases(ctx context.Context, p *v1alpha1.Peering, aliases []v1alpha1.Alias) (*v1alpha1.Peering, error) {
	patch, err := network.AliasPatch(p, aliases)
	if err != nil {
		return nil, err
	}
	updated, err := c.client.Patch(ctx, p.Name, types.ApplyPatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerAddress})
	if err != nil {
		return nil, fmt.Errorf("apply spec.tunnel.aliases of Peering %s: %w", p.Name, err)
	}
	return updated, nil
}

// UpdateStatus fills in status.tunnel from result, leaving the paths to the gateways. It creates missing tunnel keys,
// publishes the gateways to the agents, and records failures of either in result.
func (c *Controller) UpdateStatus(ctx context.Context, p *v1alpha1.Peering, result *Result, status *v1alpha1.PeeringStatus) {
	if !network.Joined(&p.Spec) {
		status.Tunnel = nil
		return
	}
	if result.Syncing {
		return
	}
	if err := c.network.keys.publishGateways(ctx, result.Cluster.GatewayNodes()); err != nil {
		c.cfg.Log.Warn("failed to publish gateways to agents", zap.Error(err))
		result.annotateFailed = true
	}
	var keys []string
	if keys, result.KeysErr = c.network.keys.ensure(ctx); keys == nil {
		return
	}
	local := result.Cluster.Local(&p.Spec, result.LocalCIDRs, keys)
	for _, s := range result.aliases {
		local.Aliases = append(local.Aliases, v1alpha1.Alias{Range: s.Range.String(), As: s.As.String()})
		local.SeenRanges = append(local.SeenRanges, s.Range.String())
	}
	local.TakenRanges, local.TakesOthers = result.takenCIDRs, poolHasCapacity(c.cfg.Network.AliasPools)
	local.Shortcuts, local.OpenShortcuts = network.Told(network.Wanted(p, c.peerings.List())), result.openShortcuts
	open := openPorts(p.Spec.Borrow, status.Tunnel)
	if status.Tunnel == nil {
		status.Tunnel = &v1alpha1.TunnelStatus{}
	}
	status.Tunnel.OpenPorts, status.Tunnel.PodSource = open, string(c.network.podCIDRs.source())
	if !apiequality.Semantic.DeepEqual(status.Tunnel.Local, local) {
		status.Tunnel.Local = local
	}
	status.Tunnel.APIAddress = network.APIAddress(&p.Spec)
}

// openPorts returns which ports of this cluster's endpoints the peer may reach. Peerings that predate
// spec.borrow.openPorts keep all ports open.
func openPorts(borrow *v1alpha1.Borrow, before *v1alpha1.TunnelStatus) v1alpha1.OpenPorts {
	switch {
	case borrow != nil && borrow.OpenPorts != "":
		return borrow.OpenPorts
	case borrow == nil, before == nil:
		return v1alpha1.OpenPortsService
	}
	return cmp.Or(before.OpenPorts, v1alpha1.OpenPortsAll)
}

// isConflict reports whether the object was changed or deleted concurrently.
func isConflict(err error) bool { return apierrors.IsConflict(err) || apierrors.IsNotFound(err) }

// RequeueAfter returns the delay after which to reconcile again without an event, or 0 for no requeue.
func (result Result) RequeueAfter() time.Duration {
	switch {
	case result.Syncing:
		return pollInterval
	case result.AliasErr != nil || result.RemoteErr != nil || result.KeysErr != nil || result.annotateFailed:
		return retryInterval
	}
	return 0
}
