package main

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/version"
)

// versionInfo is the output of `spillway version`.
type versionInfo struct {
	Version    string         `json:"version"`
	Commit     string         `json:"commit,omitempty"`
	Go         string         `json:"go"`
	Platform   string         `json:"platform"`
	Kubernetes string         `json:"kubernetes"` // version of the Kubernetes libraries
	Cluster    *serverVersion `json:"cluster,omitempty"`
}

// serverVersion is the Spillway version installed in a cluster.
type serverVersion struct {
	Context string `json:"context"`
	Version string `json:"version"`

	ref cluster.KubeconfigRef
}

// versionTimeout limits the request for the server version. It is short because the command is also run without a
// reachable cluster.
const versionTimeout = 2 * time.Second

// readServerVersion returns the version installed in a cluster, or nil if there is none or it cannot be read.
func readServerVersion(ctx context.Context, at cluster.KubeconfigRef) *serverVersion {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	c, err := cluster.Open(at, "cluster")
	if err != nil {
		return nil
	}
	if found := cluster.InstalledVersion(ctx, c); found != "" {
		return &serverVersion{Context: c.Context, Version: found, ref: c.Ref()}
	}
	return nil
}

// clientVersion returns the build information of this binary.
func clientVersion() versionInfo {
	b := versionInfo{
		Version: version.Version(), Commit: version.Commit(), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}

	for _, module := range info.Deps {
		if module.Path == "k8s.io/client-go" {
			b.Kubernetes = module.Version
		}
	}
	return b
}

func versionCommand(term console.Terminal) *cobra.Command {
	var format string
	var client bool
	var at cluster.KubeconfigRef
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the client version and the version installed in the cluster",
		Example: "  spillway version\n  spillway version --client",
		Args:    console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := console.CheckFormat(format, console.FormatJSON, console.FormatYAML); err != nil {
				return err
			}

			b := clientVersion()
			if !client {
				b.Cluster = readServerVersion(cmd.Context(), at)
			}
			if format != "" {
				return console.AsFailure(console.Print(term.Out, format, b))
			}

			_, err := fmt.Fprintf(term.Out, "spillway %s (commit %s, %s, %s, Kubernetes libraries %s)\n", b.Version,
				console.OrDash(b.Commit), b.Go,
				b.Platform, b.Kubernetes)
			if b.Cluster != nil && err == nil {
				_, err = fmt.Fprintf(term.Out, "in context %s: %s\n", b.Cluster.Context, b.Cluster.Version)
				if warning := cluster.SkewWarning(b.Cluster.Version, b.Cluster.ref); warning != "" {
					fmt.Fprintln(term.Err, warning)
				}
			}
			return console.AsFailure(err)
		},
	}

	cmd.Flags().SortFlags = false
	cluster.AddFlags(cmd.Flags(), &at, nil)
	cmd.Flags().BoolVar(&client, "client", false, "print the client version only; do not contact a cluster")
	cmd.Flags().StringVarP(&format, "output", "o", "", "print json or yaml")
	return cmd
}
