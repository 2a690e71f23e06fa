//go:build linux

package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillwayd/internal/predelete"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

func preDeleteCommand() *cobra.Command {
	var o clientOptions
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "pre-delete",
		Short: "Fail while this cluster has Peerings",
		Long: "Fail while this cluster has Peerings, and say what to do. The chart runs this as a Helm pre-delete hook, because only a\n" +
			"running controller can remove a peering. It waits for Peerings that are being deleted, and changes nothing.",
		Example: "  spillwayd pre-delete --context home",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := o.restConfig()
			if err != nil {
				return err
			}
			peerings, err := peeringclient.New(config)
			if err != nil {
				return err
			}
			return predelete.Check(cmd.Context(), peerings, timeout)
		},
	}

	f := cmd.Flags()
	o.addFlags(f)
	f.DurationVar(&timeout, "timeout", 3*time.Minute, "how long to wait for the API server, and for Peerings that are being deleted")
	return cmd
}
