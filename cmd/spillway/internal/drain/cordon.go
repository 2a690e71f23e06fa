package drain

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type cordonOptions struct {
	local         cluster.KubeconfigRef
	peer          string
	unschedulable bool
	dryRun        bool
	format        string
}

// CordonCommand returns `spillway cordon`.
func CordonCommand(term console.Terminal) *cobra.Command {
	return newCordonCommand(term, cordonOptions{unschedulable: true}, &cobra.Command{
		Use:   "cordon PEER",
		Short: "Mark a peer as unschedulable",
		Long: `Mark the virtual nodes of a peer unschedulable, as kubectl cordon does. No new pods go there, and running pods
stay. To move them too, use spillway drain.`,
		Example: `  spillway cordon cloud`,
	})
}

// UncordonCommand returns `spillway uncordon`.
func UncordonCommand(term console.Terminal) *cobra.Command {
	return newCordonCommand(term, cordonOptions{}, &cobra.Command{
		Use:     "uncordon PEER",
		Short:   "Mark a peer as schedulable",
		Example: `  spillway uncordon cloud`,
	})
}

func newCordonCommand(term console.Terminal, opts cordonOptions, cmd *cobra.Command) *cobra.Command {
	cmd.Args = onePeerArg
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.peer = args[0]
		if err := console.CheckFormat(opts.format, console.FormatJSON, console.FormatYAML); err != nil {
			return err
		}
		s := console.NewSteps(term, opts.format)
		nodes, err := runCordon(cmd.Context(), s, opts)
		return console.Finish(term, s, opts.format, &Result{Command: cmd.Name(), DryRun: opts.dryRun, Nodes: nodes}, err)
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	console.DryRunVar(flags, &opts.dryRun, "only print the nodes that would be changed")
	console.ResultVar(flags, &opts.format)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

// onePeerArg is a cobra.PositionalArgs that accepts exactly one peer name.
func onePeerArg(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return console.Usagef("To list the peers: spillway status", "%s takes the name of one peer, but got %d", cmd.Name(), len(args))
	}
	return peerings.CheckName("PEER", args[0])
}

// runCordon cordons or uncordons the virtual nodes of a peer and returns their names.
func runCordon(ctx context.Context, s *console.Steps, opts cordonOptions) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	c, err := cluster.Open(opts.local, "cluster")
	if err != nil {
		return nil, err
	}
	if err := cluster.ProbeStep(ctx, c, s); err != nil {
		return nil, err
	}

	nodes, err := peerNodes(ctx, c, opts.peer)
	if err != nil {
		return nil, err
	}

	names := nodeNames(nodes)
	if opts.dryRun {
		s.Headline("This was a dry run: nothing was changed. Affected nodes: %s", strings.Join(names, ", "))
		return names, nil
	}
	return names, setUnschedulable(ctx, c, s, nodes, opts.unschedulable)
}

// peerNodes returns the virtual nodes of a peer. It fails if the peer does not exist or has none.
func peerNodes(ctx context.Context, c *cluster.Cluster, peer string) ([]corev1.Node, error) {
	nodes, err := cluster.VirtualNodes(ctx, c, peer)
	if err != nil || len(nodes) > 0 {
		return nodes, err
	}

	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.WrapError(c, "list Peerings", err)
	}

	p := peerings.Find(list.Items, peer)
	switch {
	case p == nil && len(list.Items) == 0:
		return nil, console.Problemf(peerings.HowToPeer(c.Ref()), "%s has no peer %q, nor any other", c.Title(), peer)
	case p == nil:
		return nil, console.Problemf("There are: "+peerings.Names(list.Items)+".", "%s has no peer %q", c.Title(), peer)
	case p.Spec.Borrow == nil:
		return nil, console.Problemf("Run spillway cordon in the consumer, the cluster whose pods run here.",
			"the Peering %q only shares: no pods of %s run there", peer, c.Title())
	}

	reason, action := peerings.ExplainNotReady(c.Flags, p, []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady})
	return nil, console.Problemf(action, "the peer %s has no virtual node yet: %s", peer, reason)
}

func nodeNames(nodes []corev1.Node) []string {
	names := make([]string, len(nodes))
	for i := range nodes {
		names[i] = nodes[i].Name
	}
	return names
}

// setUnschedulable patches spec.unschedulable of the nodes where it differs.
func setUnschedulable(ctx context.Context, c *cluster.Cluster, s *console.Steps, nodes []corev1.Node, unschedulable bool) error {
	state := map[bool]string{true: "cordoned", false: "uncordoned"}[unschedulable]
	for i := range nodes {
		err := s.Run(fmt.Sprintf("node %s is %s", nodes[i].Name, state), func() (string, error) {
			if nodes[i].Spec.Unschedulable == unschedulable {
				return console.Unchanged, nil
			}

			patch := fmt.Sprintf(`{"spec":{"unschedulable":%t}}`, unschedulable)
			if !unschedulable {
				patch = `{"spec":{"unschedulable":null}}`
			}

			_, err := c.Kube.CoreV1().Nodes().Patch(ctx, nodes[i].Name, types.MergePatchType, []byte(patch),
				metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
			if err != nil {
				return "", cluster.WrapError(c, "patch node "+nodes[i].Name, err)
			}

			s.Changed = true
			return console.Updated, nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}
