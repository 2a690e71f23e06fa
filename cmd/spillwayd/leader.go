//go:build linux

package main

import (
	"context"
	"errors"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/controllers/clusterprofile"
	"github.com/spillway-dev/spillway/internal/controllers/placeholders"
	"github.com/spillway-dev/spillway/internal/controllers/residencylabels"
	"github.com/spillway-dev/spillway/internal/controllers/twindisks"
	"github.com/spillway-dev/spillway/internal/cost/meter"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/admission"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider"
)

// runControllers wires the leader's controllers, and runs them until ctx is done. It returns when all have stopped, so
// that none outlives the Lease. webhook and kubelets may be nil.
func (o *controllerOptions) runControllers(ctx context.Context, webhook *admission.Server, kubelets *kubeletAPI, cfg peering.Config) error {
	defer markLeader()()
	events := record.NewBroadcaster()
	events.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: cfg.Client.CoreV1().Events("")})
	defer events.Shutdown()

	recorder := events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "spillway"})
	costs := meter.New(meter.Config{ConfigMaps: cfg.Client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace), Now: serverclock.Home.Now, Log: cfg.Log})
	var peerings *peering.Controller
	nodes := provider.NewNodes(provider.Config{
		Client: cfg.Client, ClusterID: cfg.ClusterID, Rules: policyRules{cfg.Policies}, Log: cfg.Log,
		VolumeNamespace: v1alpha1.SystemNamespace, PodName: os.Getenv("POD_NAME"), Kubelet: kubelets.newServer(), InternalIP: o.kubelet.internalIP,
		Changed: func(peer string) { peerings.Wake(peer) }, WatchPods: costs.WatchPods, Events: recorder,
	})
	cfg.Nodes = virtualNodes{nodes, costs}
	cfg.OnPeeringChange = costs.OnPeeringChange
	cfg.Events = recorder
	peerings, err := peering.New(cfg)
	if err != nil {
		return err
	}
	placer, errPlacer := newPlacer(cfg, peerings, nodes, recorder, placerFeatures{webhook: webhook != nil, transfers: o.transfers.enabled()})
	runTransfers, errTransfers := o.transfers.newController(cfg, nodes, recorder)
	profiles, errProfiles := clusterprofile.New(cfg.REST, cfg.Client, cfg.Log)
	runUsage, errUsage := o.usage.newServer(cfg, peerings)
	peeringClient, errClient := peeringclient.New(cfg.REST)
	if err := errors.Join(errPlacer, errTransfers, errProfiles, errUsage, errClient); err != nil {
		return err
	}

	controllers := []func(context.Context){
		peerings.RunPeerings, // Peerings: links to peers, tenants, offers and the tunnel's configuration
		peerings.RunPolicies, // the status of OffloadPolicies, and pods that violate them
		peerings.RunServices, // ServiceExports and ServiceImports
		placer.Run,           // bursts, take-backs and Migrations; it starts when first needed
		runTransfers,         // VolumeTransfers
		profiles.Run,         // ClusterProfiles
		costs.Run,            // the cost of offloaded pods
		runUsage,             // kubelet metrics for tenants
		residencylabels.New(cfg.Client, peeringClient, cfg.Log).Run,     // the labels that admission policies select by
		twindisks.New(cfg.Client, peeringClient, recorder, cfg.Log).Run, // the disks of deleted twin PVCs
		func(ctx context.Context) { o.network.runGateways(ctx, cfg, recorder) },
	}
	if o.transfers.enabled() { // the capacity that tenants' transfers have reserved
		controllers = append(controllers, placeholders.New(cfg.Client, peerings.Shares(), o.transfers.image, cfg.Log).Run)
	}
	if webhook != nil {
		controllers = append(controllers, webhook.Register, func(ctx context.Context) { webhook.EnforceShares(ctx, peerings.Shares()) })
	}
	ready := make(chan struct{})
	loop.RunAll(ctx,
		func(ctx context.Context) { nodes.Run(ctx, ready) }, // virtual nodes and the reflector, which the others call
		func(ctx context.Context) {
			<-ready
			defer cfg.Policies.Notify(nodes.RulesChanged)()
			loop.RunAll(ctx, controllers...)
		})
	return nil
}
