//go:build linux

// Command lab starts and deletes real Kubernetes clusters on this machine, without Docker. See package lab for their
// components.
//
//	lab up                      two clusters, east and west, with simulated nodes
//	lab up --real 2             as root: real nodes, in network namespaces
//	lab kubectl --context east get nodes
//	lab slow west --rtt 50ms    lab cut west    lab restore west
//	lab down
//
//suite:needs cores=0.5 memory=1GiB takes=15s
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/e2e/lab"
)

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	err := newRootCommand().ExecuteContext(ctx)
	if err == nil {
		return 0
	}

	var exit exitCode
	if errors.As(err, &exit) {
		return int(exit)
	}

	fmt.Fprintln(os.Stderr, "lab: "+err.Error())
	return 1
}

// exitCode is an error that sets the exit code and prints nothing, because kubectl has already reported the failure.
type exitCode int

func (e exitCode) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// globalOptions holds the flags that all commands share.
type globalOptions struct {
	lab string // --lab
}

func newRootCommand() *cobra.Command {
	var c globalOptions
	root := &cobra.Command{
		Use:   "lab",
		Short: "Real Kubernetes clusters on this machine, without Docker",
		Long: "Starts real Kubernetes control planes as plain processes, with simulated nodes (kwok) or, as root,\n" +
			"real ones in network namespaces. The first use builds Kubernetes from source, which takes minutes; with\n" +
			"SPILLWAY_LAB_DOWNLOAD=1 it downloads the official release files instead.",
		SilenceUsage:  true,
		SilenceErrors: true,
	}

	root.PersistentFlags().StringVar(&c.lab, "lab", "", "name of the lab (default: the only lab)")
	root.AddCommand(upCommand(), serveCommand(), downCommand(&c), statusCommand(&c), buildCommand(),
		cutCommand(&c), slowCommand(&c), restoreCommand(&c), killCommand(&c), restartCommand(&c),
		allowCommand(&c), requestsCommand(&c), kubectlCommand(), mirrorCommand())
	return root
}

// resolveLab returns name if that lab exists, or the only lab if name is empty.
func resolveLab(name string) (string, error) {
	names, err := lab.Names()
	if err != nil {
		return "", err
	}

	switch {
	case name != "":
		for _, n := range names {
			if n == name {
				return name, nil
			}
		}
		return "", fmt.Errorf("there is no lab %q, only %s", name, joinNames(names))
	case len(names) == 1:
		return names[0], nil
	case len(names) == 0:
		return "", errors.New("there is no lab: start one with `lab up`")
	default:
		return "", fmt.Errorf("there are several labs (%s): choose one with --lab", joinNames(names))
	}
}

func joinNames(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
