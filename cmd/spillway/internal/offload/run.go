package offload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// runner holds the state of one run of offload.
type runner struct {
	opts   options
	steps  *console.Steps
	home   *cluster.Cluster
	result Result
}

func (r *runner) run(ctx context.Context) (err error) {
	if r.home, _, err = cluster.OpenWithNamespace(r.opts.local, r.opts.namespace); err != nil {
		return err
	}
	if err := cluster.ProbeStep(ctx, r.home, r.steps); err != nil {
		return err
	}

	live := r.home.Read(ctx)
	existing, err := r.readPolicy(live)
	if err != nil {
		return err
	}

	want := desiredPolicy(existing, r.opts)
	r.result.Policy = manifestOf(want)
	workloads, unknown := predict(live, want)
	r.result.PendingPods = pendingPods(live, want)
	if live.Err() != nil {
		return live.Err()
	}

	r.result.Workloads = append(r.result.Workloads, workloads...)
	if !r.opts.dryRun {
		if err := r.apply(ctx, existing, want); err != nil {
			return err
		}
	}

	r.printEffect(ctx, live, want, unknown)
	r.printPendingPods()
	return nil
}

// readPolicy checks the namespace and the peers, and returns the policy to update, or nil.
func (r *runner) readPolicy(live *state.Live) (*v1alpha1.OffloadPolicy, error) {
	policies, _ := live.Required().Policies(r.opts.namespace)
	namespace, namespaceKnown := live.Namespace(r.opts.namespace)
	all, peeringsKnown := live.Peerings()
	switch {
	case live.Err() != nil:
		return nil, live.Err()
	case r.opts.dryRun: // the manifest may be for a namespace and peers that come later
	case namespace == nil && namespaceKnown:
		return nil, console.Problemf("Create it: "+r.home.Flags.Kubectl("create namespace", r.opts.namespace),
			"there is no namespace %q", r.opts.namespace)
	case peeringsKnown:
		if err := checkPeers(r.opts.peers, all); err != nil {
			return nil, err
		}
		if r.opts.when != v1alpha1.OffloadNever && !slices.ContainsFunc(all, func(p *v1alpha1.Peering) bool { return p.Spec.Borrow != nil }) {
			return nil, console.Problemf(peerings.HowToPeer(r.home.Flags), "this cluster does not borrow from any peer")
		}
	}

	return findPolicy(policies, r.opts)
}

func (r *runner) apply(ctx context.Context, existing, want *v1alpha1.OffloadPolicy) error {
	client := r.home.Policies(want.Namespace)
	name := "OffloadPolicy " + want.Namespace + "/" + want.Name
	stored := existing
	err := r.steps.Run(name, func() (_ string, err error) {
		switch {
		case existing == nil:
			stored, err = client.Create(ctx, want, metav1.CreateOptions{FieldManager: cluster.MoveFieldManager})
		case apiequality.Semantic.DeepEqual(existing.Spec, want.Spec):
			return "unchanged", nil
		default:
			stored, err = client.Patch(ctx, want.Name, types.MergePatchType, specPatch(existing, want), metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
		}

		r.steps.Changed = err == nil
		return console.WriteResult(existing != nil), cluster.WrapError(r.home, "write "+name, err)
	})
	if err != nil {
		return err
	}

	return r.steps.Run("it is Ready", func() (string, error) { return "", r.waitUntilReady(ctx, stored) })
}

// specPatch returns the merge patch from one spec to another. Unlike an update, a patch keeps the fields that a
// later version of Spillway has set and that this program does not know.
func specPatch(from, to *v1alpha1.OffloadPolicy) []byte {
	before, _ := json.Marshal(map[string]any{"spec": from.Spec}) // no field can fail
	after, _ := json.Marshal(map[string]any{"spec": to.Spec})
	patch, _ := jsonpatch.CreateMergePatch(before, after) // both are valid JSON objects
	return patch
}

func (r *runner) waitUntilReady(ctx context.Context, p *v1alpha1.OffloadPolicy) error {
	why := "no controller has processed it"
	source := cluster.NewSource[*v1alpha1.OffloadPolicy, *v1alpha1.OffloadPolicyList](r.home.Policies(p.Namespace))
	err := cluster.WatchUntil(ctx, source, cluster.ByName(p.Name), func(policies map[string]*v1alpha1.OffloadPolicy) bool {
		current := policies[p.Namespace+"/"+p.Name]
		if current == nil || current.Status.ObservedGeneration < p.Generation {
			return false
		}

		ready := meta.FindStatusCondition(current.Status.Conditions, v1alpha1.ConditionReady)
		if ready != nil && ready.Status != metav1.ConditionTrue {
			why = ready.Message
			r.steps.Progress("%s", why)
		}
		return ready != nil && ready.Status == metav1.ConditionTrue
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return console.Problemf("It stays in place. To see the cluster's problems: "+r.home.Flags.Spillway("status"),
			"the OffloadPolicy %s is not Ready after %s: %s", p.Name, r.opts.timeout, why)
	}

	return cluster.WrapError(r.home, "watch OffloadPolicy "+p.Name, err)
}

// printEffect says where new pods run. unknown is why the workloads were not checked, if so.
func (r *runner) printEffect(ctx context.Context, live *state.Live, p *v1alpha1.OffloadPolicy, unknown string) {
	verb := "run"
	if r.opts.dryRun {
		verb = "would run"
	}

	r.steps.Headline("New pods of OffloadPolicy %s/%s %s %s.", p.Namespace, p.Name, verb, map[v1alpha1.OffloadWhen]string{
		v1alpha1.OffloadBurst: "at home, and in peers while home is full", v1alpha1.OffloadAlways: "only in peers",
		v1alpha1.OffloadAllowed: "at home or in peers", v1alpha1.OffloadNever: "only at home",
	}[p.Spec.When])
	if unknown != "" {
		r.steps.Note("The workloads were not checked: %s.", unknown)
	}

	staying := slices.DeleteFunc(slices.Clone(r.result.Workloads), func(w Workload) bool { return w.StaysBecause == "" })
	switch {
	case len(staying) > 0 && p.Spec.When == v1alpha1.OffloadAlways:
		r.steps.Headline("These workloads cannot run in a peer, so their new pods stay at home or Pending:")
	case len(staying) > 0:
		r.steps.Headline("These workloads stay at home:")
	case len(r.result.Workloads) > 0:
		r.steps.Note("No workload has to stay at home (%d checked).", len(r.result.Workloads))
	}

	for _, w := range staying {
		r.steps.Note("%s: %s", w.Name, w.StaysBecause)
	}
	for _, w := range r.result.Workloads {
		for _, warning := range w.Warnings {
			r.steps.Headline("Warning: %s.", warning)
		}
	}

	if b := p.Spec.Burst; b != nil && b.Wait == v1alpha1.BurstWaitIfCapacityExpected && cmp.Or(b.ClusterAutoscaler, v1alpha1.AutoscalerNone) == v1alpha1.AutoscalerNone {
		nodes, _ := live.Nodes()
		if found := nodegroups.Read(ctx, r.home, state.Values(nodes)).Autoscalers; len(found) > 0 {
			r.steps.Headline("Pods overflow before the autoscaler at home (%s) can add a node. To change that order: %s",
				found[0], r.home.Flags.Kubectl("explain offloadpolicy.spec.burst"))
		}
	}
}
