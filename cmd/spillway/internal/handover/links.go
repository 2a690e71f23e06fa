package handover

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/util/retry"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Summary describes the handovers through one Peering of a consumer.
type Summary struct {
	Peering string `json:"peering"`
	// Unfinished has the phase of each namespace that home still owns.
	Unfinished   map[string]handover.Phase `json:"unfinished,omitempty"`
	Finished     []string                  `json:"finished,omitempty"`
	Dependencies handover.Dependencies     `json:"dependencies"`
	// Unfenced are those of Finished whose workloads could start at home again.
	Unfenced []string `json:"unfenced,omitempty"`
	// Recreated are the workloads of Finished that exist at home again.
	Recreated []RecreatedWorkload `json:"recreated,omitempty"`

	ref cluster.KubeconfigRef // for suggested commands
}

// RecreatedWorkload is a workload that was handed over, with the replicas that it has at home now.
type RecreatedWorkload struct {
	Namespace string `json:"namespace"`
	handover.Workload
}

// Describe returns what is wrong and what to do. It does not suggest a deletion, because the workload's new PVC may have
// writes that the cloud lacks.
func (w RecreatedWorkload) Describe(peer string, ref cluster.KubeconfigRef) (message, action string) {
	message = fmt.Sprintf("It was handed over to %s, but exists at home again.", peer)
	action = "Point whatever deploys it at " + peer + "."
	if w.Replicas == 0 {
		return message, action
	}

	switch w.Kind {
	case v1alpha1.WorkloadCronJob:
		return message, action + " Set its spec.suspend to true at home."
	case v1alpha1.WorkloadStatefulSet:
		action += " Make sure that its persistentVolumeClaimRetentionPolicy.whenScaled is Retain."
	}
	return message + " Any pod that it runs there gets a share of the requests, without the data.",
		action + " To stop it at home: " + ref.Kubectl("-n", w.Namespace, "scale", w.String(), "--replicas 0")
}

// Summarize returns nil if there is no handover through p, or if the user may not read them.
func Summarize(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) (*Summary, error) {
	if p.Spec.Borrow == nil {
		return nil, nil
	}

	live := c.Read(ctx)
	records := handover.Records(state.HandoverRecords(live), p.Name)
	if len(records) == 0 {
		return nil, live.Err()
	}

	s := &Summary{ref: c.Ref(), Peering: p.Name, Unfinished: map[string]handover.Phase{},
		Dependencies: handover.DependenciesOf(handover.Cluster{Objects: state.HandoverLinks(live), Peering: p})}
	for _, r := range records {
		if r.Phase == handover.Finished {
			s.Finished = append(s.Finished, r.Namespace)
		} else {
			s.Unfinished[r.Namespace] = r.Phase
		}
	}

	s.checkFences(live, records)
	return s, live.Err()
}

// checkFences finds the finished handovers whose workloads could start at home again (Unfenced) or exist there again
// (Recreated). It skips a check if the user may not read the objects that it needs.
func (s *Summary) checkFences(live *state.Live, records []*handover.Record) {
	if len(s.Finished) == 0 {
		return
	}

	fences, known := state.HandoverFences(live)
	workloads := state.HandoverWorkloads(live)
	for _, r := range records {
		if r.Phase != handover.Finished {
			continue
		}
		if known && len(handover.MissingFence(fences, r)) > 0 {
			s.Unfenced = append(s.Unfenced, r.Namespace)
		}
		for _, w := range handover.Recreated(workloads, r) {
			s.Recreated = append(s.Recreated, RecreatedWorkload{Namespace: r.Namespace, Workload: w})
		}
	}
}

// RequireFinished returns an error if home still owns a namespace that is being handed over. s may be nil.
func (s *Summary) RequireFinished() error {
	if s == nil || len(s.Unfinished) == 0 {
		return nil
	}

	namespaces := slices.Sorted(maps.Keys(s.Unfinished))
	next := handover.Finish
	switch s.Unfinished[namespaces[0]] {
	case handover.Starting:
		next = handover.Start
	case handover.RollingBack:
		next = handover.Rollback
	}
	action := fmt.Sprintf("Continue that of %s with spillway handover %s. If one of the clusters is lost, run spillway unpeer --force.", namespaces[0], next)
	return console.Problemf(action, "the handover of %s is not finished", console.JoinNames(namespaces, 5))
}

// Lines returns s as text.
func (s *Summary) Lines() (lines []string) {
	for _, namespace := range slices.Sorted(maps.Keys(s.Unfinished)) {
		lines = append(lines, fmt.Sprintf("The handover of %s to %s is not finished (%s).", namespace, s.Peering, s.Unfinished[namespace]))
	}

	if len(s.Finished) > 0 {
		lines = append(lines, fmt.Sprintf("Handed over to %s: %s.", s.Peering, console.JoinNames(s.Finished, 20)))
	}

	for _, namespace := range s.Unfenced {
		lines = append(lines, fmt.Sprintf("A deployment at home could start the workloads of %s again, without their data. To prevent that: %s",
			namespace, s.ref.Spillway("handover fence", namespace)))
	}

	if d := s.Dependencies; len(s.Unfinished) == 0 || len(d.Services)+len(d.Networks) > 0 {
		lines = append(lines, DescribeDependencies(s.Peering, d)...)
	}
	return lines
}

// DescribeDependencies returns d as text.
func DescribeDependencies(peer string, d handover.Dependencies) (lines []string) {
	if len(d.Services) > 0 {
		lines = append(lines, fmt.Sprintf("Native pods in %s can still call %s at home: %s.",
			peer, console.Plural(len(d.Services), "Service"), console.JoinNames(d.Services, 20)))
	}
	if len(d.Networks) > 0 {
		lines = append(lines, fmt.Sprintf("Native pods of %s still reach these networks through home: %s.",
			console.JoinNames(d.NetworkNamespaces, 20), strings.Join(d.Networks, ", ")))
	}
	if len(lines) == 0 {
		return []string{"Native pods in " + peer + " need no Service or network of home."}
	}

	return lines
}

// Unlink removes what handovers have added to c for a Peering that has ended. It reports whether there was anything.
func Unlink(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) (found bool, _ error) {
	err := retry.OnError(retry.DefaultBackoff, apierrors.IsConflict, func() error {
		live := c.Read(ctx)
		for _, step := range handover.Unlink(handover.Cluster{Objects: state.HandoverLinks(live), Peering: p}) {
			if _, err := apply(ctx, c, *step, false); err != nil {
				return err
			}
			found = true
		}
		return live.Err()
	})
	return found, err
}
