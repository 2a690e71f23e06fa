package netcontroller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// fieldManagerNetwork is the field manager of spec.tunnel.remote.
const fieldManagerNetwork = "spillway-network"

// retryInterval is the requeue delay after a failure that no event may resolve, for example while no CIDR is free.
const retryInterval = 15 * time.Second

// syncPollInterval is the requeue delay while the caches sync.
const syncPollInterval = 300 * time.Millisecond

// VirtualNodes is the part of peering.VirtualNodes that determines which routes offloaded pods need.
type VirtualNodes interface {
	// Outside returns the sorted external endpoints that offloaded pods may use, or false until they are known.
	Outside() ([]netip.Addr, bool)
	// Busy reports whether any pod runs in the peer or is scheduled to it.
	Busy(peer string) bool
}

// Config configures a Controller. All fields are required.
type Config struct {
	// REST, Client and PeeringClient reach this cluster's API server.
	REST          *rest.Config
	Client        kubernetes.Interface
	PeeringClient peeringclient.Peerings
	ClusterID     string
	Network       network.Config
	Nodes         VirtualNodes
	// Caches provides the nodes, the pods and the tenants' ConfigMaps. The caller must forward its events to
	// NodeChanged and PodChanged.
	Caches *tenant.Caches
	// Peerings lists this cluster's cached Peerings.
	Peerings func() []*v1alpha1.Peering
	// RemotePeering returns the provider's Peering for this cluster, given the name of the local one, or nil.
	RemotePeering func(name string) *v1alpha1.Peering
	// Go calls run in a goroutine, with a context that the caller cancels on shutdown. It is called at most once,
	// when a Peering first needs network discovery.
	Go func(run func(context.Context))
	// OnChange is called when the Peerings with a tunnel need another reconcile. It must not block.
	OnChange func()
	// Event records an Event on a Peering.
	Event func(p *v1alpha1.Peering, eventType, reason, message string)
	Log   *zap.Logger
}

// Controller reconciles the tunnels of one cluster. NodeChanged, PodChanged and BusyPeers are safe for concurrent
// use. The other methods must be called from a single goroutine, the worker.
type Controller struct {
	cfg       Config
	discovery *networkDiscovery
	startOnce sync.Once

	aliases    map[string][]address.Alias // the peer's aliases from the last reconcile, by Peering name
	networks   map[string][]address.Alias // the same for the tenant's networks
	announced  []v1alpha1.NetworkRange    // this cluster's CIDRs from the last reconcile of any Peering
	knownCIDRs []netip.Prefix
}

// New returns a Controller. It starts no watches until a Peering needs them.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, aliases: map[string][]address.Alias{}, networks: map[string][]address.Alias{}}
	c.discovery = newNetworkDiscovery(&c.cfg)
	return c
}

// NodeChanged handles a node event. before is nil for an add, and current is nil for a delete.
func (c *Controller) NodeChanged(before, current *corev1.Node) {
	c.discovery.nodeChanged(before, current)
}

// PodChanged handles a pod event. pod is nil for a delete.
func (c *Controller) PodChanged(uid types.UID, pod *corev1.Pod) {
	c.discovery.podCIDRs.finder.SetPod(uid, pod)
}

// Forget drops the state of a deleted Peering.
func (c *Controller) Forget(name string) {
	delete(c.aliases, name)
	delete(c.networks, name)
	if len(c.tunnels()) == 0 {
		c.announced = nil
	}
}

// KnownCIDRs returns the CIDRs that belong to this cluster alone and so cannot contain a peer's pods. It is nil until
// a consumer's Peering with tunnel mode External has been reconciled with synced caches.
func (c *Controller) KnownCIDRs() []netip.Prefix { return c.knownCIDRs }

// Result is the outcome of reconciling the tunnel of one Peering.
type Result struct {
	Syncing        bool // this cluster's network has not been discovered yet
	Cluster        network.ClusterNetworkInfo
	LocalCIDRs     network.LocalCIDRs
	announced      *v1alpha1.ClusterNetwork // the peer's current announcement; nil if there is none
	RemoteErr      error                    // why the peer's network was rejected
	aliases        []address.Alias          // the aliases in effect for the peer's CIDRs
	AliasErr       error                    // why a CIDR of the peer has no usable alias
	takenCIDRs     []string                 // CIDRs that the peer must not use as aliases for this cluster
	openShortcuts  []string                 // the peer's accepted shortcuts to local pods
	KeysErr        error                    // why the tunnel keys are unavailable
	annotateFailed bool                     // the gateways could not be published to the agents
	rotating       bool                     // a rotation of this cluster's keys has yet to switch
	NetworkErrs    []string                 // why entries of borrow.networks and borrow.dnsZones are ignored
	Pending        bool                     // `spillway peer` has yet to write the peer's network
}

