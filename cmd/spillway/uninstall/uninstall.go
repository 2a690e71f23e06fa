// Package uninstall implements `spillway uninstall`, which removes Spillway and everything it created from a cluster.
//
// The command refuses while pods or volumes depend on a peering, and lists them. remove.go defines the order of
// deletion.
package uninstall

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"helm.sh/helm/v3/pkg/release"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/unpeer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Values of --pods.
const (
	podsHome   = "home"
	podsRefuse = "refuse"
)

type uninstallOptions struct {
	local          cluster.KubeconfigRef
	pods           string // home or refuse
	evictTenants   bool
	force          bool
	discardVolumes bool
	yes            bool
	dryRun         bool
	timeout        time.Duration
	format         string
}

// uninstallRun holds the state of one run of uninstall.
type uninstallRun struct {
	options   uninstallOptions
	term      console.Terminal
	steps     *console.Steps
	home      *cluster.Cluster
	helm      *install.Helm
	release   *release.Release
	found     inventory
	leftovers []string
}

// uninstallResult is what uninstall prints with -o json or yaml.
type uninstallResult struct {
	Command   string        `json:"command"`
	DryRun    bool          `json:"dryRun,omitempty"`
	Cluster   *cluster.Side `json:"cluster,omitempty"`
	Version   string        `json:"version,omitempty"` // chart version that was installed
	Inventory *inventory    `json:"traces,omitempty"`
	Remains   []string      `json:"remains,omitempty"` // what could not be removed, and how to remove it later
	console.Outcome
}

