//go:build linux

package main

import (
	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillwayd/internal/nodeclean"
	"github.com/spillway-dev/spillway/tunnel"
)

func cleanCommand() *cobra.Command {
	var stateFile string
	var stay bool
	var httpPort uint16
	cmd := &cobra.Command{
		Use:   "clean",
		Short: "Remove all of Spillway's state from this node",
		Long: "Remove the links, routes, rules and nftables tables of spillwayd node, and its state file. Stop the agent on this node\n" +
			"first, because it would create everything again.",
		Example: "  spillwayd node clean            # once\n" +
			"  spillwayd node clean --stay     # in a DaemonSet, in place of the agent: its rollout completes when all nodes are clean",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cleaner := nodeclean.Cleaner{StateFile: stateFile, CleanKernel: tunnel.Clean, ErrOut: cmd.ErrOrStderr()}
			if !stay {
				return cleaner.Clean(cmd.Context())
			}
			log, err := newLogger("info")
			if err != nil {
				return err
			}
			return cleaner.Run(cmd.Context(), httpPort, log)
		},
	}

	f := cmd.Flags()
	f.StringVar(&stateFile, "state-file", defaultStateFile, "the agent's state file")
	f.BoolVar(&stay, "stay", false, "keep running until terminated, retry on failure, and pass /readyz once the node is clean")
	f.Uint16Var(&httpPort, "http-port", defaultHTTPPort, "with --stay: TCP port of /healthz and /readyz")
	return cmd
}
