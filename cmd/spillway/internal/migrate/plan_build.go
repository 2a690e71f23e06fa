package migrate

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// migrationPlan is the result of `spillway migrate plan`.
type migrationPlan struct {
	Command    string             `json:"command"`
	To         string             `json:"to"`
	Namespaces []plannedNamespace `json:"namespaces"` // by wave and name
	Blockers   []*blocker         `json:"blockers"`   // the most frequent first
	// Movable is the size of the workloads that can migrate and are not in the peer yet. Blocked is that of the others.
	Movable size `json:"movable"`
	Blocked size `json:"blocked"`
	// Allocatable is the sum over the peer's virtual nodes.
	Allocatable size   `json:"allocatable"`
	Note        string `json:"note"`
	// Warnings name the network policies that workloads lose, unless that stops their Migration.
	Warnings []blocked `json:"warnings,omitempty"`
}

type plannedNamespace struct {
	Name      string            `json:"name"`
	Wave      int               `json:"wave"`
	Calls     []string          `json:"calls,omitempty"` // the namespaces whose Services it references
	Workloads []plannedWorkload `json:"workloads"`
}

type plannedWorkload struct {
	Name        string `json:"name"`
	CanMigrate  bool   `json:"canMigrate"`
	CanHandOver bool   `json:"canHandOver"`
	size               // of what is not in the peer yet
}

// size has the requests of pods. A CronJob counts as one pod.
type size struct {
	Pods        int64 `json:"pods"`
	MilliCPU    int64 `json:"milliCPU"`
	MemoryBytes int64 `json:"memoryBytes"`
	DataBytes   int64 `json:"dataBytes"` // the capacity of PVCs
}

func (s *size) add(o size) {
	*s = size{s.Pods + o.Pods, s.MilliCPU + o.MilliCPU, s.MemoryBytes + o.MemoryBytes, s.DataBytes + o.DataBytes}
}

// blocker groups refusals by their cause.
type blocker struct {
	Stops string    `json:"stops"` // migrate or handover
	Cause string    `json:"cause"`
	Items []blocked `json:"items"`
}

type blocked struct {
	Namespace string `json:"namespace"`
	Subject   string `json:"subject,omitempty"` // KIND/NAME; empty for the whole namespace
	Message   string `json:"message"`           // ends with the remedy
}

func buildPlan(live *state.Live, home handover.Cluster, namespaces []string) *migrationPlan {
	p := &migrationPlan{Command: "migrate plan", To: home.Peering.Name, Namespaces: []plannedNamespace{}, Blockers: []*blocker{},
		Note: "This plan reads configuration, and not traffic: it misses calls that programs discover in other ways."}
	for _, name := range namespaces {
		m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: name}, Spec: v1alpha1.MigrationSpec{
			To: v1alpha1.Destination{Peer: p.To}, Workloads: v1alpha1.WorkloadChoice{All: true}, Volumes: &v1alpha1.MigrationVolumes{}}}
		placement := state.ReadPlacement(live, m)
		in := state.MigrationInput(live, m, placement)
		if workloads := (snapshot{Input: in}).workloads(); len(workloads) > 0 && in.Namespace != nil {
			p.addNamespace(handover.Facts{Namespace: name, Home: home, Gap: placement.Policies.TemplateGap}, in, workloads)
		}
	}

	nodes, _ := live.Nodes()
	for _, n := range nodes {
		a := n.Status.Allocatable
		if n.Labels[v1alpha1.LabelPeer] == p.To {
			p.Allocatable.add(size{Pods: a.Pods().Value(), MilliCPU: a.Cpu().MilliValue(), MemoryBytes: a.Memory().Value()})
		}
	}

	assignWaves(p.Namespaces)
	slices.SortFunc(p.Namespaces, func(a, b plannedNamespace) int { return cmp.Or(a.Wave-b.Wave, cmp.Compare(a.Name, b.Name)) })
	slices.SortStableFunc(p.Blockers, func(a, b *blocker) int { return len(b.Items) - len(a.Items) })
	return p
}

func (p *migrationPlan) addNamespace(facts handover.Facts, in migration.Input, workloads []workload) {
	ns := plannedNamespace{Name: in.Namespace.Name}
	verdict := migration.Check(in)
	stopped := p.addMigrationRefusals(in, verdict)
	kept := p.addHandoverRefusals(facts, workloads)
	p.addGaps(ns.Name, verdict)

	exists := func(service, namespace string) bool {
		return handover.Get[corev1.Service](facts.Home.Objects, namespace, service) != nil
	}
	for i, w := range workloads { // in the order of the verdict
		name := formatWorkload(w.WorkloadName)
		move := verdict.Workloads[i]
		pods := int64(move.Replicas - move.There)
		if w.Kind == v1alpha1.WorkloadCronJob {
			pods = 1
		}

		requests := podresource.PodRequests(&corev1.Pod{Spec: w.template.Spec}, podresource.PodResourcesOptions{})
		row := plannedWorkload{Name: name, CanMigrate: !stopped[name] && !stopped[""],
			size: size{Pods: pods, MilliCPU: pods * requests.Cpu().MilliValue(), MemoryBytes: pods * requests.Memory().Value()}}
		for _, pvc := range move.PVCs {
			if !pvc.There {
				row.DataBytes += pvc.Size.Value()
			}
		}

		row.CanHandOver = !kept[name] && !kept[""] && (row.CanMigrate || row.DataBytes == 0)
		if row.CanMigrate {
			p.Movable.add(row.size)
		} else {
			p.Blocked.add(row.size)
		}

		for _, ref := range translate.ServiceRefs(ns.Name, &w.template.Spec, in.ConfigMaps, exists) {
			ns.Calls = append(ns.Calls, ref.Namespace)
		}
		ns.Workloads = append(ns.Workloads, row)
	}

	slices.Sort(ns.Calls)
	ns.Calls = slices.Compact(ns.Calls)
	p.Namespaces = append(p.Namespaces, ns)
}

