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

// cordonWish is a peer that is to take new pods, or none.
type cordonWish struct {
	local  cluster.KubeconfigRef
	peer   string
	shut   bool
	dryRun bool
	format string
}

func CordonCommand(term console.Terminal) *cobra.Command {
	return cordoning(term, cordonWish{shut: true}, &cobra.Command{
		Use:   "cordon PEER",
		Short: "Send no new pods to a peer",
		Long: `Mark the virtual nodes of a peer unschedulable, as kubectl cordon does. No new pods go there, and running pods
stay. To move them too, use spillway drain.`,
		Example: `  spillway cordon cloud`,
	})
}

func UncordonCommand(term console.Terminal) *cobra.Command {
	return cordoning(term, cordonWish{}, &cobra.Command{
		Use:     "uncordon PEER",
		Short:   "Send new pods to a peer again",
		Example: `  spillway uncordon cloud`,
	})
}

func cordoning(term console.Terminal, wish cordonWish, cmd *cobra.Command) *cobra.Command {
	cmd.Args = onePeer
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wish.peer = args[0]
		if err := console.CheckFormat(wish.format, console.FormatJSON, console.FormatYAML); err != nil {
			return err
		}
		s := console.NewSteps(term, wish.format)
		nodes, err := runCordon(cmd.Context(), s, wish)
		return console.Finish(term, s, wish.format, &Result{Command: cmd.Name(), DryRun: wish.dryRun, Nodes: nodes}, err)
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	console.DryRunVar(flags, &wish.dryRun, "only say which nodes it would change")
	flags.StringVarP(&wish.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
	cluster.AddFlags(flags, &wish.local, nil)
	return cmd
}

// onePeer refuses anything but the name of one peer with a sentence.
func onePeer(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return console.Usagef("See which there are: spillway status", "%s takes the name of one peer, but got %d", cmd.Name(), len(args))
	}
	return peerings.CheckName("PEER", args[0])
}

// runCordon closes or opens the virtual nodes of a peer and returns their names.
func runCordon(ctx context.Context, s *console.Steps, wish cordonWish) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.ReachTimeout)
	defer cancel()
	c, err := cluster.Open(wish.local, "cluster")
	if err != nil {
		return nil, err
	}
	if err := s.Run("the API server answers", func() (string, error) { return c.Server, cluster.Reach(ctx, c) }); err != nil {
		return nil, err
	}
	nodes, err := nodesOfPeer(ctx, c, wish.peer)
	if err != nil {
		return nil, err
	}
	names := nodeNames(nodes)
	if wish.dryRun {
		s.Headline("This was a dry run: nothing was changed. Meant are: %s", strings.Join(names, ", "))
		return names, nil
	}
	return names, cordonNodes(ctx, c, s, nodes, wish.shut)
}

// nodesOfPeer are the virtual nodes of a peer of c; a problem when there is no such peer, or it has none.
func nodesOfPeer(ctx context.Context, c *cluster.Cluster, peer string) ([]corev1.Node, error) {
	nodes, err := cluster.VirtualNodes(ctx, c, peer)
	if err != nil || len(nodes) > 0 {
		return nodes, err
	}
	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.Explain(c, "list Peerings", err)
	}
	p := peerings.Find(list.Items, peer)
	switch {
	case p == nil && len(list.Items) == 0:
		return nil, console.Problemf(peerings.HowToPeer(c.Ref()), "%s has no peer %q, nor any other", c.Title(), peer)
	case p == nil:
		return nil, console.Problemf("There are: "+peerings.Names(list.Items)+".", "%s has no peer %q", c.Title(), peer)
	case p.Spec.Borrow == nil:
		return nil, console.Problemf("Do it there: spillway cordon, in the cluster whose pods run here.",
			"the Peering %q only shares: no pods of %s run there", peer, c.Title())
	}
	what, do := peerings.WhyNot(c.Flags, p, []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady})
	return nil, console.Problemf(do, "the peer %s has no virtual node yet: %s", peer, what)
}

func nodeNames(nodes []corev1.Node) []string {
	names := make([]string, len(nodes))
	for i := range nodes {
		names[i] = nodes[i].Name
	}
	return names
}

// cordonNodes writes spec.unschedulable of nodes, where it is not so already.
func cordonNodes(ctx context.Context, c *cluster.Cluster, s *console.Steps, nodes []corev1.Node, shut bool) error {
	word := map[bool]string{true: "cordoned", false: "open"}[shut]
	for i := range nodes {
		err := s.Run(fmt.Sprintf("node %s is %s", nodes[i].Name, word), func() (string, error) {
			if nodes[i].Spec.Unschedulable == shut {
				return console.Unchanged, nil
			}
			patch := fmt.Sprintf(`{"spec":{"unschedulable":%t}}`, shut)
			if !shut {
				patch = `{"spec":{"unschedulable":null}}`
			}
			_, err := c.Kube.CoreV1().Nodes().Patch(ctx, nodes[i].Name, types.MergePatchType, []byte(patch), metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
			if err != nil {
				return "", cluster.Explain(c, "change node "+nodes[i].Name, err)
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
