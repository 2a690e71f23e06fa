package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// dryRunResult predicts the effect of a Migration.
type dryRunResult struct {
	Moves        []plannedMove `json:"moves"`
	Dependencies []string      `json:"along,omitempty"`      // objects that are copied along with the pods
	Refusals     []string      `json:"breaks,omitempty"`     // reasons to refuse the Migration, one sentence each
	Notes        []string      `json:"notes,omitempty"`      // warnings and hints, one sentence each
	LeftBehind   []string      `json:"leftBehind,omitempty"` // running pods that a Migration of the whole namespace does not move

	expendable bool // see migration.Verdict
}

// plannedMove is the plan for one workload.
type plannedMove struct {
	Workload     string  `json:"workload"`
	From         string  `json:"from"`
	To           string  `json:"to"`
	Pods         int32   `json:"pods"`
	AlreadyMoved int32   `json:"there,omitempty"` // pods already at the destination
	Steps        []int32 `json:"steps,omitempty"` // pods at the destination after each step

	PVCs []plannedPVC `json:"pvcs,omitempty"` // only with --volumes
}

// dryRun runs the controller's preflight check on snap. It skips the gates, which only the controller can reach.
func dryRun(_ context.Context, snap snapshot) (dryRunResult, error) {
	if snap.Nodes == nil || snap.Namespace == nil {
		return dryRunResult{Moves: []plannedMove{},
			Notes: []string{"You may not read nodes, so only the controller can check this Migration"}}, nil
	}

	snap.Spec = snap.migration.Spec // --storage-class may have added mappings
	verdict := migration.Check(snap.Input)
	r := dryRunResult{Moves: []plannedMove{}, Refusals: verdict.Refusals, Notes: verdict.Warnings, expendable: verdict.Expendable,
		LeftBehind: verdict.LeftBehind}
	if rule := peerings.UncheckedRule(snap.Namespace); rule != "" && !snap.peeringsRead && verdict.To != "" {
		r.Notes = append(r.Notes, rule)
	}

	dependencies := map[string]bool{}
	for _, w := range verdict.Workloads {
		r.Moves = append(r.Moves, plannedMove{Workload: formatWorkload(w.WorkloadName),
			From: cmp.Or(w.From, peerings.Home), To: cmp.Or(verdict.To, peerings.Home),
			Pods: w.Replicas, AlreadyMoved: w.There, Steps: w.Steps, PVCs: plannedPVCs(w.PVCs)})
		for _, name := range w.Along {
			dependencies[name] = true
		}
	}

	r.Dependencies = slices.Sorted(maps.Keys(dependencies))
	return r, nil
}

// stepsOf returns the percentage of each step of m. The default is a single step of 100.
func stepsOf(m *v1alpha1.Migration) []int32 {
	if len(m.Spec.Steps) == 0 {
		return []int32{100}
	}
	return m.Spec.Steps
}

// lines returns the result as text.
func (r dryRunResult) lines() []string {
	var lines []string
	for _, m := range r.Moves {
		text := fmt.Sprintf("%s moves from %s to %s", m.Workload, m.From, m.To)
		switch {
		case m.AlreadyMoved > 0 && m.AlreadyMoved >= m.Pods:
			text = fmt.Sprintf("%s is already at %s (%s)", m.Workload, m.To, console.Plural(int(m.Pods), "pod"))
		case len(m.Steps) == 0:
			text += ": applies to its next runs, after the last step"
		case len(m.Steps) == 1:
			text += fmt.Sprintf(": %s in one step", console.Plural(int(m.Pods), "pod"))
		default:
			text += fmt.Sprintf(": %s of its %s", strings.Trim(strings.ReplaceAll(fmt.Sprint(m.Steps), " ", ", "), "[]"),
				console.Plural(int(m.Pods), "pod"))
		}

		lines = append(lines, text)
		for _, pvc := range m.PVCs {
			lines = append(lines, pvc.line(m.To))
		}
	}

	if len(r.Dependencies) > 0 {
		lines = append(lines, "Dependencies: "+strings.Join(r.Dependencies, ", "))
	}

	for _, pod := range r.LeftBehind {
		lines = append(lines, "Does not move: pod "+pod)
	}

	lines = append(lines, r.Notes...)
	for _, b := range r.Refusals {
		lines = append(lines, "Blocked: "+b)
	}
	return lines
}
