package clusterset

import (
	"math"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
)

// selectRemoteEndpoints picks enough remote endpoints to receive about percent of the requests, given that kube-proxy
// balances evenly over endpoints. It returns their first addresses. The selection is stable while the endpoints do not
// change.
func selectRemoteEndpoints(remote []ClusterSlice, local []*discoveryv1.EndpointSlice, percent int) map[string]bool {
	out := map[string]bool{}
	for _, family := range []discoveryv1.AddressType{discoveryv1.AddressTypeIPv4, discoveryv1.AddressTypeIPv6} {
		localReady := 0
		candidates := map[string]string{}
		for _, s := range local {
			if s.AddressType == family {
				localReady += len(readyEndpoints(s.Endpoints))
			}
		}

		for _, s := range remote {
			if s.AddressType != family {
				continue
			}
			for _, e := range readyEndpoints(s.Endpoints) {
				candidates[e.Addresses[0]] = hash(e.Addresses[0])
			}
		}

		list := sortedKeys(candidates)
		slices.SortStableFunc(list, func(a, b string) int { return strings.Compare(candidates[a], candidates[b]) })
		for _, a := range list[:min(len(list), remoteCountForShare(localReady, percent))] {
			out[a] = true
		}
	}

	return out
}

// remoteCountForShare returns the number of remote endpoints whose share of all endpoints is closest to percent.
func remoteCountForShare(local, percent int) int {
	if local == 0 {
		return math.MaxInt
	}
	share := float64(percent) / 100
	deviation := func(n int) float64 { return math.Abs(float64(n)/float64(n+local) - share) }
	n := int(float64(local) * share / (1 - share))
	if deviation(n+1) < deviation(n) {
		return n + 1
	}
	return n
}

// keepReady marks the endpoints that are not selected as not ready. A nil map selects all.
func keepReady(endpoints []discoveryv1.Endpoint, selected map[string]bool) []discoveryv1.Endpoint {
	if selected == nil {
		return endpoints
	}
	out := slices.Clone(endpoints)
	for i := range out {
		if !selected[out[i].Addresses[0]] {
			out[i] = MarkNotReady(out[i : i+1])[0]
		}
	}
	return out
}

// topologyHints are the kinds of hints to set on endpoints. kube-proxy uses hints only if every ready endpoint has
// them, so remote endpoints without hints would disable topology-aware routing in this cluster.
type topologyHints struct{ zones, nodes bool }

// commonHints returns the kinds of hints that all ready endpoints have.
func commonHints(all []*discoveryv1.EndpointSlice) topologyHints {
	out := topologyHints{CountReady(all) > 0, CountReady(all) > 0}
	for _, s := range all {
		for _, e := range readyEndpoints(s.Endpoints) {
			out.zones = out.zones && e.Hints != nil && len(e.Hints.ForZones) > 0
			out.nodes = out.nodes && e.Hints != nil && len(e.Hints.ForNodes) > 0
		}
	}
	return out
}

// apply sets hints on a cluster's endpoints. Each is hinted for its own zone. The cluster name is a placeholder that
// matches no zone and no node.
func (h topologyHints) apply(endpoints []discoveryv1.Endpoint, cluster string) []discoveryv1.Endpoint {
	out := slices.Clone(endpoints)
	for i := range out {
		out[i].Hints = nil
		if !h.zones && !h.nodes {
			continue
		}

		out[i].Hints = &discoveryv1.EndpointHints{}
		if h.nodes {
			out[i].Hints.ForNodes = []discoveryv1.ForNode{{Name: cluster}}
		}

		if h.zones {
			zone := cluster
			if out[i].Zone != nil && *out[i].Zone != "" {
				zone = *out[i].Zone
			}
			out[i].Hints.ForZones = []discoveryv1.ForZone{{Name: zone}}
		}
	}

	return out
}
