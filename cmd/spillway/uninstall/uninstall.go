// Package uninstall is `spillway uninstall`: it takes Spillway out of a cluster, with all that was ever made there for it.
//
// It refuses while pods or volumes depend on a peering, and says which. The order in which things go stands in remove.go.
package uninstall

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"helm.sh/helm/v3/pkg/release"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Values of --pods.
const (
	podsHome   = "home"
	podsRefuse = "refuse"
)

// uninstallWish is what a user wants to be taken out of a cluster.
type uninstallWish struct {
	local        cluster.KubeconfigRef
	pods         string // home or refuse
	evictTenants bool
	force        bool
	yes          bool
	dryRun       bool
	timeout      time.Duration
	format       string
}

// uninstallRun is one run of uninstall.
type uninstallRun struct {
	wish    uninstallWish
	term    console.Terminal
	steps   *console.Steps
	home    *cluster.Cluster
	helm    *install.Helm
	had     *release.Release
	seen    traces
	remains []string
}

// uninstalled is what uninstall prints with -o json or yaml.
type uninstalled struct {
	Command string             `json:"command"`
	OK      bool               `json:"ok"`
	Changed bool               `json:"changed"` // something was written to the cluster
	DryRun  bool               `json:"dryRun,omitempty"`
	Cluster *cluster.Side      `json:"cluster,omitempty"`
	Version string             `json:"version,omitempty"` // of the chart that was there
	Traces  *traces            `json:"traces,omitempty"`  // what was there
	Remains []string           `json:"remains,omitempty"` // what could not be removed, and how to do it later
	Steps   []console.Step     `json:"steps"`
	Error   *console.JSONError `json:"error,omitempty"`
	Seconds float64            `json:"seconds"`
}

func (r *uninstalled) Ended(s *console.Steps, bad *console.JSONError) {
	r.OK, r.Error, r.Changed, r.Steps, r.Seconds = bad == nil, bad, s.Changed, s.Done, console.Seconds(s.Elapsed())
}

