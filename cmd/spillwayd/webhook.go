//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/admission"
	"github.com/spillway-dev/spillway/peering/offload"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// inClusterWebhookAddress is the default of --webhook-address in a cluster. The webhook's Service targets it.
const inClusterWebhookAddress = ":9443"

// webhookOptions are the flags of the webhook that steers pods.
type webhookOptions struct {
	address, url string
	listener     net.Listener // set with --one-port; overrides address
}

func (o *webhookOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.address, "webhook-address", "",
		"serve the admission webhook for new pods on this address (default: "+inClusterWebhookAddress+
			" in a cluster; otherwise off, and OffloadPolicies do not apply to new pods)")
	f.StringVar(&o.url, "webhook-url", "",
		"URL at which the API server reaches webhook-address, for example https://192.0.2.7:9443 (default: the webhook's Service in a cluster; otherwise https://ADDRESS)")
}

// start watches the policies and serves the webhook until ctx is done, in goroutines of servers. Every replica does.
// leader returns the address of the leader if that is another replica. The Server is nil if the webhook is disabled.
func (o *webhookOptions) start(ctx context.Context, cfg peering.Config, leader func() string,
	servers *sync.WaitGroup) (*offload.Policies, *admission.Server, error) {
	policies, err := offload.NewPolicies(cfg.REST)
	if err != nil {
		return nil, nil, err
	}

	servers.Go(func() { policies.Run(ctx) })
	address := o.address
	if address == "" && inCluster() {
		address = inClusterWebhookAddress
	}

	if address == "" && o.listener == nil {
		if o.url != "" {
			return nil, nil, fmt.Errorf("--webhook-url needs --webhook-address")
		}
		cfg.Log.Warn("OffloadPolicies steer no pods: the admission webhook is disabled; set --webhook-address")
		return policies, nil, nil
	}

	peerings, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, nil, err
	}

	server, err := admission.New(admission.Config{
		Client: cfg.Client, Policies: policies, Peerings: peerings, Address: address, Listener: o.listener, URL: o.url,
		InCluster: inCluster(),
		Leader:    leader, Log: cfg.Log,
	})
	if err != nil {
		return nil, nil, err
	}

	servers.Go(func() { server.Run(ctx) })
	return policies, server, nil
}
