//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// withCloudDefaults returns the options that --cloud implies, except for those whose flag has changed.
func (o upOptions) withCloudDefaults(changed func(flag string) bool) (upOptions, error) {
	if !changed("clusters") {
		o.clusters = []string{"home", "cloud"}
	}
	if len(o.clusters) != 2 {
		return o, errors.New("--cloud needs two clusters: home, and then the cloud")
	}

	o.inCluster = true
	if !changed("nodes") {
		o.nodes = 0
	}
	if !changed("real") {
		o.real = 2
	}
	if !changed("network") {
		o.networks = []string{string(realnode.Bridge), string(realnode.Flat)}
	}
	if !changed("karpenter") {
		o.karpenter = o.clusters[1:]
	}
	if !changed("storage") {
		o.storage = true
	}
	return o, nil
}

// placeInSites puts the first cluster on premises, with one node less, and the second in the cloud.
func placeInSites(clusters []lab.ClusterOptions) {
	clusters[0].Site = realnode.OnPremises
	clusters[0].Real = max(1, clusters[0].Real-1)
	clusters[1].Site = realnode.Cloud
}

func allowCommand(c *globalOptions) *cobra.Command {
	return &cobra.Command{
		Use:     "allow CLUSTER PROTOCOL/PORT...",
		Short:   "Open ports between the nodes of the cloud that up --cloud starts",
		Example: "  lab allow cloud udp/5380 tcp/80",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			cluster, err := c.cluster(args[0])
			if err != nil {
				return err
			}
			if err := cluster.Allow(cmd.Context(), args[1:]...); err != nil {
				return err
			}

			_, err = fmt.Fprintf(cmd.OutOrStdout(), "open between the nodes of %s: %s\n", args[0], strings.Join(args[1:], ", "))
			return err
		},
	}
}
