// Package unpeer implements `spillway unpeer`, which previews the impact on offloaded pods and removes the Peerings of
// both clusters.
//
// The controllers clean up. With --force, the command does their work if none is running. `spillway uninstall` uses
// this package to remove every Peering.
package unpeer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Options holds the flags of unpeer.
type Options struct {
	Local, Remote  cluster.KubeconfigRef
	remoteGiven    bool   // the user named the other cluster
	Name           string // of the Peering; empty selects the one for Remote, or the only one
	borrowOnly     bool
	Force          bool
	ForcePods      bool // the part of Force that concerns pods
	DiscardVolumes bool
	dryRun         bool
	yes            bool
	Timeout        time.Duration
	format         string
}

// Run holds the state of one run of unpeer. Home is the cluster of --context, which may be the consumer or the
// provider.
type Run struct {
	Options     Options
	Steps       *console.Steps
	Home        *cluster.Cluster
	remote      *cluster.Cluster // the cluster that the user named; nil if none was named or it is unreachable
	remoteError string           // why remote is nil although it was named
	Peering     *v1alpha1.Peering
	other       RemoteLookup
	nodes       []corev1.Node // virtual nodes of the Peering in Home
	podImpact   podImpact
	imports     []importImpact
	handovers   *handover.Summary
	abandoned   []*cluster.Cluster // consumers whose volumes this run has abandoned
	volumes     []transfers.Blocker
	peerGuarded bool // guardVolumes has checked the other cluster
	Leftovers   []string
	linkErrors  []string // unlike Leftovers, they do not mean that a Peering remains
	Embedded    bool     // part of another command, which prints the summary
}

const unpeerExample = `  # preview the impact on pods
  spillway unpeer cloud --dry-run

  # let pods stay Pending until there is another peer
  spillway unpeer cloud --force

  # unpeer; the provider is looked up in the kubeconfig
  spillway unpeer --context home cloud

  # stop borrowing from a peer, but keep sharing with it
  spillway unpeer cloud --borrow-only

  # see what would be lost with the transferred volumes of a peer that is permanently gone
  spillway unpeer cloud --discard-volumes --dry-run

  # at a provider whose consumer is lost
  spillway unpeer --context cloud home`

// Command returns `spillway unpeer`.
func Command(term console.Terminal) *cobra.Command {
	var options Options
	cmd := &cobra.Command{
		Use:   "unpeer [NAME]",
		Short: "Remove a peering, and the tenant's pods and volumes in the provider",
		Long: `Remove a peering from both clusters. Controllers replace the pods on the virtual node, then the node
is deleted with everything that the provider created for this cluster. If new pods would stay Pending, for example
because of an OffloadPolicy with when: Always, the command says so and changes nothing. It also names the imported
Services that will stop working, in both clusters. At a terminal, it asks first.

Pods leave as in spillway drain, within their PodDisruptionBudgets, and the command says what holds them. --force skips a
budget only if replacements cannot start or the peer is unreachable. At a provider, the command waits for no budget.

This also works if the provider does not answer: the command cleans this cluster, and says which pods keep running in the
other one and how to remove them later. It needs --force if one belongs to a StatefulSet, because that pod then runs twice.
You can leave out NAME if there is only one Peering, or if --remote-context says which.

The command waits while PersistentVolumes have their data in the peer, and lists their PVCs. If the peer does not answer,
--force deletes these PersistentVolumes here; the data stays in the peer.

While the provider has the only current copy of a volume that was moved with spillway migrate --volumes, or a transfer is
in progress, the command refuses in both clusters, even with --force. --discard-volumes gives up that data, also if the
peer does not answer. It never deletes a retained disk at home: to return to those disks afterwards, run
spillway migrate rollback --discard-writes.`,
		Example: unpeerExample,
		Args:    console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				options.Name = args[0]
			}
			if err := options.complete(); err != nil {
				return err
			}
			return runUnpeer(cmd.Context(), term, options)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &options.Local, &options.Remote)
	cluster.AddClusterAPIFlags(flags, &options.Remote)
	console.DryRunVar(flags, &options.dryRun, "only print what would happen")
	flags.BoolVar(&options.borrowOnly, "borrow-only", false, "only stop borrowing, and keep sharing with that peer")
	flags.BoolVar(&options.Force, "force", false,
		"continue even if pods would stay Pending or run twice, and skip their PodDisruptionBudgets; "+
			"abandon the volumes in a peer that does not answer; and if no spillwayd is running, "+
			"remove the node, its pods and finalizers from here, without a grace period")
	flags.BoolVar(&options.DiscardVolumes, "discard-volumes", false,
		"abort volume transfers, and lose the data of transferred volumes whose only current copy is in the provider")
	flags.BoolVarP(&options.yes, "yes", "y", false, "do not ask for confirmation")
	flags.DurationVar(&options.Timeout, "timeout", 2*time.Minute, "how long to wait for the removal to finish")
	console.ResultVar(flags, &options.format)
	return cmd
}

