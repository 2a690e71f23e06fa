package reflector

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/residency"
)

const (
	// inventoryInterval is the shortest time between two counts of the objects in a peer.
	inventoryInterval = 3 * time.Second
	// inventorySyncTimeout is how long the first count waits for the caches of tenant namespaces to sync.
	inventorySyncTimeout = time.Minute
)

// Inventory returns the last count of the objects in the peer, or nil before the first. The pointer changes only when
// the content does. The caller must not modify it.
func (p *Pair) Inventory() *residency.Inventory { return p.inventory.Load() }

// markInventoryStale requests a new count. It does not block.
func (p *Pair) markInventoryStale() {
	select {
	case p.inventoryStale <- struct{}{}:
	default:
	}
}

// runInventory recounts after changes until ctx is canceled.
func (p *Pair) runInventory(ctx context.Context) {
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
		case <-p.inventoryStale:
		}
		p.mu.RLock()
		spaces := slices.Collect(maps.Values(p.namespaces))
		p.mu.RUnlock()
		starting := time.Since(startedAt) < inventorySyncTimeout && slices.ContainsFunc(spaces, func(s *remoteNamespace) bool { return !s.synced.Load() })
		if starting || !p.home.hasSynced() || !p.pods.HasSynced() || p.isLost() || p.suspended.Load() {
			p.markInventoryStale()
			continue
		}
		inventory := &residency.Inventory{ChangedAt: metav1.Now()}
		for _, s := range spaces {
			inventory.Namespaces = append(inventory.Namespaces, s.count())
		}
		slices.SortFunc(inventory.Namespaces, func(a, b residency.NamespaceInventory) int { return cmp.Compare(a.Namespace, b.Namespace) })
		if before := p.inventory.Load(); before == nil || !reflect.DeepEqual(before.Namespaces, inventory.Namespaces) {
			p.inventory.Store(inventory)
			p.notifyWantedChanged()
		}
	}
}

// count returns the objects in a tenant namespace, and those of them that violate a data residency rule.
func (s *remoteNamespace) count() residency.NamespaceInventory {
	names := map[kind][]string{}
	for _, twin := range s.twins.List() {
		names[kindPod] = append(names[kindPod], twin.Name)
	}
	for k, copies := range s.copies {
		for _, name := range copies.LocalNames() {
			names[kindOfCopy(k, name)] = append(names[kindOfCopy(k, name)], name)
		}
	}
	out := residency.NamespaceInventory{Namespace: s.local, RemoteNamespace: s.remote}
	rule := s.pair.grant(s.local).Rule
	if rule.Verdict == residency.Invalid {
		out.Violations = append(out.Violations, violation(kind(residency.Namespace), []string{s.local}, rule.Message))
	}
	for _, k := range slices.Sorted(maps.Keys(names)) {
		if out.Objects == nil {
			out.Objects = map[residency.Kind]int{}
		}
		out.Objects[residency.Kind(k)] = len(names[k])
		if rule.Verdict == residency.Excluded {
			out.Violations = append(out.Violations, violation(k, names[k], rule.Message))
		} else if disabled := slices.DeleteFunc(names[k], func(name string) bool { return !s.isDisabled(k, name) }); len(disabled) > 0 {
			out.Violations = append(out.Violations, violation(k, disabled, residency.DisabledInUse))
		}
	}
	return out
}

// isDisabled reports whether an object is labeled to stay at home, or is a running pod that uses such an object.
func (s *remoteNamespace) isDisabled(k kind, name string) bool {
	switch k {
	case kindSecret, kindConfigMap:
		return s.pair.home.copiers[k].IsDisabled(s.local, name)
	case kindPod:
		pod, ok := s.pair.pods.Get(s.local, name)
		return ok && s.pair.isRunning(pod) && s.pair.home.disabledReference(pod) != ""
	}
	return false
}

func violation(k kind, names []string, message string) residency.Violation {
	slices.Sort(names)
	return residency.Violation{Kind: residency.Kind(k), Count: len(names), Names: slices.Clone(names[:min(len(names), residency.MaxNames)]), Message: message}
}