// addGaps adds the warnings about network policies that cannot follow the workloads of a namespace.
func (p *migrationPlan) addGaps(namespace string, verdict migration.Verdict) {
	for _, w := range verdict.Workloads {
		if slices.Contains(verdict.Warnings, w.Gap) {
			p.Warnings = append(p.Warnings, blocked{namespace, formatWorkload(w.WorkloadName), w.Gap})
		}
	}
}

// addMigrationRefusals adds the refusals of a namespace's Migration to the plan, and returns the set of workloads
// that cannot migrate. The set contains "" if a refusal is not due to any single workload.
func (p *migrationPlan) addMigrationRefusals(in migration.Input, all migration.Verdict) map[string]bool {
	stopped := map[string]bool{}
	explained := map[string]bool{}
	namespace := in.Namespace.Name
	if len(all.Refusals) == 0 {
		return nil
	}

	for _, w := range all.Workloads {
		in.Spec.Workloads = v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{w.WorkloadName}}
		verdict := migration.Check(in)
		name := formatWorkload(w.WorkloadName)
		for i, cause := range verdict.Causes {
			if slices.Contains(all.Causes, cause) { // the others come from moving it alone
				stopped[name] = true
				explained[cause] = true
				p.block("migrate", cause, blocked{namespace, name, verdict.Refusals[i]})
			}
		}
	}

	for i, cause := range all.Causes {
		if !explained[cause] {
			stopped[""] = true
			p.block("migrate", cause, blocked{namespace, "", all.Refusals[i]})
		}
	}
	return stopped
}

// addHandoverRefusals adds the refusals of a namespace's handover to the plan, and returns the set of workloads that
// cannot be handed over after their Migration. The set contains "" if a refusal applies to the whole namespace.
func (p *migrationPlan) addHandoverRefusals(facts handover.Facts, workloads []workload) map[string]bool {
	kept := map[string]bool{}
	for _, r := range handover.Check(facts, handover.Options{}).Refusals {
		switch {
		case r.Cause == handover.CauseNotMigrated:
			continue
		case r.Cause == handover.CauseUnsupported || slices.ContainsFunc(workloads, func(w workload) bool { return formatWorkload(w.WorkloadName) == r.Subject }):
			kept[r.Subject] = true // the others go without it
		default:
			kept[""] = true
		}
		p.block("handover", string(r.Cause), blocked{facts.Namespace, r.Subject, r.Message + ". " + r.Remedy})
	}

	return kept
}

func (p *migrationPlan) block(stops, cause string, item blocked) {
	i := slices.IndexFunc(p.Blockers, func(b *blocker) bool { return b.Stops == stops && b.Cause == cause })
	if i < 0 {
		i = len(p.Blockers)
		p.Blockers = append(p.Blockers, &blocker{Stops: stops, Cause: cause})
	}
	p.Blockers[i].Items = append(p.Blockers[i].Items, item)
}

// assignWaves puts each namespace one wave after those that it calls, and namespaces that call each other into the same
// wave. It is Tarjan's algorithm, which completes a strongly connected component after all that it reaches.
func assignWaves(namespaces []plannedNamespace) {
	search := waveSearch{byName: map[string]*plannedNamespace{}, index: map[*plannedNamespace]int{}}
	for i := range namespaces {
		search.byName[namespaces[i].Name] = &namespaces[i]
	}

	for i := range namespaces {
		if namespaces[i].Wave == 0 {
			search.visit(&namespaces[i])
		}
	}
}

// waveSearch is the state of the depth-first search of assignWaves.
type waveSearch struct {
	byName map[string]*plannedNamespace
	index  map[*plannedNamespace]int // the order of the visits, from 1
	stack  []*plannedNamespace       // the visited namespaces that have no wave yet
}

// visit searches the namespaces that ns calls. It returns the lowest index on the stack that ns reaches.
func (s *waveSearch) visit(ns *plannedNamespace) int {
	lowest := len(s.index) + 1
	s.index[ns] = lowest
	bottom := len(s.stack)
	s.stack = append(s.stack, ns)

	for _, name := range ns.Calls {
		switch callee := s.byName[name]; {
		case callee == nil || callee.Wave > 0: // outside the plan, or in a completed component
		case s.index[callee] == 0:
			lowest = min(lowest, s.visit(callee))
		default:
			lowest = min(lowest, s.index[callee])
		}
	}
	if lowest < s.index[ns] {
		return lowest // ns belongs to the component of a namespace that was visited earlier
	}

	s.assignWave(s.stack[bottom:])
	s.stack = s.stack[:bottom]
	return lowest
}

// assignWave puts the members of a strongly connected component into the first wave after all their other callees.
func (s *waveSearch) assignWave(component []*plannedNamespace) {
	wave := 1
	for _, member := range component {
		for _, name := range member.Calls {
			if callee := s.byName[name]; callee != nil {
				wave = max(wave, callee.Wave+1)
			}
		}
	}

	for _, member := range component {
		member.Wave = wave
	}
}