// Reconcile updates spec.tunnel of a Peering with the network that the peer announces and with aliases for its CIDRs.
// It writes only on change and returns the updated Peering. It returns an error only for a conflict with a concurrent
// write; other failures are reported in the Result.
func (c *Controller) Reconcile(ctx context.Context, p *v1alpha1.Peering) (*v1alpha1.Peering, Result, error) {
	if !network.HasTunnel(&p.Spec) || p.DeletionTimestamp != nil {
		c.Forget(p.Name)
		if network.External(&p.Spec) && p.Spec.Borrow != nil {
			c.updateKnownCIDRs()
		}
		return p, Result{}, nil
	}
	c.ensureStarted()
	if !c.discovery.hasSynced() || (p.Spec.Share != nil && !c.cfg.Caches.Synced()) {
		return p, Result{Syncing: true}, nil
	}
	result := Result{Cluster: c.discovery.clusterInfo()}
	result.Cluster.Outside = slices.DeleteFunc(result.Cluster.Outside, c.isPeerAddress)
	result.Cluster.Twins = twinIPs(c.cfg.Caches.Pods.List())
	result.LocalCIDRs = c.localCIDRs(result.Cluster)
	result.LocalCIDRs.Beyond = transitCIDRs(p, c.cfg.Peerings(), c.cfg.Nodes.Busy, c.needsHairpin(p))

	p, err := c.syncRemoteNetwork(ctx, p, &result)
	if err != nil {
		return p, result, err
	}
	if !network.HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil {
		return p, result, nil
	}
	if err := network.CheckRanges(p.Spec.Tunnel.Remote); err != nil {
		// it was edited manually
		result.RemoteErr = errors.Join(result.RemoteErr, fmt.Errorf("%w: %w", network.ErrInvalidNetwork, err))
		return p, result, nil
	}
	if result.RemoteErr == nil {
		result.RemoteErr = c.checkKeys(ctx, p, p.Spec.Tunnel.Remote) // it may have been edited manually
	}
	return c.allocateAliases(ctx, p, result)
}

// syncRemoteNetwork copies the network that the peer announces to spec.tunnel.remote, and returns the current Peering.
// It returns an error only for a conflict, and records other failures in result.
func (c *Controller) syncRemoteNetwork(ctx context.Context, p *v1alpha1.Peering, result *Result) (*v1alpha1.Peering, error) {
	result.announced, result.RemoteErr = c.announcedNetwork(p)
	if result.announced != nil && network.IsOutdated(result.announced, &p.Spec) {
		result.announced = nil
	}
	if result.RemoteErr == nil && result.announced != nil {
		result.RemoteErr = c.checkKeys(ctx, p, result.announced)
	}
	result.Pending = isNetworkPending(p)

	usable := result.announced != nil && result.RemoteErr == nil
	if !usable || apiequality.Semantic.DeepEqual(p.Spec.Tunnel.Remote, result.announced) {
		return p, nil
	}

	updated, err := c.writeRemote(ctx, p, result.announced)
	if isConflict(err) {
		return p, err
	}
	if err != nil {
		result.RemoteErr = err
		return p, nil
	}
	return updated, nil
}

// allocateAliases is the last step of Reconcile, for a Peering whose spec.tunnel.remote has valid CIDRs.
func (c *Controller) allocateAliases(ctx context.Context, p *v1alpha1.Peering, result Result) (*v1alpha1.Peering, Result, error) {
	occupied := c.occupiedCIDRs(p, &result)
	allocated := network.Allocate(p, occupied, c.cfg.Network.AliasPools)
	result.AliasErr = errors.Join(allocated.Err, occupied.Clash())
	result.takenCIDRs = occupied.TakenCIDRs()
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

	c.recordAliases(p, allocated.All)
	applied := network.ParseAliases(p.Spec.Tunnel.Aliases)
	result.aliases = slices.DeleteFunc(slices.Clone(allocated.All), func(s address.Alias) bool { return !slices.Contains(applied, s) })
	return p, result, nil
}

