package clusterset

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
)

// Import is the result of merging all exports of one name.
type Import struct {
	Namespace, Name     string
	Labels, Annotations map[string]string
	// Spec has no IPs. They come from the derived Service.
	Spec mcs.ServiceImportSpec
	// Clusters are the exporting clusters, sorted.
	Clusters []string
	// Slices hold the endpoints, with the port names of Spec. See droppedPortPrefix for other ports.
	Slices []ClusterSlice
	// Types has the type of each cluster's export, which Spec.Type may override.
	Types map[string]mcs.ServiceImportType
	// Conflict is nil if the exports agree.
	Conflict *Conflict
}

// ClusterSlice is a Slice with its source cluster.
type ClusterSlice struct {
	Cluster string
	Slice
}

// Merge merges one or more exports of the same name. The oldest export wins conflicts. Of those created in the same
// second, that is the one with the lowest cluster ID.
func Merge(exports []ClusterExport) Import {
	exports = slices.Clone(exports)
	slices.SortFunc(exports, func(a, b ClusterExport) int {
		if c := a.Export.Created.Time.Compare(b.Export.Created.Time); c != 0 {
			return c
		}
		return strings.Compare(a.Cluster, b.Cluster)
	})

	oldest := exports[0].Export
	ports := mergePorts(exports)
	out := Import{
		Namespace: oldest.Namespace, Name: oldest.Name, Labels: maps.Clone(oldest.Labels), Annotations: maps.Clone(oldest.Annotations),
		Spec: mcs.ServiceImportSpec{
			Type: oldest.Type, Ports: ports, IPFamilies: mergeIPFamilies(exports), InternalTrafficPolicy: oldest.InternalTrafficPolicy,
			TrafficDistribution: oldest.TrafficDistribution, SessionAffinity: oldest.SessionAffinity,
		},
		Types: map[string]mcs.ServiceImportType{}, Conflict: findConflict(exports),
	}

	if oldest.SessionAffinity == corev1.ServiceAffinityClientIP {
		out.Spec.SessionAffinityConfig = oldest.SessionAffinityConfig
	}

	for _, from := range exports {
		out.Clusters = append(out.Clusters, from.Cluster)
		out.Types[from.Cluster] = from.Export.Type
		for _, s := range from.Export.Slices {
			s.Ports = importedPorts(s.Ports, from.Export.Ports, ports)
			out.Slices = append(out.Slices, ClusterSlice{from.Cluster, s})
		}
	}

	slices.Sort(out.Clusters)
	return out
}

// mergeIPFamilies returns the union of the exports' IP families, in the order of the exports.
func mergeIPFamilies(exports []ClusterExport) []corev1.IPFamily {
	var out []corev1.IPFamily
	for _, from := range exports {
		for _, f := range from.Export.IPFamilies {
			if !slices.Contains(out, f) {
				out = append(out, f)
			}
		}
	}
	return out
}
