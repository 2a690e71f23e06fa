package handover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// run is the state of one command.
type run struct {
	options
	term        console.Terminal
	steps       *console.Steps
	home, cloud *cluster.Cluster
	facts       handover.Facts
	record      *handover.Record // nil if there is none
	checked     *handover.Record // of a new handover, until it is stored
	rolledBack  bool             // start has failed, and undone its work
	result      result
}

func (r *run) run(ctx context.Context) (err error) {
	r.facts.Namespace = r.namespace
	r.facts.Skip = r.skip
	if err := r.steps.Run("both API servers answer", func() (string, error) { return "", r.open(ctx) }); err != nil {
		return err
	}
	if err := r.readInput(ctx); err != nil {
		return err
	}
	if r.goal == handover.Start {
		err = r.prepareStart(ctx)
	} else {
		err = r.prepareEnd(ctx)
	}
	if err != nil {
		return err
	}

	if r.dryRun {
		r.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if r.record == nil && r.checked == nil {
		r.steps.Headline("Namespace %s is not being handed over.", r.namespace)
		return nil
	}
	if err := r.exclusively(ctx, r.converge); err != nil {
		return err
	}

	r.summarize()
	return nil
}

func (r *run) open(ctx context.Context) (err error) {
	if r.home, err = cluster.Open(r.local, "consumer"); err != nil {
		return err
	}
	if r.cloud, err = cluster.OpenRemote(ctx, r.remote, "provider"); err != nil {
		return err
	}

	return cluster.ForBoth(r.home, r.cloud, func(c *cluster.Cluster) error {
		if err := c.Unthrottle(); err != nil {
			return err
		}
		if err := cluster.Probe(ctx, c); err != nil {
			return err
		}
		return cluster.ReadID(ctx, c)
	})
}

// readInput reads the manifests, if there are any, and then the clusters.
func (r *run) readInput(ctx context.Context) error {
	if len(r.filenames) == 0 {
		return r.read(ctx)
	}

	m, err := readManifests(ctx, r.term, &r.options)
	if err != nil {
		return err
	}
	r.facts.Manifests = &m.objects
	r.result.NotCopied = m.notCopied

	if err := r.read(ctx); err != nil {
		return err
	}
	return m.checkNamespaces(r.facts.Home.Objects)
}

// read reads the Facts and the Record.
func (r *run) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 6*cluster.RequestTimeout)
	defer cancel()
	home := r.home.Read(ctx).Required()
	cloud := r.cloud.Read(ctx).Required()
	homePeering, err := peeringWith(home, r.home, r.cloud)
	if err != nil {
		return err
	}
	cloudPeering, err := peeringWith(cloud, r.cloud, r.home)
	if err != nil {
		return err
	}
	records := state.HandoverRecords(home)
	if err := home.Err(); err != nil {
		return err
	}
	if r.record, err = handover.RecordOf(records, r.namespace); err != nil {
		return console.Problemf("Restore it, or use the version of spillway that started the handover.", "%s", err)
	}
	r.result.Phase = ""
	if r.record != nil {
		r.result.Phase = r.record.Phase
		r.result.Workloads = r.record.Workloads
		r.result.Disks = r.record.Disks
		r.checked = nil
		if r.record.Peering != homePeering.Name {
			return console.Problemf("Give the context of that cluster.", "namespace %s is being handed over to %s", r.namespace, r.record.Peering)
		}
	}
	return cluster.ForBoth(r.home, r.cloud, func(c *cluster.Cluster) error {
		if c == r.cloud {
			r.facts.Cloud = handover.Cluster{Now: c.Clock.Now(), Peering: cloudPeering, Objects: state.HandoverCloud(cloud, r.namespace, cloudPeering, r.record)}
			return cloud.Err()
		}
		nodes, _ := home.VirtualNodes()
		if hidden := state.HiddenFrom(home, homePeering.Name, nodes); hidden != nil {
			r.facts.Hidden = hidden.Has
		}
		r.facts.Home = handover.Cluster{Now: c.Clock.Now(), Peering: homePeering, Objects: state.HandoverHome(home, r.namespace, r.record == nil)}

		policies := state.PolicySet(home, r.namespace)
		namespace, _ := home.Namespace(r.namespace)
		r.facts.Gap = policies.TemplateGap
		r.facts.CheckHomeNode = func(pod *corev1.Pod, node *corev1.Node) fit.Obstacle { return policies.Check(namespace, pod, node) }

		_, r.facts.ControllerDown, _ = cluster.ControllerAlive(ctx, c, false) // an unknown state is no obstacle
		return home.Err()
	})
}