// complete validates the flags and applies defaults.
func (w *Options) complete() error {
	if w.Name != "" {
		if err := peerings.CheckName("NAME", w.Name); err != nil {
			return err
		}
	}
	if err := console.CheckTimeout(w.Timeout); err != nil {
		return err
	}

	w.remoteGiven = w.Remote != cluster.KubeconfigRef{}
	w.Remote = cluster.RemoteRef(w.Local, w.Remote)
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func runUnpeer(ctx context.Context, term console.Terminal, options Options) error {
	u := &Run{Options: options, Steps: console.NewSteps(term, options.format)}
	err := u.run(ctx, term)
	return console.FinishChange(term, u.Steps, options.format, u.result(), err)
}

func (u *Run) result() *unpeerResult {
	result := &unpeerResult{Command: "unpeer", DryRun: u.Options.dryRun, Imports: u.imports, Volumes: u.volumes,
		Remains: slices.Concat(u.Leftovers, u.linkErrors), Handovers: u.handovers}
	if u.Peering == nil {
		return result
	}

	home := cluster.SideOf(u.Home, u.Peering.Name)
	other := cluster.SideOf(u.other.cluster, "")
	if u.other.peering != nil {
		other.Peering = u.other.peering.Name
	}

	result.Consumer = home
	result.Provider = other
	if !isBorrowing(u.Peering) {
		result.Consumer = other
		result.Provider = home
		return result
	}

	for _, node := range u.nodes {
		result.Nodes = append(result.Nodes, node.Name)
	}

	result.Pods = &u.podImpact
	return result
}

func (u *Run) run(parent context.Context, term console.Terminal) error {
	ctx, cancel := context.WithTimeout(parent, u.Options.Timeout)
	defer cancel()

	if err := u.open(ctx); err != nil {
		return err
	}
	if err := u.Steps.Run("the API server answers", func() (string, error) { return u.probe(ctx) }); err != nil {
		return err
	}
	if err := u.Steps.Run("the Peering exists", func() (string, error) { return u.findPeering(ctx) }); err != nil {
		return err
	}
	if u.Options.borrowOnly && !isBorrowing(u.Peering) {
		return console.Problemf("Check --context. This cluster is the provider.", "the Peering %q of %s borrows nothing",
			u.Peering.Name, u.Home.Title())
	}

	lookup := make(chan RemoteLookup, 1)
	go func() { lookup <- u.Locate(ctx) }() // can take seconds if the peer is down, which must not delay the pods
	if err := u.preview(ctx); err != nil {
		<-lookup
		return err
	}

	asks := !u.Options.yes && u.Peering.Spec.ClusterID != "" && console.IsInteractive()
	u.previewPeer(ctx, lookup, asks || u.Options.dryRun)
	refusal := u.guardBeforeChange(ctx, lookup)
	if refusal == nil && !u.Options.Force {
		refusal = u.withForceEffects(u.podImpact.checkSafe(u.Peering.Name))
	}

	if u.Options.dryRun {
		if refusal != nil {
			u.Steps.Note("This would be refused: %s", refusal)
		}
		u.other = <-lookup
		u.printRemote()
		u.Steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}

	if refusal == nil && asks {
		refusal = console.RequireConfirmation(parent, term, u.Steps,
			fmt.Sprintf("Remove the peering %s from %s at %s, with all that is listed above?", u.Peering.Name, u.Home.Title(), u.Home.Server))
		ctx, cancel = context.WithTimeout(parent, u.Options.Timeout) // the time to answer does not count
		defer cancel()
	}

	if refusal != nil {
		<-lookup
		return refusal
	}
	return u.Remove(ctx, lookup)
}

// previewPeer prints the impact on imported Services and, if withPVCs is true, on the PVCs in the other cluster.
// lookup has its value again on return.
func (u *Run) previewPeer(ctx context.Context, lookup chan RemoteLookup, withPVCs bool) {
	endsExchange := removalAtHome(u.Home, u.Peering, u.Options.borrowOnly).endsExchange()
	if !endsExchange && !withPVCs {
		return
	}

	other := <-lookup // the peer's imports have to be read before the removal withdraws them
	lookup <- other
	if endsExchange {
		u.previewImports(ctx, other)
	}
	if withPVCs && other.peering != nil && other.peering.Spec.Share != nil {
		u.previewPVCs(ctx, other.cluster, other.peering)
	}
}

// open creates the clients. It sends no request to the other cluster.
func (u *Run) open(ctx context.Context) (err error) {
	if u.Home, err = cluster.Open(u.Options.Local, "cluster"); err != nil {
		return err
	}
	if u.Options.remoteGiven {
		u.remote, err = cluster.OpenRemote(ctx, u.Options.Remote, "other cluster")
	}
	if u.remote != nil {
		u.Options.Remote = u.remote.Flags // suggested commands need the namespace of a Cluster
	}
	return err
}

// probe checks the home cluster and the remote, if the user named one. A remote that is unreachable or lacks Spillway
// is not an error. One that rejects the user is, because the user can fix that.
func (u *Run) probe(ctx context.Context) (string, error) {
	if u.remote == nil {
		return u.Home.Server, cluster.Probe(ctx, u.Home)
	}

	var remoteErr error
	err := cluster.ForBoth(u.Home, u.remote, func(c *cluster.Cluster) error {
		if c == u.Home {
			return cluster.Probe(ctx, c)
		}
		if remoteErr = cluster.Probe(ctx, c); remoteErr == nil {
			remoteErr = cluster.ReadID(ctx, c)
		}
		return nil
	})
	if err != nil {
		return "", err
	}

	var p *console.Problem
	if errors.As(remoteErr, &p) {
		if p.Cause != nil && !cluster.IsUnreachable(p.Cause) {
			return "", remoteErr
		}
		u.remoteError = p.Message
	}
	return u.Home.Server, nil
}

// findPeering selects the Peering to remove.
func (u *Run) findPeering(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	list, err := u.Home.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", cluster.WrapError(u.Home, "list Peerings", err)
	}

	peering, err := peerings.Pick(u.Home, list.Items, u.Options.Name, u.remote)
	if err != nil {
		return "", err
	}

	u.Home.Role = "provider"
	if isBorrowing(peering) {
		u.Home.Role = "consumer"
	}
	if u.remoteError != "" {
		u.remote = nil
	}

	u.Peering = peering
	return fmt.Sprintf("%s (%s)", peering.Name, peerings.RoleOf(peering)), nil
}

