// Package drain implements `spillway drain`, `spillway cordon` and `spillway uncordon`.
//
// The commands mark a peer's virtual nodes unschedulable and evict their pods; workload controllers create the
// replacements.
package drain

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type drainOptions struct {
	local          cluster.KubeconfigRef
	peer           string
	maxConcurrent  int
	timeout        time.Duration
	force          bool
	discardVolumes bool
	dryRun         bool
	format         string
}

// drainSummary is the part of Result that only drain sets.
type drainSummary struct {
	Pods     int           `json:"pods"` // number of pods to evict
	Gone     int           `json:"gone"`
	Ignored  int           `json:"ignored"`
	Bare     []string      `json:"bare,omitempty"`     // pods without a controller, which are not recreated
	Jobs     []string      `json:"jobs,omitempty"`     // pods that their Jobs restart
	Stranded []StrandedPod `json:"stranded,omitempty"` // pods whose replacements would stay Pending
	Waiting  []string      `json:"waiting,omitempty"`  // pods still in the peer when the command ended

	Volumes []transfers.Blocker `json:"transferredVolumes,omitempty"`
}

// drainer holds the state of one run of drain.
type drainer struct {
	opts      drainOptions
	steps     *console.Steps
	home      *cluster.Cluster
	nodes     []corev1.Node
	snapshot  snapshot
	plan      drainPlan
	volumes   []transfers.Blocker
	gone      int
	remaining []string
}

