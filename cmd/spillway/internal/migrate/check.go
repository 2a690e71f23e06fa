package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// foresight says what a Migration would do.
type foresight struct {
	Moves  []plannedMove `json:"moves"`
	Along  []string      `json:"along,omitempty"`  // objects that follow the pods
	Breaks []string      `json:"breaks,omitempty"` // why it would be refused, a sentence each
	Notes  []string      `json:"notes,omitempty"`  // what else there is to know, a sentence each
}

// plannedMove is what becomes of one workload.
type plannedMove struct {
	Workload string  `json:"workload"`
	From     string  `json:"from"`
	To       string  `json:"to"`
	Pods     int32   `json:"pods"`
	There    int32   `json:"there,omitempty"` // pods that are at the destination already
	Steps    []int32 `json:"steps,omitempty"` // pods at the destination after each step
}

// checkMigration says what the Migration of f would do, and why it would be refused: the controller's verdict, but for gates, which it
// asks from where it runs.
func checkMigration(_ context.Context, f migrateFacts) (foresight, error) {
	if f.nodes == nil || f.namespace == nil {
		return foresight{Moves: []plannedMove{}, Notes: []string{"You may not read nodes, so that only the controller can tell what would break"}}, nil
	}
	verdict := migration.Check(f.input())
	r := foresight{Moves: []plannedMove{}, Breaks: verdict.Refusals, Notes: verdict.Warnings}
	if rule := peerings.UncheckedRule(f.namespace); rule != "" && !f.peeringsRead && verdict.To != "" {
		r.Notes = append(r.Notes, rule)
	}
	along := map[string]bool{}
	for _, w := range verdict.Workloads {
		r.Moves = append(r.Moves, plannedMove{Workload: words(w.WorkloadName), From: cmp.Or(w.From, peerings.Home), To: cmp.Or(verdict.To, peerings.Home),
			Pods: w.Replicas, There: w.There, Steps: w.Steps})
		for _, name := range w.Along {
			along[name] = true
		}
	}
	r.Along = slices.Sorted(maps.Keys(along))
	return r, nil
}

// input is f as package migration reads it.
func (f migrateFacts) input() migration.Input {
	in := migration.Input{
		Namespace: f.namespace, Spec: f.migration.Spec,
		Deployments: f.deployments, StatefulSets: f.statefulSets, CronJobs: f.cronJobs, Budgets: f.budgets, Quotas: f.quotas, Services: f.services,
		Others: cluster.Pointers(f.migrations), Nodes: cluster.Pointers(f.nodes), Pods: append(cluster.Pointers(f.pods),
			cluster.Pointers(f.elsewhere)...), Policy: f.policies.For, Residency: f.policies, ConfigMaps: f.configMaps, Network: f.network,
		Volumes: f.policies.Volumes,
	}
	if f.hidden != nil {
		in.Hidden, in.WhyHidden = f.hidden.Has, f.hidden.Why
	}
	return in
}

// stepsOf are the shares of m; one of 100 when it says none.
func stepsOf(m *v1alpha1.Migration) []int32 {
	if len(m.Spec.Steps) == 0 {
		return []int32{100}
	}
	return m.Spec.Steps
}

// lines tell r to people.
func (r foresight) lines() []string {
	var lines []string
	for _, m := range r.Moves {
		text := fmt.Sprintf("%s goes from %s to %s", m.Workload, m.From, m.To)
		switch {
		case m.There > 0 && m.There >= m.Pods:
			text = fmt.Sprintf("%s is at %s already, all %s", m.Workload, m.To, console.Plural(int(m.Pods), "pod"))
		case len(m.Steps) == 0:
			text += ": its next runs, after the last step"
		case len(m.Steps) == 1:
			text += fmt.Sprintf(": %s in one step", console.Plural(int(m.Pods), "pod"))
		default:
			text += fmt.Sprintf(": %s of its %s", strings.Trim(strings.ReplaceAll(fmt.Sprint(m.Steps), " ", ", "), "[]"), console.Plural(int(m.Pods), "pod"))
		}
		lines = append(lines, text)
	}
	if len(r.Along) > 0 {
		lines = append(lines, "Along go: "+strings.Join(r.Along, ", "))
	}
	lines = append(lines, r.Notes...)
	for _, b := range r.Breaks {
		lines = append(lines, "It would break: "+b)
	}
	return lines
}
