package handover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/handover"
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
	if err := r.steps.Run("both API servers answer", func() (string, error) { return "", r.open(ctx) }); err != nil {
		return err
	}
	if r.manifests != "" {
		if err := r.readManifests(ctx); err != nil {
			return err
		}
	}
	if err := r.read(ctx); err != nil {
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

// read reads the Facts and the Record.
func (r *run) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 6*cluster.RequestTimeout)
	defer cancel()
	home, cloud := r.home.Read(ctx).Required(), r.cloud.Read(ctx).Required()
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
	if r.result.Phase = ""; r.record != nil {
		r.result.Phase, r.result.Workloads, r.result.Disks, r.checked = r.record.Phase, r.record.Workloads, r.record.Disks, nil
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

// prepareEnd says what rollback or finish gives up, and asks.
func (r *run) prepareEnd(ctx context.Context) error {
	step := handover.Plan(r.facts, r.record, r.goal)
	if step.Action == handover.Stop {
		return problem(step)
	}
	if r.record == nil || r.record.Phase != handover.Starting && r.record.Phase != handover.Started {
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
	if r.yes || r.dryRun || r.goal == handover.Rollback && len(r.result.Differences) == 0 {
		return nil
	}
	return console.RequireConfirmation(ctx, r.term, r.steps, question)
}

func problem(s handover.Step) error { return console.Problemf(s.Remedy, "%s", s.Message) }

func (r *run) command(goal handover.Goal) string {
	return r.local.SpillwayWithRemote(r.remote, "handover", string(goal), r.namespace)
}

func (r *run) summarize() {
	peer := r.facts.Home.Peering.Name
	switch r.goal {
	case handover.Start:
		r.steps.Headline("%s now runs %s.", peer, r.namespace)
		r.steps.Headline("To go back: %s", r.command(handover.Rollback))
		r.steps.Headline("To delete the workloads at home: %s", r.command(handover.Finish))
	case handover.Rollback:
		r.steps.Headline("Home runs %s again.", r.namespace)
	case handover.Finish:
		d := handover.DependenciesOf(r.facts.Home)
		r.result.Dependencies = &d
		r.steps.Headline("%s belongs to %s. Its Services stay at home for their callers.", r.namespace, peer)
		r.steps.Headline("%s", strings.Join(DescribeDependencies(peer, d), "\n"))
	}
}
