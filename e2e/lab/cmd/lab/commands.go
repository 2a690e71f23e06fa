//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// cluster attaches to the selected lab, which another process owns, and returns the named cluster.
func (c *globalOptions) cluster(name string) (*lab.Cluster, error) {
	labName, err := resolveLab(c.lab)
	if err != nil {
		return nil, err
	}

	l, err := lab.Attach(labName)
	if err != nil {
		return nil, err
	}
	if found := l.Cluster(name); found != nil {
		return found, nil
	}

	var names []string
	for _, cluster := range l.Clusters() {
		names = append(names, cluster.Name())
	}
	return nil, fmt.Errorf("lab %s has no cluster %q, only %s", labName, name, strings.Join(names, ", "))
}

func cutCommand(c *globalOptions) *cobra.Command {
	var mode string
	cmd := &cobra.Command{
		Use:   "cut CLUSTER",
		Short: "Cut the link to a cluster's API server",
		Long: "Cuts the link to a cluster's API server for clients of the context CLUSTER, until `lab restore`. Clients that\n" +
			"use CLUSTER-direct, and the cluster itself, are not affected.",
		Example: "  lab cut west                    # connections are closed and refused\n" +
			"  lab cut west --mode blackhole   # connections stay open, traffic is dropped",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.updateLink(cmd, args[0], func(l *lab.Link) error { return l.Cut(lab.CutMode(mode)) })
		},
	}

	cmd.Flags().StringVar(&mode, "mode", string(lab.Refuse), "refuse or blackhole")
	return cmd
}

func slowCommand(c *globalOptions) *cobra.Command {
	rtt := 50 * time.Millisecond
	cmd := &cobra.Command{
		Use:     "slow CLUSTER",
		Short:   "Add latency to the link to a cluster's API server",
		Example: "  lab slow west --rtt 200ms",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.updateLink(cmd, args[0], func(l *lab.Link) error { return l.Slow(rtt) })
		},
	}

	cmd.Flags().DurationVar(&rtt, "rtt", rtt, "latency to add to each round trip; 0 removes it")
	return cmd
}

func restoreCommand(c *globalOptions) *cobra.Command {
	return &cobra.Command{
		Use:   "restore CLUSTER",
		Short: "Undo cut and slow",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.updateLink(cmd, args[0], (*lab.Link).Restore)
		},
	}
}

func (c *globalOptions) updateLink(cmd *cobra.Command, name string, update func(*lab.Link) error) error {
	cluster, err := c.cluster(name)
	if err != nil {
		return err
	}
	if err := update(cluster.Link()); err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "link to %s: %s\n", name, describeLink(cluster.Link().State()))
	return err
}

func describeLink(s lab.LinkState) string {
	switch {
	case s.Cut != "":
		return "cut (" + string(s.Cut) + ")"
	case s.RTT > 0:
		return "+" + s.RTT.String() + " per round trip"
	default:
		return "open"
	}
}

// runAction applies action to args[1], a component or node of the cluster args[0].
func (c *globalOptions) runAction(cmd *cobra.Command, action func(*lab.Cluster, context.Context, string) error,
	pastVerb string, args []string) error {
	cluster, err := c.cluster(args[0])
	if err != nil {
		return err
	}
	if err := action(cluster, cmd.Context(), args[1]); err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s of %s\n", pastVerb, args[1], args[0])
	return err
}

func killCommand(c *globalOptions) *cobra.Command {
	return &cobra.Command{
		Use:   "kill CLUSTER COMPONENT|NODE",
		Short: "Kill a component or a node, like a crash; it stays down until restart",
		Example: "  lab kill west kube-apiserver\n  lab kill west west-node-1\n" +
			"  lab kill west west-real-1/kubelet   # of a real node: also containerd, kube-proxy",
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.runAction(cmd, (*lab.Cluster).Kill, "killed", args)
		},
	}
}

func restartCommand(c *globalOptions) *cobra.Command {
	return &cobra.Command{
		Use:     "restart CLUSTER COMPONENT|NODE",
		Short:   "Restart a component or a node, killing it first if it is running",
		Example: "  lab restart west etcd\n  lab restart west west-node-1",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.runAction(cmd, (*lab.Cluster).Restart, "restarted", args)
		},
	}
}

func buildCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "build [PROGRAM...]",
		Short: "Build the programs that labs need, without starting one",
		Long: "Builds programs into the cache and prints their paths. Without arguments: all of them.\n\n" +
			"With SPILLWAY_LAB_DOWNLOAD=1 it downloads the official release files, if they have published checksums:\n" +
			"from dl.k8s.io and github.com or, with SPILLWAY_LAB_MIRROR=ADDRESS, from the same paths below that address.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = lab.AllBinaryNames()
			}

			paths, err := lab.Binaries(cmd.Context(), cmd.ErrOrStderr(), args...)
			if err != nil {
				return err
			}

			for _, name := range args {
				fmt.Fprintln(cmd.OutOrStdout(), paths[name])
			}
			return nil
		},
	}
}

func kubectlCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "kubectl [ARGUMENTS]",
		Short: "Run kubectl with the lab's kubeconfig",
		Long: "Runs kubectl, built with the lab's other programs, with the lab's kubeconfig. Choose the lab with --lab NAME or\n" +
			"--lab=NAME before all other arguments.",
		Example:            "  lab kubectl --context east get pods -A\n  lab kubectl --lab=demo get nodes",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			labName, args := cutLabFlag(args)
			name, err := resolveLab(labName)
			if err != nil {
				return err
			}

			path, err := lab.Binary(cmd.Context(), "kubectl", cmd.ErrOrStderr())
			if err != nil {
				return err
			}

			kubectl := exec.CommandContext(cmd.Context(), path, args...)
			kubectl.Env = append(os.Environ(), "KUBECONFIG="+filepath.Join(lab.Dir(name), "kubeconfig"))
			kubectl.Stdin = os.Stdin
			kubectl.Stdout = os.Stdout
			kubectl.Stderr = os.Stderr

			err = kubectl.Run()
			var exit *exec.ExitError
			if errors.As(err, &exit) {
				return exitCode(exit.ExitCode())
			}
			return err
		},
	}
}

// cutLabFlag removes a leading --lab flag. The remaining arguments are for kubectl.
func cutLabFlag(args []string) (name string, rest []string) {
	if len(args) >= 2 && args[0] == "--lab" {
		return args[1], args[2:]
	}
	if len(args) >= 1 {
		if name, ok := strings.CutPrefix(args[0], "--lab="); ok {
			return name, args[1:]
		}
	}
	return "", args
}