func peeringWith(live *state.Live, c, other *cluster.Cluster) (*v1alpha1.Peering, error) {
	all, _ := live.Peerings()
	if i := slices.IndexFunc(all, func(p *v1alpha1.Peering) bool { return p.Spec.ClusterID == other.ID }); i >= 0 {
		return all[i], nil
	}
	if err := live.Err(); err != nil {
		return nil, err
	}
	return nil, console.Problemf(peerings.HowToPeer(c.Ref()), "%s is not peered with the cluster of context %q", c.Title(), other.Context)
}

// prepareEnd prints what the user gives up by a rollback or by finishing the handover, and asks for confirmation.
func (r *run) prepareEnd(ctx context.Context) error {
	step := handover.Plan(r.facts, r.record, r.goal)
	if step.Action == handover.Stop {
		return r.problem(step, r.goal)
	}
	if r.record == nil || (r.record.Phase != handover.Starting && r.record.Phase != handover.Started) {
		return nil // confirmed before
	}

	r.result.Differences = handover.Differences(r.facts, r.record)
	if len(r.result.Differences) > 0 {
		r.steps.Headline("The clusters differ:%s", console.BulletList(r.result.Differences))
	}

	question := "Return to the workloads and the configuration of " + r.home.Title() + "?"
	if r.goal == handover.Finish {
		r.steps.Headline("This deletes %s and %s at home. There is no rollback afterwards.",
			console.Plural(len(r.record.Workloads), "workload"), console.Plural(len(r.record.Disks), "PVC"))
		question = fmt.Sprintf("Finish the handover of namespace %s to %s?", r.namespace, r.record.Peering)
	}
	if r.yes || r.dryRun || (r.goal == handover.Rollback && len(r.result.Differences) == 0) {
		return nil
	}
	return console.RequireConfirmation(ctx, r.term, r.steps, question)
}

// problem returns the error for a step that ends a command. It names the opposite command only if that would be accepted.
func (r *run) problem(s handover.Step, goal handover.Goal) *console.Problem {
	remedy := s.Remedy
	for _, other := range []handover.Goal{handover.Start, handover.Rollback, handover.Finish} {
		remedy = strings.ReplaceAll(remedy, "spillway handover "+string(other), r.command(other))
	}

	isRollingBack := r.record != nil && r.record.Phase == handover.RollingBack
	switch {
	case goal != handover.Rollback && handover.Allows(r.facts, r.record, handover.Rollback):
		remedy += " To go back: " + r.command(handover.Rollback) + "."
	case goal == handover.Rollback && isRollingBack && handover.Allows(r.facts, r.record, handover.Start):
		remedy += " To run it in the cloud again: " + r.command(handover.Start) + "."
	}
	return console.Problemf(strings.TrimSpace(remedy), "%s", s.Message)
}

func (r *run) command(goal handover.Goal) string {
	return r.local.SpillwayWithRemote(r.remote, "handover", string(goal), r.namespace)
}

func (r *run) summarize() {
	peer := r.facts.Home.Peering.Name
	switch r.goal {
	case handover.Start:
		r.steps.Headline("%s now runs %s.", peer, r.namespace)
		if handover.Allows(r.facts, r.record, handover.Rollback) {
			r.steps.Headline("To go back: %s", r.command(handover.Rollback))
		}
		if step := handover.Plan(r.facts, r.record, handover.Finish); step.Action == handover.Stop {
			r.steps.Headline("Before you finish: %s. %s", step.Message, step.Remedy)
		}
		r.steps.Headline("To delete the workloads at home: %s", r.command(handover.Finish))
	case handover.Rollback:
		r.steps.Headline("Home runs %s again.", r.namespace)
	case handover.Finish:
		d := handover.DependenciesOf(r.facts.Home)
		r.result.Dependencies = &d
		r.steps.Headline("%s belongs to %s. Its Services stay at home for their callers.", r.namespace, peer)
		r.describeFence()
		r.steps.Headline("%s", strings.Join(DescribeDependencies(peer, d), "\n"))
	}
}
