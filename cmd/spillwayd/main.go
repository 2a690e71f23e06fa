//go:build linux

// Command spillwayd runs in a cluster that lends or borrows capacity.
//
//	spillwayd controller     manages peerings, virtual nodes and their pods (a Deployment with leader election)
//	spillwayd node           manages the routes, NAT, filters and tunnels of one node (a hostNetwork DaemonSet)
//	spillwayd logs           ships the logs of offloaded pods to a log store (a Deployment with one replica)
//	spillwayd mover          sends or receives the volumes of a VolumeTransfer (a Job at each end)
//	spillwayd netbench       measures the network (in the pods that spillway bench network creates)
//	spillwayd pre-delete     fails while there are Peerings (a Helm pre-delete hook)
//	spillwayd version        prints the version
//
// It only parses flags, sets up logging and wires the packages together.
package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/internal/runtime/clidoc"
	"github.com/spillway-dev/spillway/internal/version"
)

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	root := &cobra.Command{
		Use:           "spillwayd",
		Short:         "Runs in a cluster that lends or borrows capacity",
		Version:       version.Version(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}

	root.AddCommand(controllerCommand(), nodeCommand(), logsCommand(), moverCommand(), netbenchCommand(),
		canaryCommand(), copySelfCommand(), preDeleteCommand(), rehearseCommand(), versionCommand(), clidoc.Command())
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "spillwayd: "+err.Error())
		return 1
	}
	return 0
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "spillwayd %s (commit %s, %s, %s/%s)\n", version.Version(),
				cmp.Or(version.Commit(), "-"), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}
