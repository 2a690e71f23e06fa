//go:build linux

package gateway

import (
	"cmp"
	"slices"
)

// candidate is a gateway that is eligible to hold slots.
type candidate struct {
	name   string
	stable bool // has been a member for stableAfter, so it may take a slot from another gateway
}

// assign returns the new holder of each slot that should move. Free slots go to the candidates with the fewest slots,
// and each stable candidate without a slot takes one from a candidate that holds several. holders has the current
// holder of each slot, or "" for a free slot. The result is deterministic, so nodes with the same input agree.
func assign(candidates []candidate, holders []string) map[int]string {
	moves := map[int]string{}
	if len(candidates) == 0 {
		return moves
	}

	held := make(map[string][]int, len(candidates))
	for slot, name := range holders {
		held[name] = append(held[name], slot)
	}

	// MinFunc and MaxFunc return the first of equal candidates, so sorting makes every node break ties alike.
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.name, b.name) })
	byLoad := func(a, b candidate) int { return cmp.Compare(len(held[a.name]), len(held[b.name])) }

	for slot, name := range holders {
		if name != "" {
			continue
		}

		leastLoaded := slices.MinFunc(candidates, byLoad).name
		moves[slot] = leastLoaded
		held[leastLoaded] = append(held[leastLoaded], slot)
	}

	for _, c := range candidates {
		if !c.stable || len(held[c.name]) > 0 {
			continue
		}

		mostLoaded := slices.MaxFunc(candidates, byLoad).name
		if len(held[mostLoaded]) < 2 {
			break
		}

		slot := slices.Max(held[mostLoaded])
		moves[slot] = c.name
		held[mostLoaded] = slices.DeleteFunc(held[mostLoaded], func(s int) bool { return s == slot })
		held[c.name] = []int{slot}
	}
	return moves
}

// hasQuorum reports whether the present gateways may claim slots without the fence. That takes a majority of the known
// gateways, or the survivor of two.
func hasQuorum(present, known int) bool {
	return present > 0 && (2*present > known || known == 2)
}
