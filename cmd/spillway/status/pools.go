package status

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// States of a pool.
const (
	poolFixed     = "fixed"
	poolGrows     = "grows"
	poolExhausted = "exhausted"
	poolRemoved   = "removed" // no longer offered or borrowed
)

// PoolRow summarizes one borrowed or shared pool.
type PoolRow struct {
	Name        string `json:"name"`
	State       string `json:"state"`
	VirtualNode string `json:"virtualNode,omitempty"` // set for a borrowed pool
	Cordoned    bool   `json:"cordoned,omitempty"`
	Nodes       int32  `json:"nodes"` // the provider's nodes that exist
	usage
	// Free is the unused part of the offer. While the pool can grow, it includes nodes that do not exist yet.
	Free      corev1.ResourceList `json:"free"`
	CanGrowTo corev1.ResourceList `json:"canGrowTo,omitempty"`
	Exhausted *exhaustion         `json:"exhausted,omitempty"`

	Capacity v1alpha1.PoolCapacity `json:"-"` // as the provider publishes it
}

// exhaustion describes why a pool is the last choice for pods that need a new node.
type exhaustion struct {
	Until  time.Time `json:"until"` // on the provider's clock
	Reason string    `json:"why"`
}

// borrowedPools returns a row for each virtual node that represents a pool, in the order of borrow.pools. Removed pools
// are last.
func borrowedPools(nodes []corev1.Node, byNode map[string]*usage) (rows []PoolRow) {
	order := map[string]int{}
	for i := range nodes {
		node := &nodes[i]
		name := node.Labels[v1alpha1.LabelPool]
		if name == "" {
			continue
		}

		published := nodepool.InfoOf(node)
		info := cmp.Or(published, &nodepool.Info{Order: v1alpha1.MaxPools})
		u := newUsage(nil, node.Status.Capacity) // Allocatable would include the pod slots of the guards
		if bound := byNode[node.Name]; bound != nil {
			u.add(bound)
		}

		row := newPoolRow(name, u, info.PoolCapacity)
		if published == nil {
			row.State = poolRemoved
		}

		row.VirtualNode = node.Name
		row.Cordoned = node.Spec.Unschedulable
		rows = append(rows, row)
		order[name] = info.Order
	}

	slices.SortStableFunc(rows, func(a, b PoolRow) int { return cmp.Compare(order[a.Name], order[b.Name]) })
	return rows
}

// sharedPools returns a row for each offered pool. As at the provider, a twin without a known pool counts towards the
// first.
func sharedPools(pools []v1alpha1.PoolStatus, twins []*corev1.Pod) (rows []PoolRow) {
	byPool := map[int][]*corev1.Pod{}
	for _, twin := range twins {
		i := max(0, slices.IndexFunc(pools, func(p v1alpha1.PoolStatus) bool { return p.Name == twin.Labels[v1alpha1.LabelPool] }))
		byPool[i] = append(byPool[i], twin)
	}
	for i, pool := range pools {
		rows = append(rows, newPoolRow(pool.Name, newUsage(byPool[i], pool.Offer), pool.Capacity))
	}
	return rows
}

// totalOffer returns what p shares. With pools, status.offer describes only the first.
func totalOffer(p *v1alpha1.Peering) corev1.ResourceList {
	if len(p.Status.Pools) == 0 {
		return p.Status.Offer
	}
	total := corev1.ResourceList{}
	for _, pool := range p.Status.Pools {
		addResources(total, pool.Offer)
	}
	return total
}

func newPoolRow(name string, u *usage, c v1alpha1.PoolCapacity) PoolRow {
	row := PoolRow{Name: name, State: poolFixed, Nodes: c.Nodes, usage: *u, Free: corev1.ResourceList{}, Capacity: c}
	for kind, offered := range u.Offered {
		free := offered.DeepCopy()
		used := u.Used[kind]
		if kind == corev1.ResourcePods {
			used = *resource.NewQuantity(int64(u.Pods), resource.DecimalSI)
		}

		free.Sub(used)
		if free.Sign() < 0 { // the offer has shrunk
			free = resource.Quantity{}
		}
		row.Free[kind] = free
	}

	if c.Grows != nil {
		row.State = poolGrows
		row.CanGrowTo = c.Grows.UpTo
	}

	if c.ExhaustedUntil != nil {
		row.State = poolExhausted
		pod := "a pod that needed one"
		if c.ExhaustedBy != "" {
			pod = "pod " + c.ExhaustedBy
		}
		row.Exhausted = &exhaustion{c.ExhaustedUntil.UTC(),
			fmt.Sprintf("no node was added within %s (startsWithin) for %s", duration.HumanDuration(c.Grows.Timeout()), pod)}
	}

	return row
}

