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
	"github.com/spillway-dev/spillway/cmd/spillway/internal/rehearse"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migrateOptions holds the options of migrate and switch.
type migrateOptions struct {
	command   string // migrate or switch
	local     cluster.KubeconfigRef
	namespace string // defaults to the namespace of the context
	name      string // name of the Migration; generated if empty
	choice    v1alpha1.WorkloadChoice
	to        destination
	gates     gateFlags
	volumes   volumeFlags
	spec      v1alpha1.MigrationSpec // set by complete
	dryRun    bool
	yes       bool
	wait      console.WaitFlags
	format    string

	allowUnreachable bool
	otherClasses     string // the value of a --storage-class without FROM; set by complete
}

// destination is the parsed value of --to.
type destination struct {
	peer string // empty for home
	text string
}

// name returns the peer's name, or home.
func (d destination) name() string {
	if d.peer == "" {
		return peerings.Home
	}
	return d.peer
}

const migrateExample = `  # preview the moves, their dependencies and any blockers
  spillway migrate deployment/web -n shop --to cloud --dry-run

  # in three steps, gated on an HTTP check
  spillway migrate deployment/web -n shop --to cloud --steps 10,50,100 --soak 1m --http http://web.shop.svc/healthz --max-p99 300ms

  # several workloads, those with a label, or the whole namespace
  spillway migrate deployment/web statefulset/queue cronjob/report -n shop --to cloud
  spillway migrate -l tier=front -n shop --to cloud
  spillway migrate --all -n shop --to home

  # gate on a Prometheus query, and pause if it fails
  spillway migrate deployment/web -n shop --to cloud --steps 10,100 --on-failure pause \
    --prometheus http://prometheus.monitoring.svc:9090 --query 'sum(rate(errors_total{app="web"}[1m]))' --max 0.5

  # a database with its data; release the old disks once you trust the move
  spillway migrate statefulset/db -n shop --to cloud --volumes --storage-class standard=fast --max-downtime 2m
  spillway migrate release db-to-cloud -n shop

  # inspect, pause, resume or roll back a Migration
  spillway migrate status web-to-cloud -n shop
  spillway migrate pause web-to-cloud -n shop
  spillway migrate resume web-to-cloud -n shop
  spillway migrate rollback web-to-cloud -n shop`

// Command returns `spillway migrate`.
func Command(term console.Terminal) *cobra.Command {
	opts := migrateOptions{command: "migrate"}
	var all bool
	var selector, to string
	cmd := &cobra.Command{
		Use:   "migrate TARGET… --to PEER|home",
		Short: "Move workloads to a peer, or home, in steps",
		Long: `Move Deployments, StatefulSets and CronJobs of a namespace to a peer, or home, in steps. After each step, the
pods must be Ready for a while (--soak), and your checks must succeed (--http, --prometheus, --job). If a step fails,
the Migration rolls back, or pauses with --on-failure pause.

The command creates a Migration object and shows its progress. If you press Ctrl-C, the Migration continues. If
something cannot be moved, the command refuses before anything moves; --dry-run only prints what would happen.

With --volumes, PVCs move with their data. It is copied while a pod runs; then the pod is stopped for a final copy, which
reads all data again. The source disks are retained until you run spillway migrate release.

The Migration object stays when everything has moved, so that new pods go to the same destination. Delete it to return placement to the OffloadPolicies.`,
		Example: migrateExample,
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if opts.choice, err = parseChoice(args, selector, all); err != nil {
				return err
			}
			if err := opts.complete(cmd.Flags(), to); err != nil {
				return err
			}
			return runMigrate(cmd.Context(), term, opts)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&to, "to", "", "destination: the name of a peer, or home (peer/home for a peer of that name)")
	flags.BoolVar(&all, "all", false, "move the Deployments, StatefulSets and CronJobs of the namespace")
	flags.StringVarP(&selector, "selector", "l", "", "move the workloads with these labels, for example tier=front")
	opts.addFlags(flags)
	opts.gates.addFlags(flags)
	cluster.AddFlags(flags, &opts.local, nil)
	cmd.AddCommand(planCommand(term), statusCommand(term), listCommand(term), pauseCommand(term), resumeCommand(term), rollbackCommand(term),
		releaseCommand(term), rehearse.Command(term))
	return cmd
}

