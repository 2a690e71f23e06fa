// Package unpeer is `spillway unpeer`: it says what will become of the pods in a peer, and takes the Peerings of both clusters away.
//
// The controllers clean up; with --force it does their work where none is left. `spillway uninstall` removes every Peering with it.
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
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Wish is what a user wants to be un-peered.
type Wish struct {
	Local, Remote cluster.KubeconfigRef
	remoteGiven   bool   // the user named the other cluster
	Name          string // of the Peering; empty: the one with the remote, or the only one
	borrowOnly    bool
	Force         bool
	dryRun        bool
	Timeout       time.Duration
	format        string
}

// Run is one run of unpeer. Home is the cluster of --context, be it consumer or provider.
type Run struct {
	Wish      Wish
	Steps     *console.Steps
	Home      *cluster.Cluster
	remote    *cluster.Cluster // the other one as the user named it; nil: not named, or it does not answer
	remoteWhy string           // why remote is nil although it was named
	Peering   *v1alpha1.Peering
	other     Located
	nodes     []corev1.Node // virtual nodes of peering at home
	fates     fates         // of the pods bound to them
	imports   []importImpact
	abandoned []*cluster.Cluster // the consumers whose volumes this run has given up
	Remains   []string
	Within    bool // another command un-peers and has the last word
}