// Pools returns the borrowed and the shared pools of r. A provider without pools has one without a name.
func (r PeeringRow) Pools() (borrowed, shared []PoolRow) {
	borrowed = r.BorrowedPools
	shared = r.SharedPools
	if len(borrowed) == 0 && len(r.Nodes) > 0 {
		borrowed = []PoolRow{newPoolRow("", r.Borrowed, v1alpha1.PoolCapacity{})}
		borrowed[0].Cordoned = r.Cordoned
	}
	if len(shared) == 0 && r.Shared != nil && len(r.Shared.Offered) > 0 {
		shared = []PoolRow{newPoolRow("", r.Shared, v1alpha1.PoolCapacity{})}
	}
	return borrowed, shared
}

// printPools prints a table of all pools, with one line for each resource.
func (o Overview) printPools(w io.Writer) error {
	var lines []string
	for _, r := range o.Peerings {
		for _, pool := range r.BorrowedPools {
			lines = append(lines, pool.lines(r.Name, "borrow")...)
		}
		for _, pool := range r.SharedPools {
			lines = append(lines, pool.lines(r.Name, "share")...)
		}
	}

	if len(lines) == 0 {
		return nil
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\nPOOL\tROLE\tSTATE\tREAL NODES\tPODS\tRESOURCE\tUSED\tFREE\tCAN GROW TO")
	fmt.Fprintln(table, strings.Join(lines, "\n"))
	return table.Flush()
}

// Resources returns CPU, memory and the extended resources of p.
func (p PoolRow) Resources() []corev1.ResourceName {
	all := corev1.ResourceList{}
	for _, list := range []corev1.ResourceList{p.Offered, p.Used, p.CanGrowTo} {
		maps.Copy(all, list)
	}
	extended := slices.DeleteFunc(slices.Sorted(maps.Keys(all)),
		func(name corev1.ResourceName) bool { return !strings.Contains(string(name), "/") })
	return append([]corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory}, extended...)
}

// lines returns a table line for each resource of p.
func (p PoolRow) lines(peering, role string) (lines []string) {
	state := p.State
	if p.Cordoned {
		state += ", cordoned"
	}

	prefix := fmt.Sprintf("%s/%s\t%s\t%s\t%d\t%d/%d running", peering, p.Name, role, state, p.Nodes, p.Running, p.Pods)
	for _, name := range p.Resources() {
		limit := "-"
		if p.CanGrowTo != nil {
			limit = formatResource(p.CanGrowTo, name)
		}
		lines = append(lines, strings.Join([]string{prefix, string(name), formatResource(p.Used, name),
			formatResource(p.Free, name), limit}, "\t"))
		prefix = "\t\t\t\t"
	}

	return lines
}

func formatResource(list corev1.ResourceList, name corev1.ResourceName) string {
	switch name {
	case corev1.ResourceCPU:
		return formatCPU(list)
	case corev1.ResourceMemory:
		return formatMemory(list)
	}
	return list.Name(name, resource.DecimalSI).String()
}

// poolNotes reports the pools that are exhausted or removed. owner is the provider, as the suggested action names it.
func poolNotes(pools []PoolRow, owner string) (notes []note) {
	for _, p := range pools {
		switch p.State {
		case poolExhausted:
			notes = append(notes, note{
				Message: fmt.Sprintf("pool %s is exhausted, and so the last choice until %s: %s", p.Name,
					p.Exhausted.Until.Format(time.TimeOnly+" MST"), p.Exhausted.Reason),
				Action: "If this recurs, check the limits of the autoscaler and the cloud quota of " + owner +
					"; if nodes only start slowly, raise grows.startsWithin in its share.pools",
			})
		case poolRemoved:
			notes = append(notes, note{Message: "pool " + p.Name +
				" is not offered or no longer borrowed: it keeps its pods, and takes no new ones"})
		}
	}

	return notes
}
