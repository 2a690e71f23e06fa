package clusterset

import (
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
)

// Size counts the slices of an export that have endpoints, and their addresses.
type Size struct{ Slices, Addresses int }

// Add counts the endpoints of one slice.
func (s *Size) Add(endpoints []discoveryv1.Endpoint) {
	if len(endpoints) > 0 {
		s.Slices++
	}
	for _, e := range endpoints {
		s.Addresses += len(e.Addresses)
	}
}

// MaxSize returns the largest export that a cluster imports in full.
func MaxSize() Size { return Size{Slices: 200, Addresses: MaxEndpoints} }

// Truncate cuts an export down to a size, and returns how many endpoints it omits. Ready endpoints come first, then the
// order of the slices counts, so the choice is stable while the export is.
func (e Export) Truncate(limit Size) (part Export, omitted int) {
	var size Size
	for _, s := range e.Slices {
		size.Add(s.Endpoints)
	}
	if size.Slices <= limit.Slices && size.Addresses <= limit.Addresses {
		return e, 0
	}

	kept, omitted := selectEndpoints(e.Slices, limit)
	e.Slices = slices.Clone(e.Slices)
	for i := range e.Slices {
		e.Slices[i].Endpoints = kept[i]
	}
	e.Slices = slices.DeleteFunc(e.Slices, func(s Slice) bool { return len(s.Endpoints) == 0 })
	return e, omitted
}

// selectEndpoints returns, for each slice, the endpoints that fit into remaining. Ready endpoints are selected first.
func selectEndpoints(all []Slice, remaining Size) (kept [][]discoveryv1.Endpoint, omitted int) {
	kept = make([][]discoveryv1.Endpoint, len(all))
	keepIfFits := func(i int, endpoint discoveryv1.Endpoint) {
		needsSlice := len(kept[i]) == 0
		if len(endpoint.Addresses) > remaining.Addresses || (needsSlice && remaining.Slices == 0) {
			omitted++
			return
		}

		kept[i] = append(kept[i], endpoint)
		remaining.Addresses -= len(endpoint.Addresses)
		if needsSlice {
			remaining.Slices--
		}
	}

	for _, wantReady := range []bool{true, false} {
		for i, s := range all {
			for _, endpoint := range s.Endpoints {
				ready := endpoint.Conditions.Ready == nil || *endpoint.Conditions.Ready
				if ready == wantReady {
					keepIfFits(i, endpoint)
				}
			}
		}
	}
	return kept, omitted
}