// addFlags adds the flags that migrate and switch have in common.
func (o *migrateOptions) addFlags(flags *pflag.FlagSet) {
	if o.command == "migrate" {
		flags.StringVarP(&o.namespace, "namespace", "n", "", "namespace of the workloads (default: that of the context)")
	}

	flags.StringVar(&o.name, "name", "", "name of the Migration (default: generated, like web-to-cloud)")
	flags.BoolVar(&o.allowUnreachable, "allow-unreachable", false,
		"move pods even if a cloud load balancer or a network policy would cut them off in the peer")
	o.volumes.addFlags(flags)
	console.DryRunVar(flags, &o.dryRun, "only print the moves, their dependencies and any blockers")
	flags.BoolVarP(&o.yes, "yes", "y", false, "do not ask before volumes move to a peer whose autoscaler can delete their pods' nodes")
	o.wait.AddFlags(flags, "everything has moved")
	console.ResultVar(flags, &o.format)
}

// complete validates the flags and builds the Migration's spec.
func (o *migrateOptions) complete(flags *pflag.FlagSet, to string) (err error) {
	if err := cluster.CheckNamespace(o.namespace); err != nil {
		return err
	}
	if err := checkMigrationName(o.name); err != nil {
		return err
	}
	if o.to, err = parseDestination(to); err != nil {
		return err
	}
	if o.spec, err = o.gates.spec(flags); err != nil {
		return err
	}

	if o.spec.Volumes, o.otherClasses, err = o.volumes.spec(flags); err != nil {
		return err
	}

	o.spec.Workloads = o.choice
	o.spec.AllowUnreachable = o.allowUnreachable
	o.spec.To = v1alpha1.Destination{Peer: o.to.peer, Home: o.to.peer == ""}
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
}

// SwitchCommand returns `spillway switch`.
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
	opts := migrateOptions{command: "switch"}
	var to string
	cmd := &cobra.Command{
		Use:   "namespace NAME --to PEER|home",
		Short: "Move the workloads of a namespace in one step, and back",
		Long: `Move the Deployments, StatefulSets and CronJobs of a namespace in one step. This is a Migration, with the same checks as
spillway migrate: new pods are Ready before the old ones terminate, if the workload allows it, and the Migration rolls back if
something fails. Other pods, such as those of Argo Rollouts and operators, stay where they are, and the command lists them.`,
		Example: `  spillway switch namespace shop --to cloud --dry-run
  spillway switch namespace shop --to cloud --http http://web.shop.svc/healthz

  # with the data of its PVCs
  spillway switch namespace shop --to cloud --volumes --storage-class fast --bandwidth-limit 50Mi

  # and back
  spillway switch namespace shop --to home`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return console.Usagef("Usage: spillway switch namespace NAME --to PEER",
					"switch takes one namespace, but got %d", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.namespace = args[0]
			opts.choice = v1alpha1.WorkloadChoice{All: true}
			if err := opts.complete(cmd.Flags(), to); err != nil {
				return err
			}
			return runMigrate(cmd.Context(), term, opts)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&to, "to", "", "destination: the name of a peer, or home (peer/home for a peer of that name)")
	opts.addFlags(flags)
	opts.gates.singleStep = true
	opts.gates.addFlags(flags)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

func runMigrate(ctx context.Context, term console.Terminal, opts migrateOptions) error {
	m := &migrator{opts: opts, steps: console.NewSteps(term, opts.format)}
	m.confirm = func(ctx context.Context, question string) bool { return console.Confirm(ctx, term, m.steps, question) }
	err := m.run(ctx)
	result := m.result()
	return console.Finish(term, m.steps, opts.format, &result, err)
}

// Result is what the commands of this package print with -o json or yaml.
type Result struct {
	Command   string        `json:"command"`
	DryRun    bool          `json:"dryRun,omitempty"`
	Migration *Row          `json:"migration,omitempty"`
	Check     *dryRunResult `json:"check,omitempty"`
	Replaces  []string      `json:"replaces,omitempty"` // Migrations that the new one supersedes
	console.Outcome

	// RetainedDisks are those of a finished Migration, or those that release has found.
	RetainedDisks []transfers.RetainedDisk `json:"retainedDisks,omitempty"`
}
