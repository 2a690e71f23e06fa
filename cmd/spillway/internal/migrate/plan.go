package migrate

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const formatMarkdown = "markdown"

type planOptions struct {
	local      cluster.KubeconfigRef
	to         string
	namespaces []string // empty for all
	format     string
}

func planCommand(term console.Terminal) *cobra.Command {
	var o planOptions
	cmd := &cobra.Command{
		Use:   "plan --to PEER",
		Short: "Show what can move to a peer, what stops the rest, and in which order",
		Long: `Check every workload as spillway migrate --volumes and spillway handover start would, and change nothing. The plan
groups what stops workloads by cause, adds up their requests and data, and orders the namespaces in waves: those that
others call come first, and those that call each other move together.

It reads configuration, and not traffic: calls are found in environment variables, commands and ConfigMaps. It does not
ask the peer, which can refuse more in spillway handover start --dry-run.`,
		Example: `  spillway migrate plan --to cloud
  spillway migrate plan --to cloud -n shop,billing -o markdown > plan.md`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.complete(); err != nil {
				return err
			}
			p, err := readPlan(cmd.Context(), o)
			if err != nil {
				return console.AsFailure(err)
			}
			if o.format == console.FormatJSON || o.format == console.FormatYAML {
				return console.Print(term.Out, o.format, p)
			}
			return p.print(term.Out, o.format == formatMarkdown)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&o.to, "to", "", "the name of a peer")
	flags.StringSliceVarP(&o.namespaces, "namespace", "n", nil, "plan these namespaces (default: all with workloads, except those of the system)")
	flags.StringVarP(&o.format, "output", "o", "", "print json, yaml or markdown instead of a table")
	cluster.AddFlags(flags, &o.local, nil)
	return cmd
}

func (o *planOptions) complete() error {
	to, err := parseDestination(o.to)
	if err != nil {
		return err
	}

	o.to = to.peer
	if o.to == "" {
		return console.Usagef("Name a peer with --to.", "a plan is for a move to a peer")
	}

	for _, name := range o.namespaces {
		if err := cluster.CheckNamespace(name); err != nil {
			return err
		}
	}

	slices.Sort(o.namespaces)
	o.namespaces = slices.Compact(o.namespaces)
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML, formatMarkdown)
}

func readPlan(ctx context.Context, o planOptions) (*migrationPlan, error) {
	c, err := cluster.Open(o.local, "cluster")
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.Unthrottle(), cluster.Probe(ctx, c)); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 30*cluster.RequestTimeout)
	defer cancel()

	live := c.Read(ctx).Required()
	all, _ := live.Peerings()
	namespaces, _ := live.Namespaces()
	if err := live.Err(); err != nil {
		return nil, err
	}

	peering := peerings.Find(state.Values(all), o.to)
	if peering == nil || peering.Spec.Borrow == nil {
		return nil, console.Problemf("To list the peers: "+c.Ref().Spillway("status"), "%s does not borrow from a peer %q", c.Title(), o.to)
	}

	names := o.namespaces
	for _, name := range o.namespaces {
		if !slices.ContainsFunc(namespaces, func(ns *corev1.Namespace) bool { return ns.Name == name }) {
			return nil, console.Problemf("To list them: "+c.Ref().Kubectl("get namespaces"), "there is no namespace %q in %s", name, c.Title())
		}
	}

	for _, ns := range namespaces {
		if len(o.namespaces) == 0 && !handover.IsSystem(ns.Name) && ns.Labels[v1alpha1.LabelTenant] == "" && ns.DeletionTimestamp == nil {
			names = append(names, ns.Name)
		}
	}

	p := buildPlan(live, handover.Cluster{Objects: state.Preload(live, names), Peering: peering}, names)
	return p, live.Err()
}
