package handover

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/state"
)

func fenceCommand(term console.Terminal) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "fence NAMESPACE",
		Short: "Keep the workloads of a finished handover from starting at home",
		Long: `Create the admission policy that refuses the handed-over workloads at home, with their pods and PVCs. spillway handover
finish creates it too, so you need this command only if version 0.4 has finished the handover, or if the fence was lifted.
It needs no access to the cloud, and stops no pod that is running.`,
		Example: "  spillway handover fence shop",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.setNamespace(args, "Usage: spillway handover fence NAMESPACE"); err != nil {
				return err
			}
			if err := console.CheckRunFlags(cluster.RequestTimeout, o.format); err != nil {
				return err
			}

			r := &run{options: o, term: term, steps: console.NewSteps(term, o.format)}
			r.result = result{Command: "handover fence", Namespace: o.namespace, DryRun: o.dryRun}
			return console.FinishChange(term, r.steps, o.format, &r.result, r.fence(cmd.Context()))
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &o.local, nil)
	console.DryRunVar(flags, &o.dryRun, "only check, and print what would happen")
	console.ResultVar(flags, &o.format)
	return cmd
}

func (r *run) fence(ctx context.Context) error {
	home, err := cluster.Open(r.local, "consumer")
	if err != nil {
		return err
	}
	if err := cluster.Probe(ctx, home); err != nil {
		return err
	}

	live := home.Read(ctx).Required()
	records := state.HandoverRecords(live)
	fences, _ := state.HandoverFences(live)
	workloads := state.HandoverWorkloads(live)
	if err := live.Err(); err != nil {
		return err
	}

	record, err := handover.RecordOf(records, r.namespace)
	if err != nil {
		return err
	}
	if record == nil || record.Phase != handover.Finished {
		return console.Problemf("To list the handovers: "+home.Ref().Spillway("status"), "namespace %s has no finished handover in %s", r.namespace, home.Title())
	}
	r.result.Phase = record.Phase
	r.result.Workloads = record.Workloads
	r.result.Disks = record.Disks

	for _, o := range handover.MissingFence(fences, record) {
		if _, err := apply(ctx, home, handover.Step{Action: handover.Create, Object: o}, r.dryRun); err != nil {
			return err
		}
		r.steps.Changed = !r.dryRun
		r.steps.OK(handover.NameOf(o), "")
	}

	for _, w := range handover.Recreated(workloads, record) {
		message, action := RecreatedWorkload{Namespace: r.namespace, Workload: w}.Describe(record.Peering, home.Ref())
		message = w.String() + ": " + message
		r.result.Warnings = append(r.result.Warnings, message)
		r.steps.Note("Warning: %s %s", message, action)
	}

	if r.dryRun {
		r.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	r.describeFence()
	return nil
}

func (r *run) describeFence() {
	r.steps.Headline("Home refuses to start the workloads of %s again. To lift that fence: %s",
		r.namespace, r.local.Kubectl(handover.LiftFenceArgs(r.namespace)))
}