func Command(term console.Terminal) *cobra.Command {
	wish := uninstallWish{}
	cmd := &cobra.Command{
		Use:   "uninstall",
		Short: "Remove Spillway from a cluster",
		Long: `End all peerings, clean the nodes, and remove the release with everything that Spillway has created: its CRDs
and objects, tenants' namespaces, virtual nodes, labels and its own namespaces.

The command refuses while pods of this cluster run in peers, unless you use --pods home: then their controllers create
new ones here first. It also refuses while tenants' pods run here, unless you use --evict-tenants. It also works if a
part of Spillway is gone already.`,
		Example: `  # what is there, and what would happen?
  spillway uninstall --context home --dry-run

  # bring the pods home and remove everything
  spillway uninstall --context home --pods home

  # at a provider: the pods of other clusters are to go
  spillway uninstall --context cloud --evict-tenants --yes`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := wish.complete(); err != nil {
				return err
			}
			return runUninstall(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &wish.local, nil)
	flags.StringVar(&wish.pods, "pods", podsRefuse, "what to do if pods of this cluster run in peers: home brings them home first, refuse lists them and stops")
	flags.BoolVar(&wish.evictTenants, "evict-tenants", false, "end the pods of other clusters that run here, delete their claims, and end these peerings")
	flags.BoolVar(&wish.force, "force", false, "continue even if pods would stay Pending because their own node selector asks for a peer")
	console.DryRunVar(flags, &wish.dryRun, "only say what would happen")
	flags.BoolVarP(&wish.yes, "yes", "y", false, "do not ask")
	flags.DurationVar(&wish.timeout, "timeout", 5*time.Minute, "how long to wait")
	flags.StringVarP(&wish.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
	return cmd
}

func (w *uninstallWish) complete() error {
	if w.timeout <= 0 {
		return console.Usagef("Give a time like 60s or 5m.", "--timeout %s is not a time to wait", w.timeout)
	}
	if w.pods != podsHome && w.pods != podsRefuse {
		return console.Usagef("Use home or refuse.", "--pods %q is not known", w.pods)
	}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func runUninstall(ctx context.Context, term console.Terminal, wish uninstallWish) error {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	u := &uninstallRun{wish: wish, term: term, steps: console.NewSteps(term, wish.format)}
	err := u.run(ctx)
	result := uninstalled{Command: "uninstall", DryRun: wish.dryRun, Cluster: cluster.SideOf(u.home, ""), Traces: &u.seen, Remains: u.remains}
	if u.had != nil {
		result.Version = u.had.Chart.Metadata.Version
	}
	return console.FinishChange(term, u.steps, wish.format, &result, err)
}

func (u *uninstallRun) run(ctx context.Context) (err error) {
	if u.home, err = cluster.Open(u.wish.local, "cluster"); err != nil {
		return err
	}
	if u.helm, err = install.NewHelm(u.home); err != nil {
		return err
	}
	if err := u.steps.Run("the API server answers", func() (string, error) { return u.home.Server, install.Answers(ctx, u.home) }); err != nil {
		return err
	}
	if u.had, err = u.helm.Last(); err != nil {
		return err
	}
	if u.seen, err = u.look(ctx); err != nil {
		return err
	}
	if u.seen.none() {
		u.steps.Headline("There is nothing of Spillway in %s.", u.home.Title())
		return nil
	}
	for _, line := range u.seen.lines() {
		u.steps.Note("%s", line)
	}
	if err := judgeUninstall(u.seen, u.wish, u.home); err != nil {
		return err
	}
	if u.wish.dryRun {
		u.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := u.confirm(ctx); err != nil {
		return err
	}
	if err := u.remove(ctx); err != nil {
		return err
	}
	u.farewell()
	return nil
}

// judgeUninstall refuses what would harm somebody who was not asked. Pure.
func judgeUninstall(seen traces, wish uninstallWish, home *cluster.Cluster) error {
	if len(seen.Claims) > 0 {
		return console.Problemf("Copy the data if you need it, then delete these PersistentVolumeClaims.",
			"volumes of Spillway are in use in %s; their data would be out of reach:%s", home.Title(), listed(seen.Claims))
	}
	if len(seen.Offloaded) > 0 && wish.pods != podsHome {
		var drains []string
		for _, peer := range seen.away {
			drains = append(drains, home.Ref().Spillway("drain", peer))
		}
		return console.Problemf("Repeat the command with --pods home, so that their controllers create new ones here (pods without a controller are lost); or move them before, with "+
			strings.Join(drains, "; ")+".",
			"%s of %s in peers:%s", console.Plural(len(seen.Offloaded), "pod"), home.Title()+verb(len(seen.Offloaded)), listed(seen.Offloaded))
	}
	if len(seen.Stranded) > 0 && !wish.force {
		return console.Problemf("Take the selector "+v1alpha1.LabelPeer+" out of their controllers; or repeat the command with --force.",
			"the node selectors of these pods ask for a peer, so that the next ones would stay Pending:%s", listed(seen.Stranded))
	}
	if len(seen.Guests) > 0 && !wish.evictTenants {
		return console.Problemf("Ask the owners of these clusters to un-peer; or repeat the command with --evict-tenants, which stops these pods and deletes "+
			"these claims.",
			"pods or data of other clusters are in %s:%s", home.Title(), listed(seen.Guests))
	}
	return nil
}

// verb is what for n things.
func verb(n int) string {
	if n == 1 {
		return " runs"
	}
	return " run"
}

// listed is names as a list, one a line, not too many.
func listed(names []string) string {
	const most = 20
	var text strings.Builder
	for i, name := range names {
		if i == most {
			fmt.Fprintf(&text, "\n  … and %d more", len(names)-most)
			break
		}
		text.WriteString("\n  - " + name)
	}
	return text.String()
}

// confirm asks whoever sits at a terminal, also where the steps go into a file.
func (u *uninstallRun) confirm(ctx context.Context) error {
	if u.wish.yes || !term.IsTerminal(int(os.Stdin.Fd())) {
		return nil
	}
	u.steps.Clear()
	fmt.Fprintf(u.term.Err, "Remove Spillway from %s at %s? [y/N] ", u.home.Title(), u.home.Server)
	said := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // what was not said is no yes
		said <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done(): // Ctrl-C, which does not end the reading
	case answer := <-said:
		if answer == "y" || answer == "yes" {
			return nil
		}
	}
	return console.Problemf("Answer y, or give --yes.", "not removed")
}

func (u *uninstallRun) farewell() {
	if len(u.remains) == 0 {
		u.steps.Headline("Removed in %s; nothing is left.", console.ShortDuration(u.steps.Elapsed()))
		return
	}
	u.steps.Headline("Removed in %s, but for this:", console.ShortDuration(u.steps.Elapsed()))
	for _, line := range u.remains {
		u.steps.Headline("  - %s", line)
	}
}
