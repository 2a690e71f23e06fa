// Package status is `spillway status`: the Peerings of a cluster, what they offer, what moves, and what is wrong with them.
//
// It only reads. What can be done about a condition is known in peerings.
package status

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// statusWish is what a user wants to see.
type statusWish struct {
	local   cluster.KubeconfigRef
	name    string // of one Peering; empty: all
	format  string
	wait    bool
	timeout time.Duration
}

// CheckCommand is status with --wait.
func CheckCommand(term console.Terminal) *cobra.Command {
	cmd := Command(term)
	cmd.Use, cmd.Short = "check [NAME]", "Wait until pods can be offloaded; the same as status --wait"
	cmd.Long = "Wait until the controller, the agents and the peerings of this cluster work. The exit code is 0 once pods can be offloaded, and 1 if they\n" +
		"cannot in time."
	cmd.Example = "  spillway check cloud --timeout 2m && kubectl apply -f shop.yaml"
	_ = cmd.Flags().Set("wait", "true") // it has this flag
	return cmd
}

// Command shows what there is.
func Command(term console.Terminal) *cobra.Command {
	var wish statusWish
	cmd := &cobra.Command{
		Use:   "status [NAME]",
		Short: "Show the peerings of this cluster, and what is wrong with them",
		Long: `Show each Peering of the cluster: whether it is ready, its virtual nodes and their pods, and what the peer
offers. For a tunnel, show each path with its round trip, loss, MTU and traffic, and which addresses lead to the peer.
Then follow the Services that are exchanged, Migrations, bursting policies, and everything that is wrong, with the solution.`,
		Example: `  spillway status
  spillway status cloud -o yaml
  spillway status --context home -o wide

  # a Peering called services: "status services" shows exported Services
  spillway status peering/services

  # in a script: go on once pods can be offloaded, and fail if they cannot in time
  spillway status --wait --timeout 2m`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := console.CheckFormat(wish.format, console.FormatJSON, console.FormatYAML, console.FormatWide); err != nil {
				return err
			}
			if len(args) == 1 {
				wish.name = peerings.NamedLike(args[0])
			}
			if wish.timeout <= 0 {
				return console.Usagef("Give a time like 60s or 5m.", "--timeout %s is not a time to wait", wish.timeout)
			}
			return console.AsFailure(runStatus(cmd.Context(), term, wish))
		},
	}
	cmd.Flags().SortFlags = false
	cluster.AddFlags(cmd.Flags(), &wish.local, nil)
	cmd.Flags().StringVarP(&wish.format, "output", "o", "", "print json, yaml or a wide table")
	cmd.Flags().BoolVar(&wish.wait, "wait", false, "wait until pods can be offloaded; the exit code is 1 if they cannot in time")
	cmd.Flags().DurationVar(&wish.timeout, "timeout", 5*time.Minute, "how long to wait, with --wait")
	return cmd
}

func runStatus(ctx context.Context, term console.Terminal, wish statusWish) error {
	var show Overview
	var late, err error
	if wish.wait {
		steps := console.NewSteps(console.Terminal{Out: term.Err, Err: term.Err}, "")
		show, late = await(ctx, steps, wish)
		if steps.Clear(); late != nil && show.Context == "" {
			return late // there is nothing to show
		}
		if late != nil {
			show.Error = console.NewJSONError(late)
		}
	} else if show, _, err = gather(ctx, wish); err != nil {
		return err
	}
	if wish.format == console.FormatJSON || wish.format == console.FormatYAML {
		err = console.Print(term.Out, wish.format, show)
	} else {
		err = show.print(term.Out, wish.format == console.FormatWide)
	}
	return cmp.Or(late, err)
}

// gather reads everything that is shown.
func gather(ctx context.Context, wish statusWish) (Overview, *cluster.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()
	c, err := cluster.Open(wish.local, "cluster")
	if err != nil {
		return Overview{}, nil, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return Overview{}, nil, err
	}
	selected, err := peerings.List(ctx, c, wish.name)
	all := selected
	if err == nil && wish.name != "" {
		all, err = peerings.List(ctx, c, "")
	}
	if err != nil {
		return Overview{}, nil, err
	}
	show := Overview{Context: c.Context, Peerings: []row{}, flags: c.Flags}
	alive, why, err := cluster.ControllerAlive(ctx, c, false)
	if show.ControllerAlive = alive; !alive && err == nil {
		show.ControllerWhy = why
	}
	for i := range selected {
		r, err := look(ctx, c, &selected[i])
		if err != nil {
			return Overview{}, nil, err
		}
		r.Notes = append(r.Notes, servicesNotes(c.Flags, &selected[i], all)...)
		show.Peerings = append(show.Peerings, r)
		show.addUnreadable(v1alpha1.PeeringKind, &selected[i])
	}
	if err := show.addExchange(ctx, c, selected, wish.name != ""); err != nil {
		return Overview{}, nil, err
	}
	if err := show.lookAtMoves(ctx, c, wish.name); err != nil {
		return Overview{}, nil, err
	}
	controller := cluster.ControllerDeployment(ctx, c)
	show.Version, show.Notes = cluster.VersionOf(controller), installationNotes(c.Ref(), controller)
	if agents, err := c.Kube.CoreV1().Namespaces().Get(ctx, cluster.NodeNamespace, metav1.GetOptions{}); err == nil { // not everybody may read it
		show.Notes = append(show.Notes, clusterNotes(c.Flags, agents)...)
	}
	return show, c, nil
}

// look gathers what there is to know of p. What the user may not read is left out.
func look(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) (row, error) {
	var nodes []corev1.Node
	var pods, twins []corev1.Pod
	if p.Spec.Borrow != nil {
		list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + p.Name})
		if err != nil && !apierrors.IsForbidden(err) {
			return row{}, cluster.WrapError(c, "list the virtual nodes", err)
		}
		if err == nil {
			nodes = list.Items
		}
		for i := range nodes {
			more, err := cluster.ListPods(ctx, c, cluster.OffloadedTo(nodes[i].Name))
			if err != nil {
				return row{}, err
			}
			pods = append(pods, more...)
		}
	}
	if p.Spec.Share != nil {
		var err error
		twins, err = cluster.ListPods(ctx, c, metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin + "=" + p.Spec.ClusterID})
		if err != nil {
			return row{}, err
		}
	}
	return describe(c.Flags, p, nodes, pods, twins), nil
}
