package inventory

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

const (
	// inventoryInterval is the shortest time between two counts of the objects in a peer.
	inventoryInterval = 3 * time.Second
	// inventorySyncTimeout is how long the first count waits for the caches of tenant namespaces to sync.
	inventorySyncTimeout = time.Minute
)

// Controller counts the objects in one peer. It is safe for concurrent use.
type Controller struct {
	pair *core.Pair
	last atomic.Pointer[residency.Inventory]
}

// New returns the Controller of a pair.
func New(pair *core.Pair) *Controller {
	return &Controller{pair: pair}
}

// Inventory returns the last count of the objects in the peer, or nil before the first. The pointer changes only when
// the content does. The caller must not modify it.
func (c *Controller) Inventory() *residency.Inventory { return c.last.Load() }

// Run recounts after changes until ctx is canceled.
func (c *Controller) Run(ctx context.Context) {
	p := c.pair
	startedAt := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(inventoryInterval):
		}

		select {
		case <-ctx.Done():
			return
		case <-p.InventoryStale():
		}

		namespaces := p.AllNamespaces()
		starting := time.Since(startedAt) < inventorySyncTimeout &&
			slices.ContainsFunc(namespaces, func(ns *core.RemoteNamespace) bool { return !ns.HasSynced() })
		cachesIncomplete := starting || p.IsListing() || !p.Home.HasSynced() || !p.Pods.HasSynced()
		if cachesIncomplete || p.IsLost() || p.IsSuspended() {
			p.MarkInventoryStale()
			continue
		}

		inventory := &residency.Inventory{ChangedAt: metav1.Now()}
		for _, ns := range namespaces {
			inventory.Namespaces = append(inventory.Namespaces, count(ns))
		}

		slices.SortFunc(inventory.Namespaces, func(a, b residency.NamespaceInventory) int { return cmp.Compare(a.Namespace, b.Namespace) })
		if before := c.last.Load(); before == nil || !reflect.DeepEqual(before.Namespaces, inventory.Namespaces) {
			c.last.Store(inventory)
			p.NotifyWantedChanged()
		}
	}
}

// count returns the objects in a tenant namespace, and those of them that violate a data residency rule.
func count(ns *core.RemoteNamespace) residency.NamespaceInventory {
	names := map[core.Kind][]string{}
	for _, twin := range ns.Twins.List() {
		names[core.KindPod] = append(names[core.KindPod], twin.Name)
	}

	for k, copies := range ns.Copies {
		for _, name := range copies.LocalNames() {
			names[core.KindOfCopy(k, name)] = append(names[core.KindOfCopy(k, name)], name)
		}
	}

	out := residency.NamespaceInventory{Namespace: ns.Local, RemoteNamespace: ns.Remote}
	rule := ns.Pair.Grant(ns.Local).Rule
	if rule.Verdict == residency.Invalid {
		out.Violations = append(out.Violations, violation(core.Kind(residency.Namespace), []string{ns.Local}, rule.Message))
	}

	for _, k := range slices.Sorted(maps.Keys(names)) {
		if out.Objects == nil {
			out.Objects = map[residency.Kind]int{}
		}
		out.Objects[residency.Kind(k)] = len(names[k])
		if rule.Verdict == residency.Excluded {
			out.Violations = append(out.Violations, violation(k, names[k], rule.Message))
		} else if disabled := slices.DeleteFunc(names[k], func(name string) bool { return !isDisabled(ns, k, name) }); len(disabled) > 0 {
			out.Violations = append(out.Violations, violation(k, disabled, residency.DisabledInUse))
		}
	}

	return out
}

// isDisabled reports whether an object is labeled to stay at home, or is a running pod that uses such an object.
func isDisabled(ns *core.RemoteNamespace, k core.Kind, name string) bool {
	switch k {
	case core.KindSecret, core.KindConfigMap:
		return ns.Pair.Home.Copiers[k].IsDisabled(ns.Local, name)
	case core.KindPod:
		pod, ok := ns.Pair.Pods.Get(ns.Local, name)
		return ok && ns.Pair.IsRunning(pod) && ns.Pair.Home.DisabledReference(pod) != ""
	}
	return false
}

func violation(k core.Kind, names []string, message string) residency.Violation {
	slices.Sort(names)
	return residency.Violation{Kind: residency.Kind(k), Count: len(names),
		Names: slices.Clone(names[:min(len(names), residency.MaxNames)]), Message: message}
}
