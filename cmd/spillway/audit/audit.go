// Package audit implements `spillway audit`, which lists the objects that this cluster has in each peer and those that
// violate a data residency rule.
//
// It reads the Peerings, their inventory ConfigMaps, the controller's Lease, and the metadata of Namespaces, Secrets and
// ConfigMaps. It never reads the data of a Secret, or contacts a peer.
package audit

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// requestTimeout limits each request to the API server.
const requestTimeout = 4 * cluster.RequestTimeout

type options struct {
	local     cluster.KubeconfigRef
	peer      string // empty: all
	namespace string // empty: all
	format    string
}

// Command returns `spillway audit`.
func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "audit [NAME]",
		Short: "List what this cluster has in each peer, and violations of data residency rules",
		Long: `List how many objects of each kind each namespace has in each peer, or in the peer NAME. Below the table are the
objects that a data residency rule forbids there, and how to remove them. Then come each namespace's rule, and the labels and
annotations that are misspelled or misplaced.

The numbers come from an inventory that the controller keeps for each peer. The command reads only the metadata of Secrets, and
contacts no peer. The exit status is 1 if there is a violation or such a mistake, or if an inventory is missing or may be stale.

A user who may not read the inventories gets, with --namespace, its pods in each peer, its rule and its mistakes. That audit is
incomplete, so its exit status is 1.`,
		Example: `  # everything in every peer
  spillway audit

  # what is in the peer cloud, with the names of the namespaces there
  spillway audit cloud -o wide

  # which peers have objects of the namespace shop
  spillway audit -n shop

  # in a script: keep the report, and fail on a violation
  spillway audit -o json > audit.json`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := console.CheckFormat(opts.format, console.FormatJSON, console.FormatYAML, console.FormatWide); err != nil {
				return err
			}
			if opts.namespace != "" && len(validation.IsDNS1123Label(opts.namespace)) > 0 {
				return console.Usagef("Use the name of a namespace of this cluster.", "--namespace %q is not a valid name", opts.namespace)
			}
			if len(args) == 1 {
				opts.peer = peerings.ParseName(args[0])
			}
			return console.AsFailure(run(cmd.Context(), term, opts))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, nil)
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "only this namespace (default: all)")
	flags.StringVarP(&opts.format, "output", "o", "", "print json, yaml or a wide table")
	return cmd
}

func run(ctx context.Context, term console.Terminal, opts options) error {
	r, err := gather(ctx, opts)
	if apierrors.IsForbidden(err) && opts.namespace != "" {
		r, err = gatherAsOwner(ctx, opts, err)
	}
	if err != nil {
		return err
	}

	failure := r.failure()
	r.OK = failure == nil
	if !r.OK {
		r.Error = console.NewJSONError(failure)
	}
	if opts.format == console.FormatJSON || opts.format == console.FormatYAML {
		return cmp.Or(console.Print(term.Out, opts.format, r), failure)
	}
	return cmp.Or(r.print(term.Out, opts), failure)
}

func gather(ctx context.Context, opts options) (report, error) {
	c, err := cluster.Open(opts.local, "cluster")
	if err != nil {
		return report{}, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return report{}, err
	}

	listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	all, err := peerings.List(listCtx, c, opts.peer)
	if err != nil {
		return report{}, err
	}

	r := report{Command: "audit", Context: c.Context, Namespace: opts.namespace, Peers: []peerReport{}, peerings: len(all), ref: c.Ref()}
	// A Peering whose spec.borrow was removed keeps its virtual node until the pods have left.
	all = slices.DeleteFunc(all, func(p v1alpha1.Peering) bool { return p.Spec.Borrow == nil && len(p.Status.Nodes) == 0 })
	if len(all) == 0 {
		return r, nil
	}

	in := input{flags: c.Flags}
	// an auditor may lack the permission to read Leases
	if alive, reason, err := cluster.ControllerAlive(ctx, c, false); err == nil && !alive {
		in.controllerDown = reason
	}

	for i := range all {
		in.peering = &all[i]
		if in.configMap, in.found, err = readInventory(ctx, c, all[i].Name); err != nil {
			return report{}, err
		}
		r.Peers = append(r.Peers, reportPeer(in, opts.namespace))
	}

	ctx, cancel = context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()

	restrictions, err := peerings.ReadRestrictions(ctx, c, opts.namespace)
	r.addRestrictions(restrictions)
	return r, err
}

// readInventory returns the data of a peer's inventory ConfigMap.
func readInventory(ctx context.Context, c *cluster.Cluster, peer string) (data map[string]string, found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	name := v1alpha1.InventoryPrefix + peer
	configMap, err := c.Kube.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, cluster.WrapError(c, "read ConfigMap "+v1alpha1.SystemNamespace+"/"+name, err)
	}
	return configMap.Data, true, nil
}