// Command returns `spillway drain`.
func Command(term console.Terminal) *cobra.Command {
	var opts drainOptions
	cmd := &cobra.Command{
		Use:   "drain PEER",
		Short: "Move all pods out of a peer",
		Long: `Cordon a peer and evict its pods a few at a time, respecting PodDisruptionBudgets. Controllers
create new pods at home or in another peer, according to the OffloadPolicies. The command first checks whether
each pod can run elsewhere. It refuses if a pod has no controller, or if its replacement would stay Pending, unless you
use --force. It also refuses while the peer has the only current copy of a transferred volume, or a transfer is in
progress, unless you use --discard-volumes. It never deletes a volume.

A Deployment's pod is evicted once its replacement is available. Pods of StatefulSets and of strategy: Recreate stop
first, one at a time, once another place has capacity. With --force, no pod waits for a replacement that cannot start.

Jobs restart their pods elsewhere. DaemonSet pods are ignored. The peer stays cordoned until you run
spillway uncordon.`,
		Example: `  # preview the drain
  spillway drain cloud --dry-run

  # drain a peer for maintenance
  spillway drain cloud --timeout 30m
  spillway uncordon cloud`,
		Args: onePeerArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.peer = args[0]
			if err := opts.validate(); err != nil {
				return err
			}
			return runDrain(cmd.Context(), term, opts)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(&opts.maxConcurrent, "max-concurrent", 5, "maximum number of pods to evict at the same time")
	flags.DurationVar(&opts.timeout, "timeout", 10*time.Minute, "how long to wait for the drain to finish")
	flags.BoolVar(&opts.force, "force", false, "also evict pods without a controller, and pods whose replacements would stay Pending")
	flags.BoolVar(&opts.discardVolumes, "discard-volumes", false,
		"also evict the pods of transferred volumes, and leave their only current copy in the peer")
	console.DryRunVar(flags, &opts.dryRun, "only print what would happen")
	console.ResultVar(flags, &opts.format)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

func (o drainOptions) validate() error {
	if o.maxConcurrent < 1 {
		return console.Usagef("Use 1 or more.", "--max-concurrent %d must be positive", o.maxConcurrent)
	}
	return console.CheckRunFlags(o.timeout, o.format)
}

func runDrain(ctx context.Context, term console.Terminal, opts drainOptions) error {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()
	d := &drainer{opts: opts, steps: console.NewSteps(term, opts.format)}
	err := d.run(ctx)
	result := Result{Command: "drain", DryRun: opts.dryRun, Nodes: nodeNames(d.nodes),
		Drain: &drainSummary{Pods: len(d.plan.evict), Gone: d.gone,
			Ignored: d.plan.ignored, Bare: d.plan.bare, Jobs: d.plan.jobs, Stranded: d.plan.stranded, Waiting: d.remaining,
			Volumes: d.volumes}}
	return console.Finish(term, d.steps, opts.format, &result, err)
}

// PredictUnpeer returns the effects of removing a peer: the pods whose replacements could not run elsewhere, and the
// Migrations that would lose their destination. The pods of the transferred volumes are left out, which have a guard of
// their own.
func PredictUnpeer(ctx context.Context, c *cluster.Cluster, peer string,
	nodes []corev1.Node) (stranded []StrandedPod, migrations []string, err error) {
	d := &drainer{home: c, opts: drainOptions{peer: peer}, nodes: nodes}
	if d.volumes, err = transfers.AtConsumer(ctx, c, peer); err != nil {
		return nil, nil, err
	}
	if err := d.readSnapshot(ctx); err != nil {
		return nil, nil, err
	}

	for name, ns := range d.snapshot.namespaces {
		d.snapshot.namespaces[name] = namespacePolicies{ns.object, ns.policies.WithoutPeer(peer)}
	}

	for _, m := range d.snapshot.migrations {
		if m.Spec.To.Peer == peer && m.Status.Phase != v1alpha1.MigrationRefused && m.Status.Phase != v1alpha1.MigrationRolledBack {
			migrations = append(migrations, m.Namespace+"/"+m.Name)
		}
	}

	slices.Sort(migrations)
	return planDrain(d.snapshot).stranded, migrations, nil
}

func (d *drainer) run(ctx context.Context) (err error) {
	if d.home, err = cluster.Open(d.opts.local, "cluster"); err != nil {
		return err
	}

	c := d.home
	if err := cluster.ProbeStep(ctx, c, d.steps); err != nil {
		return err
	}
	if d.nodes, err = peerNodes(ctx, c, d.opts.peer); err != nil {
		return err
	}
	if err := d.guardVolumes(ctx); err != nil {
		return err
	}
	if err := d.readSnapshot(ctx); err != nil {
		return err
	}

	d.plan = planDrain(d.snapshot)
	for _, line := range d.plan.lines() {
		d.steps.Note("%s", line)
	}

	if err := d.plan.checkSafe(d.opts.peer); err != nil && !d.opts.force {
		return err
	}
	if d.opts.dryRun {
		d.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := setUnschedulable(ctx, c, d.steps, d.nodes, true); err != nil {
		return err
	}
	if err := d.readSnapshot(ctx); err != nil { // pods may have been bound before the cordon took effect
		return err
	}

	d.plan = planDrain(d.snapshot)
	if !d.opts.force {
		if err := d.plan.checkSafe(d.opts.peer); err != nil {
			return err
		}
	}
	if len(d.plan.evict) > 0 {
		if err := d.steps.Run("the pods are gone", func() (string, error) { return d.evictAll(ctx) }); err != nil {
			return err
		}
	}

	d.steps.Headline("%s is drained and cordoned. To uncordon it: %s", d.opts.peer, c.Flags.Spillway("uncordon", d.opts.peer))
	return nil
}

// readSnapshot reads the input of planDrain into d.snapshot.
func (d *drainer) readSnapshot(ctx context.Context) error {
	live := d.home.Read(ctx)
	d.snapshot = snapshot{peer: d.opts.peer, discarded: d.volumes}
	for i := range d.nodes {
		pods, _ := state.List[corev1.Pod](live.Required(), "the pods on node "+d.nodes[i].Name, "",
			d.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List, cluster.OnNode(d.nodes[i].Name))
		d.snapshot.pods = append(d.snapshot.pods, state.Values(pods)...)
	}

	d.snapshot.nodes, _ = live.Required().Nodes()
	d.snapshot.budgets, _ = state.List[policyv1.PodDisruptionBudget](live, "PodDisruptionBudgets", "",
		d.home.Kube.PolicyV1().PodDisruptionBudgets(metav1.NamespaceAll).List, metav1.ListOptions{})
	d.snapshot.migrations, _ = live.Migrations(metav1.NamespaceAll)
	d.snapshot.readPolicies(live)
	return live.Err()
}

// readPolicies adds the pods' namespaces and their policies.
func (snap *snapshot) readPolicies(r state.Reader) {
	snap.namespaces = map[string]namespacePolicies{}
	for i := range snap.pods {
		name := snap.pods[i].Namespace
		if _, known := snap.namespaces[name]; !known {
			object, _ := r.Namespace(name)
			snap.namespaces[name] = namespacePolicies{object, state.PolicySet(r, name)}
		}
	}
}

// Result is what drain, cordon and uncordon print with -o json or yaml.
type Result struct {
	Command string        `json:"command"`
	DryRun  bool          `json:"dryRun,omitempty"`
	Drain   *drainSummary `json:"drain,omitempty"`
	Nodes   []string      `json:"nodes,omitempty"` // cordoned or uncordoned
	console.Outcome
}
