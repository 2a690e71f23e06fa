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
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/policy"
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
	flags.StringVarP(&opts.format, "output", "o", "", "print one object at the end, as json or yaml (progress goes to stderr)")
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

func (o drainOptions) validate() error {
	if o.maxConcurrent < 1 {
		return console.Usagef("Use 1 or more.", "--max-concurrent %d must be positive", o.maxConcurrent)
	}
	if o.timeout <= 0 {
		return console.Usagef("Use a duration like 60s or 10m.", "--timeout %s must be positive", o.timeout)
	}
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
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
// Migrations that would lose their destination.
func PredictUnpeer(ctx context.Context, c *cluster.Cluster, peer string,
	nodes []corev1.Node) (stranded []StrandedPod, migrations []string, err error) {
	d := &drainer{home: c, opts: drainOptions{peer: peer}, nodes: nodes}
	if err := d.readSnapshot(ctx); err != nil {
		return nil, nil, err
	}
	d.snapshot.unpeering = true
	for i := range d.snapshot.migrations {
		m := &d.snapshot.migrations[i]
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
	if err := d.steps.Run("the API server answers", func() (string, error) { return c.Server, cluster.Probe(ctx, c) }); err != nil {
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
	if d.plan = planDrain(d.snapshot); !d.opts.force {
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
	c, all := d.home, metav1.ListOptions{}
	snap := snapshot{peer: d.opts.peer, discarded: d.volumes, namespaces: map[string]namespacePolicies{}}
	for i := range d.nodes {
		list, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OnNode(d.nodes[i].Name))
		if err != nil {
			return cluster.WrapError(c, "list the pods on node "+d.nodes[i].Name, err)
		}
		snap.pods = append(snap.pods, list.Items...)
	}
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
	if err != nil {
		return cluster.WrapError(c, "list the virtual nodes", err)
	}
	for _, node := range nodes.Items {
		if node.Labels[v1alpha1.LabelPeer] != d.opts.peer {
			snap.otherNodes = append(snap.otherNodes, node)
		}
	}
	if budgets, err := cluster.IgnoreForbidden(c.Kube.PolicyV1().PodDisruptionBudgets(metav1.NamespaceAll).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list PodDisruptionBudgets", err)
	} else if budgets != nil {
		snap.budgets = budgets.Items
	}
	migrations, err := cluster.IgnoreForbidden(c.Migrations(metav1.NamespaceAll).List(ctx, all))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "list Migrations", err)
	}
	if migrations != nil {
		snap.migrations = migrations.Items
	}
	d.snapshot = snap
	return d.readPolicies(ctx)
}

// readPolicies adds the pods' namespaces and their policies to d.snapshot.
func (d *drainer) readPolicies(ctx context.Context) error {
	c := d.home
	list, err := cluster.IgnoreForbidden(c.Policies(metav1.NamespaceAll).List(ctx, metav1.ListOptions{}))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "list OffloadPolicies", err)
	}
	namespaces, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list namespaces", err)
	}
	peers, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}
	if peers == nil {
		peers = &v1alpha1.PeeringList{}
	}
	policies := map[string][]*v1alpha1.OffloadPolicy{}
	if list != nil {
		for i := range list.Items {
			policies[list.Items[i].Namespace] = append(policies[list.Items[i].Namespace], &list.Items[i])
		}
	}
	migrations := map[string][]*v1alpha1.Migration{}
	for _, m := range cluster.Pointers(d.snapshot.migrations) {
		migrations[m.Namespace] = append(migrations[m.Namespace], m)
	}
	for i := range d.snapshot.pods {
		ns := d.snapshot.pods[i].Namespace
		if _, known := d.snapshot.namespaces[ns]; known {
			continue
		}
		entry := namespacePolicies{policies: policy.NewSet(policies[ns], migrations[ns])}
		for j := 0; namespaces != nil && j < len(namespaces.Items); j++ {
			if namespaces.Items[j].Name == ns {
				entry.object = &namespaces.Items[j]
			}
		}
		if entry.policies, err = peerings.Restrict(ctx, c, entry.policies, entry.objectOrDefault(ns), peers.Items); err != nil {
			return err
		}
		d.snapshot.namespaces[ns] = entry
	}
	return nil
}

// Result is what drain, cordon and uncordon print with -o json or yaml.
type Result struct {
	Command string             `json:"command"`
	OK      bool               `json:"ok"`
	Changed bool               `json:"changed"` // something was written to the cluster
	DryRun  bool               `json:"dryRun,omitempty"`
	Drain   *drainSummary      `json:"drain,omitempty"`
	Nodes   []string           `json:"nodes,omitempty"` // cordoned or uncordoned
	Steps   []console.Step     `json:"steps"`
	Error   *console.JSONError `json:"error,omitempty"`
	Seconds float64            `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (r *Result) Ended(s *console.Steps, failure *console.JSONError) {
	r.OK, r.Error, r.Changed, r.Seconds = failure == nil, failure, s.Changed, console.Seconds(s.Elapsed())
	r.Steps = append([]console.Step{}, s.Done...) // never null in JSON
}
