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

// build says what this program was made from.
type build struct {
	Version    string `json:"version"`
	Commit     string `json:"commit,omitempty"`
	Go         string `json:"go"`
	Platform   string `json:"platform"`
	Kubernetes string `json:"kubernetes"` // version of the Kubernetes libraries
	Cluster    *there `json:"cluster,omitempty"`
}

// there is the Spillway of a cluster.
type there struct {
	Context string `json:"context"`
	Version string `json:"version"`

	ref cluster.KubeconfigRef
}

// lookWithin is how long the cluster may take to say its version: the command is run where there is none, too.
const lookWithin = 2 * time.Second

// installedAt asks a cluster for its version; nil: there is none, or it does not tell.
func installedAt(ctx context.Context, at cluster.KubeconfigRef) *there {
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	c, err := cluster.Open(at, "cluster")
	if err != nil {
		return nil
	}
	if found := cluster.InstalledVersion(ctx, c); found != "" {
		return &there{Context: c.Context, Version: found, ref: c.Ref()}
	}
	return nil
}

// thisBuild reads what the linker and the go command noted.
func thisBuild() build {
	b := build{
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
		Short:   "Print the version of this program, and that of the cluster",
		Example: "  spillway version\n  spillway version --client",
		Args:    console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := console.CheckFormat(format, console.FormatJSON, console.FormatYAML); err != nil {
				return err
			}
			b := thisBuild()
			if !client {
				b.Cluster = installedAt(cmd.Context(), at)
			}
			if format != "" {
				return console.AsFailure(console.Print(term.Out, format, b))
			}
			_, err := fmt.Fprintf(term.Out, "spillway %s (commit %s, %s, %s, Kubernetes libraries %s)\n", b.Version, console.OrDash(b.Commit), b.Go,
				b.Platform, b.Kubernetes)
			if b.Cluster != nil && err == nil {
				_, err = fmt.Fprintf(term.Out, "in context %s: %s\n", b.Cluster.Context, b.Cluster.Version)
				if words := cluster.SkewWarning(b.Cluster.Version, b.Cluster.ref); words != "" {
					fmt.Fprintln(term.Err, words)
				}
			}
			return console.AsFailure(err)
		},
	}
	cmd.Flags().SortFlags = false
	cluster.AddFlags(cmd.Flags(), &at, nil)
	cmd.Flags().BoolVar(&client, "client", false, "only this program's; ask no cluster")
	cmd.Flags().StringVarP(&format, "output", "o", "", "print json or yaml")
	return cmd
}
