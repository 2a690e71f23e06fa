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
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// drainWish is a peer that all pods are to leave.
type drainWish struct {
	local         cluster.KubeconfigRef
	peer          string
	maxConcurrent int
	timeout       time.Duration
	force         bool
	dryRun        bool
	format        string
}

// drainOutcome is what drain prints with -o json or yaml.
type drainOutcome struct {
	Pods     int           `json:"pods"` // that had to go
	Gone     int           `json:"gone"`
	Ignored  int           `json:"ignored"`
	Bare     []string      `json:"bare,omitempty"`     // nothing makes them anew
	Jobs     []string      `json:"jobs,omitempty"`     // started anew by their Jobs
	Stranded []StrandedPod `json:"stranded,omitempty"` // the next one stays Pending
	Waiting  []string      `json:"waiting,omitempty"`  // still there at the end
}

// drainRun is one run of drain.
type drainRun struct {
	wish  drainWish
	steps *console.Steps
	home  *cluster.Cluster
	nodes []corev1.Node
	facts drainFacts
	plan  drainPlan
	gone  int
	left  []string
}

func Command(term console.Terminal) *cobra.Command {
	var wish drainWish
	cmd := &cobra.Command{
		Use:   "drain PEER",
		Short: "Move all pods out of a peer",
		Long: `Close a peer for new pods, and evict its pods a few at a time. PodDisruptionBudgets hold, and controllers
create new pods at home or in another peer, as OffloadPolicies say. Before anything happens, the command checks whether
each pod can run elsewhere. It refuses if a pod has no controller, or if its successor would stay Pending, unless you
use --force.

Jobs start their pods again elsewhere. Pods of DaemonSets stay. The peer stays closed afterwards; to open it, use
spillway uncordon.`,
		Example: `  # what would happen?
  spillway drain cloud --dry-run

  # before the peer is maintained
  spillway drain cloud --timeout 30m
  spillway uncordon cloud`,
		Args: onePeer,
		RunE: func(cmd *cobra.Command, args []string) error {
			wish.peer = args[0]
			if err := wish.check(); err != nil {
				return err
			}
			return runDrain(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(&wish.maxConcurrent, "max-concurrent", 5, "how many pods may move at the same time")
	flags.DurationVar(&wish.timeout, "timeout", 10*time.Minute, "how long to wait until it ends")
	flags.BoolVar(&wish.force, "force", false, "also evict pods without a controller, and pods whose successors would stay Pending")
	console.DryRunVar(flags, &wish.dryRun, "only say what would happen")
	flags.StringVarP(&wish.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
	cluster.AddFlags(flags, &wish.local, nil)
	return cmd
}

func (w drainWish) check() error {
	if w.maxConcurrent < 1 {
		return console.Usagef("Give 1 or more.", "--max-concurrent %d lets nothing go", w.maxConcurrent)
	}
	if w.timeout <= 0 {
		return console.Usagef("Give a time like 60s or 10m.", "--timeout %s is not a time to wait", w.timeout)
	}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func runDrain(ctx context.Context, term console.Terminal, wish drainWish) error {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	d := &drainRun{wish: wish, steps: console.NewSteps(term, wish.format)}
	err := d.run(ctx)
	result := Result{Command: "drain", DryRun: wish.dryRun, Nodes: nodeNames(d.nodes), Drain: &drainOutcome{Pods: len(d.plan.evict), Gone: d.gone,
		Ignored: d.plan.ignored, Bare: d.plan.bare, Jobs: d.plan.jobs, Stranded: d.plan.stuck, Waiting: d.left}}
	return console.Finish(term, d.steps, wish.format, &result, err)
}

// PredictUnpeer says which pods of a peer that goes for good would have successors that could go nowhere else, and which Migrations lose it.
func PredictUnpeer(ctx context.Context, c *cluster.Cluster, peer string, nodes []corev1.Node) (stuck []StrandedPod, migrations []string, err error) {
	d := &drainRun{home: c, wish: drainWish{peer: peer}, nodes: nodes}
	if err := d.gather(ctx); err != nil {
		return nil, nil, err
	}
	d.facts.leaving = true
	for i := range d.facts.migrations {
		m := &d.facts.migrations[i]
		if m.Spec.To.Peer == peer && m.Status.Phase != v1alpha1.MigrationRefused && m.Status.Phase != v1alpha1.MigrationRolledBack {
			migrations = append(migrations, m.Namespace+"/"+m.Name)
		}
	}
	slices.Sort(migrations)
	return planDrain(d.facts).stuck, migrations, nil
}

func (d *drainRun) run(ctx context.Context) (err error) {
	if d.home, err = cluster.Open(d.wish.local, "cluster"); err != nil {
		return err
	}
	c := d.home
	if err := d.steps.Run("the API server answers", func() (string, error) { return c.Server, cluster.Reach(ctx, c) }); err != nil {
		return err
	}
	if d.nodes, err = nodesOfPeer(ctx, c, d.wish.peer); err != nil {
		return err
	}
	if err := d.gather(ctx); err != nil {
		return err
	}
	d.plan = planDrain(d.facts)
	for _, line := range d.plan.lines() {
		d.steps.Note("%s", line)
	}
	if err := d.plan.refusal(d.wish.peer); err != nil && !d.wish.force {
		return err
	}
	if d.wish.dryRun {
		d.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := cordonNodes(ctx, c, d.steps, d.nodes, true); err != nil {
		return err
	}
	if err := d.gather(ctx); err != nil { // some may have come before the node was closed
		return err
	}
	if d.plan = planDrain(d.facts); !d.wish.force {
		if err := d.plan.refusal(d.wish.peer); err != nil {
			return err
		}
	}
	if len(d.plan.evict) > 0 {
		if err := d.steps.Run("the pods are gone", func() (string, error) { return d.evictAll(ctx) }); err != nil {
			return err
		}
	}
	d.steps.Headline("%s is empty and takes no new pods. To open it again: %s", d.wish.peer, c.Flags.Spillway("uncordon", d.wish.peer))
	return nil
}

// gather reads what the drain is judged by.
func (d *drainRun) gather(ctx context.Context) error {
	c, every := d.home, metav1.ListOptions{}
	f := drainFacts{peer: d.wish.peer, namespaces: map[string]governedNamespace{}}
	for i := range d.nodes {
		list, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OnNode(d.nodes[i].Name))
		if err != nil {
			return cluster.Explain(c, "list the pods on node "+d.nodes[i].Name, err)
		}
		f.pods = append(f.pods, list.Items...)
	}
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
	if err != nil {
		return cluster.Explain(c, "list the virtual nodes", err)
	}
	for _, node := range nodes.Items {
		if node.Labels[v1alpha1.LabelPeer] != d.wish.peer {
			f.others = append(f.others, node)
		}
	}
	if budgets, err := cluster.MayRead(c.Kube.PolicyV1().PodDisruptionBudgets(metav1.NamespaceAll).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list PodDisruptionBudgets", err)
	} else if budgets != nil {
		f.budgets = budgets.Items
	}
	migrations, err := cluster.MayRead(c.Migrations(metav1.NamespaceAll).List(ctx, every))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.Explain(c, "list Migrations", err)
	}
	if migrations != nil {
		f.migrations = migrations.Items
	}
	d.facts = f
	return d.gatherPolicies(ctx)
}

// gatherPolicies reads the namespaces of the pods, and their policies.
func (d *drainRun) gatherPolicies(ctx context.Context) error {
	c := d.home
	list, err := cluster.MayRead(c.Policies(metav1.NamespaceAll).List(ctx, metav1.ListOptions{}))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.Explain(c, "list OffloadPolicies", err)
	}
	namespaces, err := cluster.MayRead(c.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.Explain(c, "list namespaces", err)
	}
	peers, err := cluster.MayRead(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.Explain(c, "list Peerings", err)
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
	for _, m := range cluster.Pointers(d.facts.migrations) {
		migrations[m.Namespace] = append(migrations[m.Namespace], m)
	}
	for i := range d.facts.pods {
		ns := d.facts.pods[i].Namespace
		if _, known := d.facts.namespaces[ns]; known {
			continue
		}
		g := governedNamespace{policies: policy.NewSet(policies[ns], migrations[ns])}
		for j := 0; namespaces != nil && j < len(namespaces.Items); j++ {
			if namespaces.Items[j].Name == ns {
				g.object = &namespaces.Items[j]
			}
		}
		if g.policies, err = peerings.Restrict(ctx, c, g.policies, g.open(ns), peers.Items); err != nil {
			return err
		}
		d.facts.namespaces[ns] = g
	}
	return nil
}

// Result is what drain, cordon and uncordon print with -o json or yaml.
type Result struct {
	Command string          `json:"command"`
	OK      bool            `json:"ok"`
	Changed bool            `json:"changed"` // something was written to the cluster
	DryRun  bool            `json:"dryRun,omitempty"`
	Drain   *drainOutcome   `json:"drain,omitempty"`
	Nodes   []string        `json:"nodes,omitempty"` // cordoned or uncordoned
	Steps   []console.Step  `json:"steps"`
	Error   *console.Mishap `json:"error,omitempty"`
	Seconds float64         `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (r *Result) Ended(s *console.Steps, failure *console.Mishap) {
	r.OK, r.Error, r.Changed, r.Seconds = failure == nil, failure, s.Changed, console.Seconds(s.Took())
	r.Steps = append([]console.Step{}, s.Done...) // never null in JSON
}
