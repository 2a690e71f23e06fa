// Package migrate implements `spillway migrate` and `spillway switch`.
//
// The commands create and patch Migrations and watch their progress; the controller moves the pods. The preflight
// check is that of provider/placement/migration, which the controller also runs.
package migrate

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migrateWish is what a user wants to be moved.
type migrateWish struct {
	command   string // migrate or switch; for what is printed
	local     cluster.KubeconfigRef
	namespace string // empty: that of the context
	name      string // of the Migration; empty: one that says what it moves
	choice    v1alpha1.WorkloadChoice
	to        destination
	gates     gateFlags
	spec      v1alpha1.MigrationSpec // made from all of the above
	dryRun    bool
	wait      console.WaitFlags
	format    string

	allowUnreachable bool
}

// destination is where pods go, as the user wrote it.
type destination struct {
	peer string // empty: home
	text string
}

// name is that of the place in messages and in status.to.
func (d destination) name() string {
	if d.peer == "" {
		return peerings.Home
	}
	return d.peer
}

func Command(term console.Terminal) *cobra.Command {
	wish := migrateWish{command: "migrate"}
	var all bool
	var selector, to string
	cmd := &cobra.Command{
		Use:   "migrate TARGET… --to PEER|home",
		Short: "Move workloads to a peer, or home, in steps",
		Long: `Move Deployments, StatefulSets and CronJobs of a namespace to a peer, or home, in steps. After each step, the
pods must be Ready for a while (--soak), and your checks must succeed (--http, --prometheus, --job). If a step fails,
everything goes back, or stays as it is (--on-failure pause).

The command creates a Migration object and shows its progress. If you press Ctrl-C, the Migration continues. If
something cannot be moved, the command refuses before anything moves; --dry-run only tells you what would happen.

The Migration object stays when everything has moved, so that new pods go to the same place. Delete it to leave that to OffloadPolicies.`,
		Example: `  # what would move where, what goes along, and what would break?
  spillway migrate deployment/web -n shop --to cloud --dry-run

  # in three steps, while requests are answered
  spillway migrate deployment/web -n shop --to cloud --steps 10,50,100 --soak 1m --http http://web.shop.svc/healthz --max-p99 300ms

  # several, or those with a label, or all of the namespace; and home
  spillway migrate deployment/web statefulset/queue cronjob/report -n shop --to cloud
  spillway migrate -l tier=front -n shop --to cloud
  spillway migrate --all -n shop --to home

  # go by what Prometheus says; stop there if it is too much
  spillway migrate deployment/web -n shop --to cloud --steps 10,100 --on-failure pause \
    --prometheus http://prometheus.monitoring.svc:9090 --query 'sum(rate(errors_total{app="web"}[1m]))' --max 0.5

  # look at it again, stop it, go on, take it back
  spillway migrate status web-to-cloud -n shop
  spillway migrate pause web-to-cloud -n shop
  spillway migrate resume web-to-cloud -n shop
  spillway migrate rollback web-to-cloud -n shop`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if wish.choice, err = parseChoice(args, selector, all); err != nil {
				return err
			}
			if err := wish.complete(cmd.Flags(), to); err != nil {
				return err
			}
			return runMigrate(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&to, "to", "", "destination: the name of a peer, or home (peer/home for a peer of that name)")
	flags.BoolVar(&all, "all", false, "move all workloads of the namespace")
	flags.StringVarP(&selector, "selector", "l", "", "move the workloads with these labels, for example tier=front")
	wish.addFlags(flags)
	wish.gates.addFlags(flags)
	cluster.AddFlags(flags, &wish.local, nil)
	cmd.AddCommand(migrateStatusCommand(term), migrateListCommand(term), migratePauseCommand(term), migrateResumeCommand(term), migrateRollbackCommand(term))
	return cmd
}

// addFlags adds the flags that migrate and switch have in common.
func (w *migrateWish) addFlags(flags *pflag.FlagSet) {
	if w.command == "migrate" {
		flags.StringVarP(&w.namespace, "namespace", "n", "", "namespace of the workloads (default: that of the context)")
	}
	flags.StringVar(&w.name, "name", "", "name of the Migration (default: what is moved, and where to)")
	flags.BoolVar(&w.allowUnreachable, "allow-unreachable", false,
		"move pods even if a cloud load balancer, or a network policy under Cilium, would cut them off in the peer")
	console.DryRunVar(flags, &w.dryRun, "only say what would move, what goes along, and what would break")
	w.wait.AddFlags(flags, "everything has moved")
	flags.StringVarP(&w.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
}

// complete checks the flags and makes the spec of the Migration.
func (w *migrateWish) complete(flags *pflag.FlagSet, to string) (err error) {
	if err := cluster.CheckNamespace(w.namespace); err != nil {
		return err
	}
	if err := checkMigrationName(w.name); err != nil {
		return err
	}
	if w.to, err = parseDestination(to); err != nil {
		return err
	}
	if w.spec, err = w.gates.spec(flags); err != nil {
		return err
	}
	w.spec.Workloads = w.choice
	w.spec.AllowUnreachable = w.allowUnreachable
	w.spec.To = v1alpha1.Destination{Peer: w.to.peer, Home: w.to.peer == ""}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func SwitchCommand(term console.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "switch",
		Short: "Move a whole namespace in one step",
		Args:  console.NoArguments,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(switchNamespaceCommand(term))
	return cmd
}

func switchNamespaceCommand(term console.Terminal) *cobra.Command {
	wish := migrateWish{command: "switch"}
	var to string
	cmd := &cobra.Command{
		Use:   "namespace NAME --to PEER|home",
		Short: "Move all workloads of a namespace in one step, and back",
		Long: `Move all workloads of a namespace in one step. This is a Migration of everything, with the same checks as
spillway migrate: new pods are Ready before the old ones end, if the workload allows it, and everything goes back if
something fails.`,
		Example: `  spillway switch namespace shop --to cloud --dry-run
  spillway switch namespace shop --to cloud --http http://web.shop.svc/healthz

  # and back
  spillway switch namespace shop --to home`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return console.Usagef("Name it: spillway switch namespace NAME --to PEER", "switch takes one namespace, but got %d", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			wish.namespace, wish.choice = args[0], v1alpha1.WorkloadChoice{All: true}
			if err := wish.complete(cmd.Flags(), to); err != nil {
				return err
			}
			return runMigrate(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&to, "to", "", "destination: the name of a peer, or home (peer/home for a peer of that name)")
	wish.addFlags(flags)
	wish.gates.once = true
	wish.gates.addFlags(flags)
	cluster.AddFlags(flags, &wish.local, nil)
	return cmd
}

// runMigrate moves what wish says.
func runMigrate(ctx context.Context, term console.Terminal, wish migrateWish) error {
	m := &migrateRun{wish: wish, steps: console.NewSteps(term, wish.format)}
	err := m.run(ctx)
	result := m.outcome()
	return console.Finish(term, m.steps, wish.format, &result, err)
}

// Result is what the commands of this package print with -o json or yaml.
type Result struct {
	Command   string          `json:"command"`
	OK        bool            `json:"ok"`
	Changed   bool            `json:"changed"` // something was written to the cluster
	DryRun    bool            `json:"dryRun,omitempty"`
	Migration *Row            `json:"migration,omitempty"`
	Check     *foresight      `json:"check,omitempty"`    // what would move where
	Replaces  []string        `json:"replaces,omitempty"` // Migrations that the new one supersedes
	Steps     []console.Step  `json:"steps"`
	Error     *console.Mishap `json:"error,omitempty"`
	Seconds   float64         `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (r *Result) Ended(s *console.Steps, failure *console.Mishap) {
	r.OK, r.Error, r.Changed, r.Seconds = failure == nil, failure, s.Changed, console.Seconds(s.Took())
	r.Steps = append([]console.Step{}, s.Done...) // never null in JSON
}
