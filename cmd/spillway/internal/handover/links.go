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
	s := &Summary{Peering: p.Name, Unfinished: map[string]handover.Phase{},
		Dependencies: handover.DependenciesOf(handover.Cluster{Objects: state.HandoverLinks(live), Peering: p})}
	for _, r := range records {
		if r.Phase == handover.Finished {
			s.Finished = append(s.Finished, r.Namespace)
		} else {
			s.Unfinished[r.Namespace] = r.Phase
		}
	}
	return s, live.Err()
}

// RequireFinished returns an error if home still owns a namespace that is being handed over. s may be nil.
func (s *Summary) RequireFinished() error {
	if s == nil || len(s.Unfinished) == 0 {
		return nil
	}
	return console.Problemf("Run spillway handover finish or rollback first. If one of the clusters is lost, run spillway unpeer --force.",
		"the handover of %s is not finished", console.JoinNames(slices.Sorted(maps.Keys(s.Unfinished)), 5))
}

// Lines returns s as text.
func (s *Summary) Lines() (lines []string) {
	for _, namespace := range slices.Sorted(maps.Keys(s.Unfinished)) {
		lines = append(lines, fmt.Sprintf("The handover of %s to %s is not finished (%s).", namespace, s.Peering, s.Unfinished[namespace]))
	}
	if len(s.Finished) > 0 {
		lines = append(lines, fmt.Sprintf("Handed over to %s: %s.", s.Peering, console.JoinNames(s.Finished, 20)))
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
