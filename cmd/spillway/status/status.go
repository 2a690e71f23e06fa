// Package status implements `spillway status` and `spillway check`, which report a cluster's Peerings, their capacity,
// active Migrations and problems.
//
// The commands are read-only. gather reads Objects, and Summarize turns them into an Overview without accessing the
// cluster, so that the dashboard can call it with its caches. The advice for each condition comes from package peerings.
package status

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
)

// options holds the parsed command line.
type options struct {
	local     cluster.KubeconfigRef
	name      string // Peering to show; empty means all
	namespace string // empty means the whole cluster
	format    string
	wait      bool
	timeout   time.Duration
}

// CheckCommand returns `spillway check`, an alias for `spillway status --wait`.
func CheckCommand(term console.Terminal) *cobra.Command {
	cmd := Command(term)
	cmd.Use = "check [NAME]"
	cmd.Short = "Wait until pods can be offloaded; the same as status --wait"
	cmd.Long = "Wait until the controller, the agents and the peerings of this cluster are ready. The exit code is 0 once pods can\n" +
		"be offloaded, and 1 on timeout. A tenant that is revoked or has not joined counts only if you name it."
	cmd.Example = "  spillway check cloud --timeout 2m && kubectl apply -f shop.yaml"
	_ = cmd.Flags().Set("wait", "true") // cannot fail: Command defines the flag
	_ = cmd.Flags().MarkHidden("namespace")
	return cmd
}

// Command returns `spillway status`.
func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "status [NAME]",
		Short: "Show the peerings of this cluster, and their problems",
		Long: `Show each Peering of the cluster: its readiness, its virtual nodes and their pods, and the capacity that the peer
offers. For each node pool, show what is used and free, how far it can grow, and whether it is exhausted.
For a tunnel, show each path with its round-trip time, loss, MTU and traffic, and the CIDR aliases.
For each tenant, show whether it has access and since when, and its invitation. Show the age of each credential.
Exchanged Services, active Migrations, volume transfers, retained disks, bursting policies, and problems with suggested
fixes are listed below the table.

With --namespace, show where the pods of that namespace run, its Migrations, policies and problems. That needs no
permission outside the namespace.

--wait does not wait for a tenant that is revoked or has not joined, unless you name it.`,
		Example: `  spillway status
  spillway status cloud -o yaml
  spillway status --context home -o wide

  # as the owner of a namespace
  spillway status -n shop

  # show a Peering named services ("status services" shows exported Services)
  spillway status peering/services

  # in a script: wait until pods can be offloaded, and fail on timeout
  spillway status --wait --timeout 2m`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := console.CheckFormat(opts.format, console.FormatJSON, console.FormatYAML, console.FormatWide); err != nil {
				return err
			}
			if len(args) == 1 {
				opts.name = peerings.ParseName(args[0])
			}
			if opts.namespace != "" && (opts.wait || opts.name != "") {
				return console.Usagef("Use one of them.", "--namespace cannot be combined with --wait or the name of a Peering")
			}
			if err := cmp.Or(console.CheckTimeout(opts.timeout), cluster.CheckNamespace(opts.namespace)); err != nil {
				return err
			}
			return console.AsFailure(runStatus(cmd.Context(), term, opts))
		},
	}
	cmd.Flags().SortFlags = false
	cluster.AddFlags(cmd.Flags(), &opts.local, nil)
	cmd.Flags().StringVarP(&opts.namespace, "namespace", "n", "", "show one namespace instead of the peerings")
	cmd.Flags().StringVarP(&opts.format, "output", "o", "", "print json, yaml or a wide table")
	cmd.Flags().BoolVar(&opts.wait, "wait", false, "wait until pods can be offloaded; the exit code is 1 on timeout")
	cmd.Flags().DurationVar(&opts.timeout, "timeout", 5*time.Minute, "how long to wait, with --wait")
	return cmd
}

func runStatus(ctx context.Context, term console.Terminal, opts options) error {
	var overview Overview
	var waitErr, err error
	if opts.wait {
		steps := console.NewSteps(console.Terminal{Out: term.Err, Err: term.Err}, "")
		overview, waitErr = waitUntilReady(ctx, steps, opts)
		steps.Clear()
		if waitErr != nil && overview.Context == "" {
			return waitErr // no overview to print
		}
		if waitErr != nil {
			overview.Error = console.NewJSONError(waitErr)
		}
	} else if overview, _, err = gather(ctx, opts); err != nil {
		return err
	}

	if opts.format == console.FormatJSON || opts.format == console.FormatYAML {
		err = console.Print(term.Out, opts.format, overview)
	} else {
		err = overview.print(term.Out, opts.format == console.FormatWide)
	}
	return cmp.Or(waitErr, err)
}