func Command(term console.Terminal) *cobra.Command {
	var wish Wish
	cmd := &cobra.Command{
		Use:   "unpeer [NAME]",
		Short: "Bring the pods home and end a peering",
		Long: `End a peering in both clusters. Controllers create new pods for those on the virtual node, then the node
disappears, and everything that the provider created for this cluster. If new pods would stay Pending, for example
because of an OffloadPolicy with when: Always, the command says so and changes nothing. It also names the imported
Services that will stop working, in both clusters.

This also works if the provider does not answer: the command cleans this cluster, and says what is left in the other one
and how to remove it later. You can leave out NAME if there is only one Peering, or if --remote-context says which.

The command waits while PersistentVolumes have their data in the peer, and lists their PVCs. If the peer does not answer,
--force deletes these PersistentVolumes here; the data stays in the peer.`,
		Example: `  # what would happen to which pods?
  spillway unpeer cloud --dry-run

  # the pods may wait until another peer is there
  spillway unpeer cloud --force

  # un-peer; the provider is looked for in the kubeconfig
  spillway unpeer --context home cloud

  # pods go both ways, and only those of this cluster shall come back
  spillway unpeer cloud --borrow-only

  # at a provider whose consumer is lost
  spillway unpeer --context cloud home`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				wish.Name = args[0]
			}
			if err := wish.complete(); err != nil {
				return err
			}
			return runUnpeer(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &wish.Local, &wish.Remote)
	console.DryRunVar(flags, &wish.dryRun, "only say what would happen")
	flags.BoolVar(&wish.borrowOnly, "borrow-only", false, "only stop borrowing, and keep sharing with that peer")
	flags.BoolVar(&wish.Force, "force", false,
		"continue even if pods would stay Pending; give up the volumes in a peer that does not answer; and if no spillwayd is running, "+
			"remove the node, its pods and finalizers from here, without a grace period")
	flags.DurationVar(&wish.Timeout, "timeout", 2*time.Minute, "how long to wait until it ends")
	flags.StringVarP(&wish.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
	return cmd
}

// complete checks the flags and fills in what follows from others.
func (w *Wish) complete() error {
	if w.Name != "" {
		if err := peerings.CheckName("NAME", w.Name); err != nil {
			return err
		}
	}
	if w.Timeout <= 0 {
		return console.Usagef("Give a time like 60s or 2m.", "--timeout %s is not a time to wait", w.Timeout)
	}
	w.remoteGiven = w.Remote != cluster.KubeconfigRef{}
	w.Remote = cluster.RemoteRef(w.Local, w.Remote)
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

// runUnpeer un-peers as wish says.
func runUnpeer(ctx context.Context, term console.Terminal, wish Wish) error {
	ctx, cancel := context.WithTimeout(ctx, wish.Timeout)
	defer cancel()
	u := &Run{Wish: wish, Steps: console.NewSteps(term, wish.format)}
	err := u.run(ctx)
	return console.FinishChange(term, u.Steps, wish.format, u.outcome(), err)
}

func (u *Run) outcome() *outcome {
	result := &outcome{Command: "unpeer", DryRun: u.Wish.dryRun, Imports: u.imports, Remains: u.Remains}
	if u.Peering == nil {
		return result
	}
	home, other := cluster.SideOf(u.Home, u.Peering.Name), cluster.SideOf(u.other.cluster, "")
	if u.other.peering != nil {
		other.Peering = u.other.peering.Name
	}
	result.Consumer, result.Provider = home, other
	if !borrows(u.Peering) {
		result.Consumer, result.Provider = other, home
		return result
	}
	for _, node := range u.nodes {
		result.Nodes = append(result.Nodes, node.Name)
	}
	result.Pods = &u.fates
	return result
}

func (u *Run) run(ctx context.Context) error {
	if err := u.open(); err != nil {
		return err
	}
	if err := u.Steps.Run("the API server answers", func() (string, error) { return u.reach(ctx) }); err != nil {
		return err
	}
	if err := u.Steps.Run("there is such a Peering", func() (string, error) { return u.find(ctx) }); err != nil {
		return err
	}
	if u.Wish.borrowOnly && !borrows(u.Peering) {
		return console.Problemf("Leave --borrow-only out to stop sharing.", "the Peering %q of %s borrows nothing", u.Peering.Name, u.Home.Title())
	}
	finding := make(chan Located, 1)
	go func() { finding <- u.Locate(ctx) }() // may take seconds when the peer is dead; its pods need not wait for that
	if err := u.preview(ctx); err != nil {
		<-finding
		return err
	}
	if removalAtHome(u.Home, u.Peering, u.Wish.borrowOnly).endsExchange() {
		other := <-finding // the peer's imports have to be read before the removal withdraws them
		u.previewImports(ctx, other)
		finding <- other
	}
	if u.Wish.dryRun {
		u.other = <-finding
		u.sayRemote()
		u.Steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := u.fates.refusal(u.Peering.Name); err != nil && !u.Wish.Force {
		<-finding
		return err
	}
	return u.Remove(ctx, finding)
}

// open makes the clients. It talks to no cluster.
func (u *Run) open() (err error) {
	if u.Home, err = cluster.Open(u.Wish.Local, "cluster"); err != nil {
		return err
	}
	if u.Wish.remoteGiven {
		u.remote, err = cluster.Open(u.Wish.Remote, "other cluster")
	}
	return err
}

// reach asks home and, if it was named, the remote. A remote that does not answer or that has no Spillway is no
// obstacle; one that refuses the user is, since the user can mend it.
func (u *Run) reach(ctx context.Context) (string, error) {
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
		u.remoteWhy = p.Message
	}
	return u.Home.Server, nil
}

// find picks the Peering that is meant.
func (u *Run) find(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	list, err := u.Home.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", cluster.WrapError(u.Home, "list Peerings", err)
	}
	peering, err := peerings.Pick(u.Home, list.Items, u.Wish.Name, u.remote)
	if err != nil {
		return "", err
	}
	u.Home.Role = "provider"
	if borrows(peering) {
		u.Home.Role = "consumer"
	}
	if u.remoteWhy != "" {
		u.remote = nil
	}
	u.Peering = peering
	return fmt.Sprintf("%s (%s)", peering.Name, peerings.RoleOf(peering)), nil
}

// preview looks at what runs on the virtual nodes and says what will become of it.
func (u *Run) preview(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()
	if line := tunnelFate(u.Peering, u.Wish.borrowOnly); line != "" {
		u.Steps.Note("%s", line)
	}
	if u.Peering.Spec.Share != nil && !u.Wish.borrowOnly {
		u.previewPVCs(ctx)
	}
	if !borrows(u.Peering) {
		return u.previewTwins(ctx)
	}
	nodes, err := cluster.VirtualNodes(ctx, u.Home, u.Peering.Name)
	if err != nil {
		return err
	}
	u.nodes = nodes
	var bound []corev1.Pod
	for _, node := range nodes {
		pods, err := u.Home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OffloadedTo(node.Name))
		if err != nil {
			return cluster.WrapError(u.Home, "list the pods on node "+node.Name, err)
		}
		bound = append(bound, slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool { return cluster.IsDaemonSetPod(&pod) })...)
	}
	u.fates = judgePods(bound)
	if len(u.fates.Elsewhere) > 0 {
		if u.fates.Pending, u.fates.Migrations, err = drain.PredictUnpeer(ctx, u.Home, u.Peering.Name, nodes); err != nil {
			return err
		}
	}
	for _, line := range u.fates.lines() {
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
	u.Steps.Note("%s of that consumer run here and will be stopped.", console.Plural(len(twins.Items), "pod"))
	return nil
}