// isPeerAddress reports whether addr is in an alias of any peer. Such endpoints are ignored, so that creating an
// endpoint cannot force an alias to move.
func (c *Controller) isPeerAddress(addr netip.Addr) bool {
	return slices.ContainsFunc(c.cfg.Peerings(), func(p *v1alpha1.Peering) bool {
		return p.Spec.Tunnel != nil && slices.ContainsFunc(append(network.ParseAliases(p.Spec.Tunnel.Aliases), c.networkAliasesOf(p)...),
			func(alias address.Alias) bool { return alias.As.Contains(addr) })
	})
}

func (c *Controller) ensureStarted() {
	c.startOnce.Do(func() {
		c.discovery.podCIDRs.resume(c.tunnels())
		c.cfg.Go(c.discovery.run)
	})
}

func (c *Controller) updateKnownCIDRs() {
	c.ensureStarted()
	if c.discovery.hasSynced() {
		c.knownCIDRs = c.discovery.clusterInfo().ExclusiveCIDRs()
	}
}

// checkKeys returns an error if the peer announces a WireGuard key that belongs to this cluster or to another peer.
func (c *Controller) checkKeys(ctx context.Context, p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork) error {
	localKeys, err := c.discovery.keys.ensure(ctx)
	if err != nil {
		return nil // UpdateStatus reports this error
	}
	return network.KeyTaken(p, remote, slices.Concat(localKeys.Current, localKeys.Next), c.cfg.Peerings())
}

// announcedNetwork returns the network that the peer currently announces, or nil. A consumer reads it from the
// provider's Peering, and a provider from a ConfigMap of the tenant. The error wraps network.ErrInvalidNetwork.
func (c *Controller) announcedNetwork(p *v1alpha1.Peering) (*v1alpha1.ClusterNetwork, error) {
	if isNetworkPending(p) {
		return nil, nil
	}

	if p.Spec.Borrow != nil {
		remote := c.cfg.RemotePeering(p.Name)
		if remote != nil && remote.Spec.ClusterID == c.cfg.ClusterID && remote.Status.Tunnel != nil && remote.Status.Tunnel.Local != nil {
			n := remote.Status.Tunnel.Local.DeepCopy()
			return n, network.Check(n)
		}
	}

	if p.Spec.Share == nil || p.Spec.IsRevoked() { // the holder of a stolen credential may have written it
		return nil, nil
	}

	configMap, ok := c.cfg.Caches.Requests.Get(tenant.Tenant{Peering: p.Name}.Namespace(), v1alpha1.NetworkConfigMap)
	if !ok || configMap.Labels[v1alpha1.LabelTenant] != p.Spec.ClusterID {
		return nil, nil
	}
	return network.Parse(configMap.Data[v1alpha1.NetworkKey])
}

// isNetworkPending reports whether `spillway peer` is about to write the first spec.tunnel.remote of a Peering with a
// tunnel.
func isNetworkPending(p *v1alpha1.Peering) bool {
	return p.Spec.Tunnel.Remote == nil && metav1.HasAnnotation(p.ObjectMeta, v1alpha1.AnnotationNetworkPending)
}

// occupiedCIDRs returns the CIDRs that aliases for the peer must avoid. It also records in result which of the peer's
// shortcuts are accepted.
func (c *Controller) occupiedCIDRs(p *v1alpha1.Peering, result *Result) network.Occupied {
	o := network.Occupied{
		Own: slices.Concat(result.LocalCIDRs.All(), result.Cluster.Reserved), Routed: result.Cluster.Routed, SeenAs: network.OwnAliases(p),
		Taken:   network.Prefixes(p.Spec.Tunnel.Remote.TakenRanges),
		GiveWay: network.YieldsTo(c.cfg.ClusterID, p.Spec.ClusterID), All: c.cfg.Peerings(),
	}

	for _, other := range o.All {
		o.Besides = append(o.Besides, aliasCIDRs(c.networkAliasesOf(other))...)
		if other.Name == p.Name || !network.HasTunnel(&other.Spec) {
			continue
		}

		aliases, ok := c.aliases[other.Name]
		if !ok {
			aliases = network.ParseAliases(other.Spec.Tunnel.Aliases)
		}

		for _, alias := range aliases {
			o.Used = append(o.Used, alias.As)
		}
		o.Besides = append(o.Besides, network.OwnAliases(other)...)
	}

	o.Conflict = network.Conflicts(p, o.All)
	result.openShortcuts, o.Crowded = o.AcceptShortcuts(p, o.All, result.LocalCIDRs)
	return o
}

