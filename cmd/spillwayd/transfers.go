//go:build linux

package main

import (
	"cmp"
	"context"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/transfer/controller"
	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider"
)

// transferOptions are the flags of volume transfers.
type transferOptions struct {
	image, pullPolicy string
	pullSecrets       []string
	hostNetwork       bool
}

func (o *transferOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.image, "mover-image", "", "image of spillwayd for the movers of VolumeTransfers (default: PVCs are not moved)")
	f.StringVar(&o.pullPolicy, "mover-image-pull-policy", string(corev1.PullIfNotPresent), "IfNotPresent, Always or Never")
	f.StringSliceVar(&o.pullSecrets, "mover-image-pull-secret", nil,
		"name of an image pull Secret that the movers use if their namespace has it; can be repeated")
	f.BoolVar(&o.hostNetwork, "host-network", false,
		"this process runs on the host network, so the movers' NetworkPolicies admit any source to their control port")
}

func (o *transferOptions) enabled() bool { return o.image != "" }

// newController returns a function that runs VolumeTransfers until its context is done. Without an image it returns at
// once.
func (o *transferOptions) newController(cfg peering.Config, nodes *provider.Nodes, events record.EventRecorder) (
	run func(context.Context), err error,
) {
	if !o.enabled() {
		return func(context.Context) {}, nil
	}

	transfers, errTransfers := client.NewVolumeTransfers(cfg.REST)
	migrations, errMigrations := client.NewMigrations(cfg.REST)
	peerings, errPeerings := client.New(cfg.REST)
	if err := cmp.Or(errTransfers, errMigrations, errPeerings); err != nil {
		return nil, err
	}

	return controller.New(controller.Config{
		Client: cfg.Client, Transfers: transfers, Migrations: migrations, Peerings: peerings,
		Tenant: nodes.Tenant, Events: events, Log: cfg.Log,
		Movers: movers.New(movers.Config{
			Client: cfg.Client, Image: o.image, ImagePullPolicy: corev1.PullPolicy(o.pullPolicy), ImagePullSecrets: o.pullSecrets,
			HostNetwork: o.hostNetwork,
		}),
	}).Run, nil
}