// Command returns `spillway uninstall`.
func Command(term console.Terminal) *cobra.Command {
	options := uninstallOptions{}
	cmd := &cobra.Command{
		Use:   "uninstall",
		Short: "Remove Spillway from a cluster",
		Long: `Remove all peerings, clean the nodes, and remove the release with everything that Spillway has created: its CRDs
and objects, tenants' namespaces, virtual nodes, labels and its own namespaces.

The command refuses while pods of this cluster run in peers, unless you use --pods home: then their controllers create
new ones here first, within their PodDisruptionBudgets. It also refuses while tenants' pods run here, unless you use
--evict-tenants. It also works if a part of Spillway is gone already.

While a provider has the only current copy of a transferred volume, or a transfer is in progress, the command refuses in
both clusters, unless you use --discard-volumes. It never deletes a retained disk at home, and lists those that it leaves.`,
		Example: `  # preview what would be removed
  spillway uninstall --context home --dry-run

  # bring the pods home and remove everything
  spillway uninstall --context home --pods home

  # in a provider, also terminate the pods of other clusters
  spillway uninstall --context cloud --evict-tenants --yes`,
		Args: console.NoArgumentsUnlike("unpeer --dry-run", "see what removing one peering does"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := options.validate(); err != nil {
				return err
			}
			return runUninstall(cmd.Context(), term, options)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &options.local, nil)
	flags.StringVar(&options.pods, "pods", podsRefuse,
		"what to do if pods of this cluster run in peers: home brings them home first, refuse lists them and stops")
	flags.BoolVar(&options.evictTenants, "evict-tenants", false,
		"terminate the pods of other clusters that run here, delete their PVCs, and remove these peerings")
	flags.BoolVar(&options.force, "force", false,
		"continue even if pods would stay Pending or run twice, and skip their PodDisruptionBudgets")
	flags.BoolVar(&options.discardVolumes, "discard-volumes", false,
		"abort volume transfers, and lose the data of transferred volumes whose only current copy is in a provider")
	console.DryRunVar(flags, &options.dryRun, "only print what would happen")
	flags.BoolVarP(&options.yes, "yes", "y", false, "do not ask for confirmation")
	flags.DurationVar(&options.timeout, "timeout", 5*time.Minute, "how long to wait")
	console.ResultVar(flags, &options.format)
	return cmd
}

func (w *uninstallOptions) validate() error {
	if err := console.CheckTimeout(w.timeout); err != nil {
		return err
	}
	if w.pods != podsHome && w.pods != podsRefuse {
		return console.Usagef("Use home or refuse.", "--pods %q is not valid", w.pods)
	}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func runUninstall(ctx context.Context, term console.Terminal, options uninstallOptions) error {
	ctx, cancel := context.WithTimeout(ctx, options.timeout)
	defer cancel()
	u := &uninstallRun{options: options, term: term, steps: console.NewSteps(term, options.format)}
	err := u.run(ctx)
	result := uninstallResult{Command: "uninstall", DryRun: options.dryRun, Cluster: cluster.SideOf(u.home, ""),
		Inventory: &u.found, Remains: u.leftovers}
	if u.release != nil {
		result.Version = u.release.Chart.Metadata.Version
	}
	return console.FinishChange(term, u.steps, options.format, &result, err)
}

func (u *uninstallRun) run(ctx context.Context) (err error) {
	if u.home, err = cluster.Open(u.options.local, "cluster"); err != nil {
		return err
	}
	if u.helm, err = install.NewHelm(u.home); err != nil {
		return err
	}
	if err := u.steps.Run("the API server answers",
		func() (string, error) { return u.home.Server, install.ProbeAPIServer(ctx, u.home) }); err != nil {
		return err
	}
	if u.release, err = u.helm.Last(); err != nil {
		return err
	}

	if u.found, err = u.discover(ctx); err != nil {
		return err
	}
	if u.found.isEmpty() {
		u.steps.Headline("No Spillway objects were found in %s.", u.home.Title())
		return nil
	}

	for _, line := range u.found.lines() {
		u.steps.Note("%s", line)
	}

	for i := range u.found.peerings {
		summary, err := handover.Summarize(ctx, u.home, &u.found.peerings[i])
		if err := cmp.Or(err, summary.RequireFinished()); err != nil {
			return err
		}
	}

	if err := checkSafe(u.found, u.options, u.home); err != nil {
		return err
	}

	transfers.PrintLosses(u.steps, u.found.Transferred)
	if u.options.dryRun {
		u.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}

	question := fmt.Sprintf("Remove Spillway from %s at %s?", u.home.Title(), u.home.Server)
	if !u.options.yes && !console.Confirm(ctx, u.term, u.steps, question) {
		return console.Problemf("Answer y, or give --yes.", "not removed")
	}
	if err := u.remove(ctx); err != nil {
		return err
	}

	u.printSummary()
	return nil
}

// checkSafe returns an error if uninstalling would disrupt pods or data and no flag allows it.
func checkSafe(found inventory, options uninstallOptions, home *cluster.Cluster) error {
	if len(found.Transferred) > 0 && !options.discardVolumes {
		return transfers.Refuse(home, found.Transferred, unpeer.DiscardEffect)
	}
	if len(found.PVCs) > 0 {
		return console.Problemf("Copy the data if you need it, and have the owners of these PersistentVolumeClaims delete them once no pod mounts them.",
			"volumes of Spillway are in use in %s; their data would become inaccessible:%s", home.Title(), console.BulletList(found.PVCs))
	}

	if len(found.Offloaded) > 0 && options.pods != podsHome {
		var drains []string
		for _, peer := range found.offloadPeers {
			drains = append(drains, home.Ref().Spillway("drain", peer))
		}
		return console.Problemf("Repeat the command with --pods home, so that their controllers create new ones here (pods without a controller are lost); or move them first with "+
			strings.Join(drains, "; ")+".",
			"%s of %s in peers:%s", console.Plural(len(found.Offloaded), "pod"),
			home.Title()+runVerb(len(found.Offloaded)), console.BulletList(found.Offloaded))
	}

	withForce := "\nWith --force:" + console.BulletList(unpeer.PodForceEffects(found.Stranded, found.stateful))
	if len(found.RunTwice) > 0 && !options.force {
		return console.Problemf("Wait until spillwayd runs and reaches the peer; or make sure that these pods have stopped, and use --force."+withForce,
			"these pods of StatefulSets cannot be stopped in their peer, so they would run twice:%s", console.BulletList(found.RunTwice))
	}
	if len(found.Stranded) > 0 && !options.force {
		return console.Problemf("Remove the selector "+v1alpha1.LabelPeer+" from their controllers, or repeat the command with --force."+withForce,
			"the node selectors of these pods require a peer, so their replacements would stay Pending:%s",
			console.BulletList(found.Stranded))
	}
	if len(found.TenantObjects) > 0 && !options.evictTenants {
		return console.Problemf("Ask the owners of these clusters to unpeer, or repeat the command with --evict-tenants, which terminates these pods and deletes "+
			"these PVCs.",
			"pods or data of other clusters are in %s:%s", home.Title(), console.BulletList(found.TenantObjects))
	}

	return nil
}

// runVerb returns " runs" or " run" for n subjects.
func runVerb(n int) string {
	if n == 1 {
		return " runs"
	}
	return " run"
}

func (u *uninstallRun) printSummary() {
	if len(u.leftovers) == 0 {
		u.steps.Headline("Removed in %s; nothing is left.", console.ShortDuration(u.steps.Elapsed()))
		return
	}
	u.steps.Headline("Removed in %s, except for:", console.ShortDuration(u.steps.Elapsed()))
	for _, line := range u.leftovers {
		u.steps.Headline("  - %s", line)
	}
}
