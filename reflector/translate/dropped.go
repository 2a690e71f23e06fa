package translate

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// UnsupportedFields returns the paths of the fields of local that Twin drops or relaxes although the pod may depend on
// them, and of those that refer to objects that stay at home. It omits fields that only select the virtual node, and
// the defaults that every pod gets: the token volume and the grace period.
func UnsupportedFields(local *corev1.Pod, env Env) []string {
	spec := &local.Spec
	paths := sets.New[string]()
	add := func(path string, unsupported bool) {
		if unsupported {
			paths.Insert("spec." + path)
		}
	}

	for i := range spec.Volumes {
		volume := &spec.Volumes[i]
		if volume.Projected == nil {
			continue
		}

		prefix := "volumes[" + volume.Name + "].projected.sources."
		for _, source := range volume.Projected.Sources {
			add(prefix+"podCertificate", source.PodCertificate != nil)
			add(prefix+"clusterTrustBundle", source.ClusterTrustBundle != nil)
			add(prefix+"serviceAccountToken",
				projectsToken(source) && !CanDeliverTokens(env) && !strings.HasPrefix(volume.Name, apiAccessPrefix))
		}
	}

	add("evictionResponders", len(spec.EvictionResponders) > 0)
	add("schedulingGroup", spec.SchedulingGroup != nil)
	add("resourceClaims", len(spec.ResourceClaims) > 0)
	grace := ptr.Deref(spec.TerminationGracePeriodSeconds, defaultGrace)
	add("terminationGracePeriodSeconds", grace != defaultGrace && env.Terms.Grace > 0 && grace > env.Terms.Grace)

	for _, c := range spec.TopologySpreadConstraints {
		add("topologySpreadConstraints.whenUnsatisfiable",
			c.WhenUnsatisfiable == corev1.DoNotSchedule && isWellKnownTopologyKey(c.TopologyKey))
	}

	const required = ".requiredDuringSchedulingIgnoredDuringExecution"
	if a := spec.Affinity; a != nil && a.PodAffinity != nil {
		add("affinity.podAffinity"+required, anyTermRelaxed(local, a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution))
	}
	if a := spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		add("affinity.podAntiAffinity"+required, anyTermRelaxed(local, a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution))
	}
	return sets.List(paths)
}

// anyTermRelaxed reports whether a required term about hosts, zones or regions is no longer required of the twin.
func anyTermRelaxed(local *corev1.Pod, terms []corev1.PodAffinityTerm) bool {
	return slices.ContainsFunc(terms, func(term corev1.PodAffinityTerm) bool {
		kept, _ := translateAffinityTerms(local, []corev1.PodAffinityTerm{*term.DeepCopy()}, nil)
		return isWellKnownTopologyKey(term.TopologyKey) && len(kept) == 0
	})
}

// EssentialFields returns the paths of the fields of spec that an API server may drop, and without which the pod must not
// start: it would lose isolation, limits, data, devices or restarts.
func EssentialFields(spec *corev1.PodSpec) sets.Set[string] {
	paths := sets.New[string]()
	add := func(path string, essential bool) {
		if essential {
			paths.Insert("spec." + path)
		}
	}

	add("hostUsers", !ptr.Deref(spec.HostUsers, true))
	add("resources", spec.Resources != nil && len(spec.Resources.Requests)+len(spec.Resources.Limits) > 0)
	add("resourceClaims", len(spec.ResourceClaims) > 0)
	if c := spec.SecurityContext; c != nil {
		add("securityContext.supplementalGroupsPolicy", ptr.Deref(c.SupplementalGroupsPolicy, "") == corev1.SupplementalGroupsPolicyStrict)
	}

	for i := range spec.Volumes {
		add("volumes["+spec.Volumes[i].Name+"].image", spec.Volumes[i].Image != nil)
	}

	for list, containers := range map[string][]corev1.Container{"initContainers": spec.InitContainers, "containers": spec.Containers} {
		for i := range containers {
			c := &containers[i]
			prefix := list + "[" + c.Name + "]."

			// Every supported version of Kubernetes has sidecars.
			sidecar := list == "initContainers" && ptr.Deref(c.RestartPolicy, "") == corev1.ContainerRestartPolicyAlways
			add(prefix+"restartPolicy", c.RestartPolicy != nil && !sidecar)
			add(prefix+"restartPolicyRules", len(c.RestartPolicyRules) > 0)

			for _, m := range c.VolumeMounts {
				add(prefix+"volumeMounts.recursiveReadOnly", ptr.Deref(m.RecursiveReadOnly, "") == corev1.RecursiveReadOnlyEnabled)
				add(prefix+"volumeMounts.bindMountOptions", len(m.BindMountOptions) > 0)
			}
		}
	}

	return paths
}

// PrunedFields returns the paths of the fields that are set in sent but not in stored. An API server drops unknown
// fields, and those of disabled feature gates, without an error. Paths have no list indexes, because admission may
// insert and reorder items. A field that is removed from only some containers or volumes is therefore not reported.
func PrunedFields(sent, stored *corev1.PodSpec) ([]string, error) {
	want, err := fieldParents(sent)
	if err != nil {
		return nil, err
	}

	have, err := fieldParents(stored)
	if err != nil {
		return nil, err
	}

	var pruned []string
	for path, parent := range want {
		if have[path] == "" && (parent == "spec" || have[parent] != "") {
			pruned = append(pruned, path)
		}
	}

	slices.Sort(pruned)
	return pruned, nil
}

// fieldParents maps the path of each field that is set in spec to the path of its parent.
func fieldParents(spec *corev1.PodSpec) (map[string]string, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(spec)
	if err != nil {
		return nil, fmt.Errorf("convert pod spec: %w", err)
	}

	parents := map[string]string{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case []any:
			for _, item := range value {
				walk(path, item)
			}
		case map[string]any:
			for name, field := range value {
				child := path + "." + name
				parents[child] = path
				walk(child, field)
			}
		}
	}

	walk("spec", fields)
	return parents, nil
}