// preview prints the impact of unpeering on the tunnel, PVCs and pods.
func (u *Run) preview(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()

	if u.Peering.Spec.ClusterID == "" {
		u.Steps.Note("No cluster has joined, so no pods or volumes are affected. An open invitation stops working.")
		return nil
	}
	if line := tunnelImpact(u.Peering, u.Options.borrowOnly); line != "" {
		u.Steps.Note("%s", line)
	}
	if u.Peering.Spec.Share != nil && !u.Options.borrowOnly {
		u.previewPVCs(ctx, u.Home, u.Peering)
	}
	if !isBorrowing(u.Peering) || (u.Peering.Spec.Share != nil && !u.Options.borrowOnly) {
		if err := u.previewTwins(ctx); err != nil || !isBorrowing(u.Peering) {
			return err
		}
	}

	return u.previewPods(ctx)
}

// previewPods prints the impact on the pods of the virtual nodes.
func (u *Run) previewPods(ctx context.Context) error {
	nodes, err := cluster.VirtualNodes(ctx, u.Home, u.Peering.Name)
	if err != nil {
		return err
	}

	u.nodes = nodes
	bound, err := podsOn(ctx, u.Home, nodes)
	if err != nil {
		return err
	}

	u.podImpact = predictPodImpact(bound)
	if len(u.podImpact.Recreated) > 0 {
		if u.podImpact.Pending, u.podImpact.Migrations, err = drain.PredictUnpeer(ctx, u.Home, u.Peering.Name, nodes); err != nil {
			return err
		}
	}

	discarded, err := u.discardedVolumes(ctx, u.Home, u.Peering)
	if err != nil {
		return err
	}

	u.podImpact.stateful = StatefulPods(bound, discarded)
	if IsUnreachable(u.Peering, nodes) {
		u.podImpact.KeepRunning = unfinishedPods(bound)
	}

	for _, line := range slices.Concat(u.podImpact.lines(), BudgetNotes(ctx, u.Home, u.Peering.Name, bound)) {
		u.Steps.Note("%s", line)
	}
	return nil
}

func (u *Run) previewTwins(ctx context.Context) error {
	twins, err := u.Home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin + "=" + u.Peering.Spec.ClusterID})
	if err != nil {
		return cluster.WrapError(u.Home, "list the pods of the consumer", err)
	}
	if len(twins.Items) == 0 {
		u.Steps.Note("No pods of that consumer run here.")
		return nil
	}

	u.Steps.Note("%s of that consumer run here and will be terminated.", console.Plural(len(twins.Items), "pod"))
	return nil
}
