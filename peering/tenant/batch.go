package tenant

import (
	"iter"
	"slices"
	"time"
)

// One worker reconciles all Peerings. Each step of a reconcile therefore handles a bounded number of namespaces, and
// leaves the others to the next reconcile, which is queued behind those of the other Peerings.
const (
	namespaceBatch = 10 // for steps that send several requests per namespace, or list objects
	quotaBatch     = 50
	podBatch       = 50
)

// updateBudget is how long a step starts updates of existing objects. With a slow API server, a whole batch would use up
// the reconcile's timeout, and no new namespace would be completed.
const updateBudget = 5 * time.Second

// cursor selects batches round-robin, so that keys that fail or stay pending do not starve the others. The zero value
// is ready to use.
type cursor struct {
	last string
	more bool // the last batch left keys out
}

// next returns at most size of the pending keys.
func (c *cursor) next(pending []string, size int) []string {
	sorted := slices.Sorted(slices.Values(pending))
	c.more = len(sorted) > size
	if !c.more {
		return sorted
	}

	start, found := slices.BinarySearch(sorted, c.last)
	if found {
		start++
	}

	batch := slices.Concat(sorted[start:], sorted[:start])[:size]
	c.last = batch[size-1]
	return batch
}

// newFirst yields the keys of new objects, and then c's next batch of the outdated ones until budget is spent.
func (c *cursor) newFirst(missing, outdated []string, size int, budget time.Duration) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, key := range missing {
			if !yield(key) {
				return
			}
		}

		start := time.Now()
		batch := c.next(outdated, size)
		for i, key := range batch {
			if !yield(key) {
				return
			}
			if i+1 < len(batch) && time.Since(start) >= budget {
				c.last = key
				c.more = true
				return
			}
		}
	}
}

// cursors holds a cursor for each step of a tenant's reconcile. New namespaces have their own cursors, because pods
// wait for them.
type cursors struct {
	create, update, bind, rebind, newQuotas, quotas, budgets, released, holds cursor
}

// more reports whether a step has left work to the next reconcile.
func (c *cursors) more() bool {
	return slices.ContainsFunc([]cursor{c.create, c.update, c.bind, c.rebind, c.newQuotas, c.quotas, c.budgets, c.released, c.holds},
		func(c cursor) bool { return c.more })
}
