//go:build linux

package tunnel

import (
	"fmt"
	"strings"
)

// Change is one step from the current kernel state to the desired one.
type Change struct {
	// Add creates Item, replacing any item with the same key. If false, Item is deleted.
	Add bool
	// Item is a Link, Address, Neighbor, Route or Rule.
	Item fmt.Stringer
}

// String returns the equivalent ip command.
func (c Change) String() string {
	text := c.Item.String()
	if c.Add {
		return text
	}

	switch c.Item.(type) {
	case Neighbor:
		return strings.NewReplacer("neigh replace", "neigh del", "fdb replace", "fdb del").Replace(text)
	case Link:
		return "ip link del " + c.Item.(Link).Name
	default:
		return strings.Replace(text, " add ", " del ", 1)
	}
}

// Diff returns the changes that turn have into want. All additions precede all deletions; links are added first and
// deleted last. It has no side effects. Devices and Packets are not compared, because WireGuard and nftables are synced
// separately.
func Diff(have, want Config) []Change {
	addLinks, delLinks := diffItems(have.Links, want.Links, func(l Link) any { return [3]any{l.Name, l.VXLAN, l.Dummy} })
	addAddrs, delAddrs := diffItems(have.Addresses, want.Addresses, func(a Address) any { return a })
	addNeighbors, delNeighbors := diffItems(have.Neighbors, want.Neighbors, func(n Neighbor) any { return n.Addr })
	addRoutes, delRoutes := diffItems(have.Routes, want.Routes, func(r Route) any { return [3]any{r.Table, r.Dst, r.Metric} })
	addRules, delRules := diffItems(have.Rules, want.Rules, func(r Rule) any { return r })
	out := append(addLinks, addAddrs...)
	out = append(append(append(out, addNeighbors...), addRoutes...), addRules...)
	out = append(append(append(out, delRules...), delRoutes...), delNeighbors...)
	return append(append(out, delAddrs...), delLinks...)
}

// diffItems matches items by key. It returns additions for new or changed items, and deletions for keys that are not
// wanted.
func diffItems[T interface {
	comparable
	fmt.Stringer
}](have, want []T, key func(T) any) (add, del []Change) {
	existing := make(map[any]T, len(have))
	wanted := make(map[any]bool, len(want))
	for _, item := range have {
		existing[key(item)] = item
	}

	for _, item := range want {
		k := key(item)
		wanted[k] = true
		if old, ok := existing[k]; !ok || old != item {
			add = append(add, Change{Add: true, Item: item})
		}
	}

	for _, item := range have {
		if !wanted[key(item)] {
			del = append(del, Change{Item: item})
		}
	}
	return add, del
}