// writeRemote replaces all of spec.tunnel.remote.
func (c *Controller) writeRemote(ctx context.Context, p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork) (*v1alpha1.Peering, error) {
	patch, err := peeringclient.NetworkPatch(p, remote, nil)
	if err != nil {
		return nil, err
	}

	updated, err := c.cfg.PeeringClient.Patch(ctx, p.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: fieldManagerNetwork})
	if err != nil {
		return nil, fmt.Errorf("patch spec.tunnel.remote of Peering %s: %w", p.Name, err)
	}

	c.cfg.Log.Info("network of peer changed", zap.String("peer", p.Name), zap.Int("gateways", len(remote.Gateways)),
		zap.Int("ranges", len(remote.Ranges)))
	return updated, nil
}

func (c *Controller) writeAliases(ctx context.Context, p *v1alpha1.Peering, aliases []v1alpha1.Alias) (*v1alpha1.Peering, error) {
	patch, err := network.AliasPatch(p, aliases)
	if err != nil {
		return nil, err
	}
	updated, err := c.cfg.PeeringClient.Patch(ctx, p.Name, types.ApplyPatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerAddress})
	if err != nil {
		return nil, fmt.Errorf("apply spec.tunnel.aliases of Peering %s: %w", p.Name, err)
	}
	return updated, nil
}

// UpdateStatus fills in status.tunnel from result, leaving the paths to the gateways. It creates and rotates the tunnel
// keys, publishes the gateways to the agents, and records failures in result.
func (c *Controller) UpdateStatus(ctx context.Context, p *v1alpha1.Peering, result *Result, status *v1alpha1.PeeringStatus) {
	if !network.HasTunnel(&p.Spec) {
		status.Tunnel = nil
		return
	}
	if result.Syncing {
		return
	}
	if err := c.discovery.keys.publishGateways(ctx, result.Cluster.GatewayNodes()); err != nil {
		c.cfg.Log.Warn("failed to publish gateways to agents", zap.Error(err))
		result.annotateFailed = true
	}

	var keys network.Keys
	keys, result.KeysErr = c.discovery.keys.ensure(ctx)
	if keys.Current == nil {
		return
	}

	local := result.Cluster.Local(&p.Spec, result.LocalCIDRs, keys.Current)
	keys.Announce(local)
	for _, s := range result.aliases {
		local.Aliases = append(local.Aliases, v1alpha1.Alias{Range: s.Range.String(), As: s.As.String()})
		local.SeenRanges = append(local.SeenRanges, s.Range.String())
	}

	local.TakenRanges = result.takenCIDRs
	local.TakesOthers = poolHasCapacity(c.cfg.Network.AliasPools)
	local.Shortcuts = network.ShortcutsToAPI(network.DesiredShortcuts(p, c.cfg.Peerings()))
	local.OpenShortcuts = result.openShortcuts
	open := openPorts(p.Spec.Borrow, status.Tunnel)
	pods := openPods(p.Spec.Borrow, status.Tunnel)
	if status.Tunnel == nil {
		status.Tunnel = &v1alpha1.TunnelStatus{}
	}

	c.updateKeyStatus(ctx, p, result, status.Tunnel, local)
	status.Tunnel.OpenPorts = open
	status.Tunnel.OpenPods = pods
	status.Tunnel.PodSource = string(c.discovery.podCIDRs.source())
	c.announceNetworks(p, result, status.Tunnel, local)
	c.answerNetworks(p, result, status, local)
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

// openPods returns the value of status.tunnel.openPods. Peerings that predate spec.borrow.openPods open no pods.
func openPods(borrow *v1alpha1.Borrow, before *v1alpha1.TunnelStatus) v1alpha1.OpenPods {
	switch {
	case borrow != nil && borrow.OpenPods != "":
		return borrow.OpenPods
	case before == nil:
		return v1alpha1.OpenPodsNamespace
	}
	return before.OpenPods
}

// isConflict reports whether the object was changed or deleted concurrently.
func isConflict(err error) bool { return apierrors.IsConflict(err) || apierrors.IsNotFound(err) }

// RequeueAfter returns the delay after which to reconcile again without an event, or 0 for no requeue.
func (r Result) RequeueAfter() time.Duration {
	switch {
	case r.Syncing:
		return syncPollInterval
	case r.AliasErr != nil || r.RemoteErr != nil || r.KeysErr != nil || r.annotateFailed || r.rotating:
		return retryInterval
	}
	return 0
}
