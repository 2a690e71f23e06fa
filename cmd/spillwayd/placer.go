//go:build linux

package main

import (
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/provider"
	"github.com/spillway-dev/spillway/provider/placer"
)

// placerFeatures says which optional parts of spillwayd the placer can rely on.
type placerFeatures struct{ webhook, transfers bool }

// newPlacer creates the controllers that place the pods of OffloadPolicies and Migrations.
func newPlacer(cfg peering.Config, controller *peering.Controller, nodes *provider.Nodes, events record.EventRecorder,
	has placerFeatures) (*placer.Placer, error) {
	noWebhookMessage := ""
	if !has.webhook {
		noWebhookMessage = "spillwayd serves no admission webhook, so the workload's new pods would not be steered: set --webhook-address"
	}

	return placer.New(placer.Config{
		Unsteered: noWebhookMessage, Borrows: controller.Borrows, Transfers: has.transfers,
		Client: cfg.Client, REST: cfg.REST, Policies: cfg.Policies, Events: events, Log: cfg.Log,
		OnVolumeChange: cfg.Policies.OnVolumeChange, Storage: cfg.Policies.Storage(),
		Remote: nodes, Misfit: cfg.Policies.Misfit,
		NamespaceLabels: func(name string) map[string]string {
			if ns, ok := nodes.Namespace(name); ok {
				return ns.Labels
			}
			return nil
		},
		Closed: func(namespace string) string {
			ns, ok := nodes.Namespace(namespace)
			if !ok {
				return "" // not cached yet; the reflector refuses pods that must not leave
			}
			return cfg.Policies.Set(namespace).ClosedReason(ns)
		},
	})
}
