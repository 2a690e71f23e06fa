package translate

import (
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Twin returns the pod that the peer should run for local. The result shares no memory with local and is ready to be
// created: it has no resourceVersion or status. Ephemeral containers can be added only through their subresource, so
// Drift adds them later.
func Twin(local *corev1.Pod, env Env) *corev1.Pod {
	twin := &corev1.Pod{
		ObjectMeta: twinMeta(&local.ObjectMeta, env),
		Spec:       *twinSpec(local, env),
	}
	twin.Labels[v1alpha1.LabelNode] = env.NodeName
	if isIsolated(local, env) {
		twin.Labels[v1alpha1.LabelIsolated] = v1alpha1.IsolatedIngress
	}

	twin.Annotations[v1alpha1.AnnotationImages] = imageHashes(&local.Spec)
	skipInjectors(twin)
	keepIstioNetwork(twin, local)
	applyProtection(twin, local, env)
	applyTerms(twin, env)
	applyPool(twin, env.Pool)
	addReadyAtHomeGate(twin, local, env)
	addReservationGate(twin, local)
	return twin
}

// isIsolated reports whether the twin needs v1alpha1.LabelIsolated.
func isIsolated(local *corev1.Pod, env Env) bool {
	return env.Isolated != nil && env.Isolated(local.Labels)
}

// twinMeta returns the metadata for the twin of any object: its name, its reflected labels and annotations, and
// Spillway's own. Owner references and finalizers are dropped because their owners and controllers do not exist in the
// peer. applyTerms sets the owner of a pod's twin.
func twinMeta(local *metav1.ObjectMeta, env Env) metav1.ObjectMeta {
	meta := metav1.ObjectMeta{
		Name:        local.Name,
		Namespace:   env.RemoteNamespace,
		Labels:      make(map[string]string, len(local.Labels)+2),
		Annotations: make(map[string]string, len(local.Annotations)+5),
	}

	for key, value := range local.Labels {
		if isReflectedLabel(key) {
			meta.Labels[key] = value
		}
	}

	for key, value := range local.Annotations {
		if isReflectedAnnotation(key) {
			meta.Annotations[key] = value
		}
	}

	meta.Labels[v1alpha1.LabelOrigin] = env.Origin
	meta.Annotations[v1alpha1.AnnotationOriginUID] = string(local.UID)
	meta.Annotations[v1alpha1.AnnotationOriginNamespace] = local.Namespace
	setArgoIgnore(meta.Annotations)
	return meta
}

// multiclusterLabelPrefix is the prefix of the labels by which DNS servers find exported Services. They are not
// reflected, because the peer manages its own exports.
const multiclusterLabelPrefix = "multicluster.kubernetes.io/"

func isReflectedLabel(key string) bool {
	switch key {
	case corev1.LabelTopologyZone, corev1.LabelTopologyRegion:
		// Each API server copies these from the node when it binds a pod (KEP-4742).
		return false
	case v1alpha1.LabelReservation: // a request to the provider
		return true
	}
	return !strings.HasPrefix(key, v1alpha1.KeyPrefix) && !strings.HasPrefix(key, multiclusterLabelPrefix)
}

func isReflectedAnnotation(key string) bool {
	switch key {
	case corev1.LastAppliedConfigAnnotation: // would mislead kubectl apply in the peer
		return false
	case "kubernetes.io/limit-ranger": // describes the LimitRange at home
		return false
	case "openshift.io/scc", "security.openshift.io/validated-scc-subject-type": // set by admission in each cluster
		return false
	case "kubernetes.io/config.mirror", "kubernetes.io/config.source", "kubernetes.io/config.hash",
		"kubernetes.io/config.seen": // the peer's kubelet would treat the twin as a mirror pod
		return false
	}

	forHome := isAutoscalerAnnotation(key) || isToolAnnotation(key) || isInjectionAnnotation(key) || isCNIAnnotation(key)
	return !forHome && !strings.HasPrefix(key, v1alpha1.KeyPrefix)
}

// twinSpec returns a copy of local's spec, translated for the peer. See fields.md.
func twinSpec(local *corev1.Pod, env Env) *corev1.PodSpec {
	spec := withoutEphemeral(&local.Spec)
	spec.NodeName = ""
	spec.SchedulerName = ""
	spec.SchedulingGates = nil
	spec.SchedulingGroup = nil
	spec.EvictionResponders = nil
	spec.PriorityClassName = ""
	spec.Priority = nil
	spec.PreemptionPolicy = nil
	spec.Overhead = nil
	spec.ReadinessGates = nil
	translateNodeRequirements(spec, env)

	spec.Tolerations = reflectedTolerations(spec.Tolerations)
	spec.Affinity = twinAffinity(local, spec)
	spec.TopologySpreadConstraints = softSpreadConstraints(local, spec.TopologySpreadConstraints)
	if CanDeliverTokens(env) {
		redirectTokenVolumes(spec, local.UID)
		useHomeAPIServer(spec, local, env)
	}

	configureDNS(spec, local.Namespace, env)
	fitHostname(spec, local, env)
	dropIdentity(spec)
	eachContainer(spec, func(c *corev1.Container) { translateDownwardAPIEnv(c.Env, local) })
	translateDownwardAPIVolumes(spec.Volumes)
	translatePVCVolumes(spec.Volumes, local, env)
	renameReferences(spec, env)
	zeroContainerRequests(spec)
	patchSpec(spec, env.Patch)
	mirrorImages(spec, env)
	eachContainer(spec, func(c *corev1.Container) { exemptAPIServerFromProxy(c, env) })
	return spec
}

// zeroContainerRequests sets missing container requests to zero for the resources that the pod requests as a whole. The
// LimitRange of the tenant namespace would fill them with its defaults, and a pod whose containers request more than the
// pod itself is invalid.
func zeroContainerRequests(spec *corev1.PodSpec) {
	if spec.Resources == nil {
		return
	}

	for _, name := range [...]corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if _, ok := spec.Resources.Requests[name]; !ok {
			continue
		}

		eachContainer(spec, func(c *corev1.Container) {
			if c.Resources.Requests == nil {
				c.Resources.Requests = corev1.ResourceList{}
			}
			if _, ok := c.Resources.Requests[name]; !ok {
				c.Resources.Requests[name] = resource.MustParse("0")
			}
		})
	}
}

// patchSpec applies a TwinPatch to the spec of a twin.
func patchSpec(spec *corev1.PodSpec, patch TwinPatch) {
	if len(patch.NodeSelector) > 0 {
		if spec.NodeSelector == nil {
			spec.NodeSelector = map[string]string{}
		}
		maps.Copy(spec.NodeSelector, patch.NodeSelector)
	}

	for i := range patch.Tolerations {
		same := func(t corev1.Toleration) bool { return t.MatchToleration(&patch.Tolerations[i]) }
		if j := slices.IndexFunc(spec.Tolerations, same); j >= 0 {
			spec.Tolerations[j] = *patch.Tolerations[i].DeepCopy()
		} else {
			spec.Tolerations = append(spec.Tolerations, *patch.Tolerations[i].DeepCopy())
		}
	}

	if toleratesAll(spec.Tolerations) {
		keepOffVirtualNodes(spec)
	}
	if patch.RuntimeClassName != nil {
		name := *patch.RuntimeClassName
		spec.RuntimeClassName = &name
	}
	eachContainer(spec, func(c *corev1.Container) { overrideEnv(c, patch.Env) })
}

// overrideEnv sets environment variables on a container. Existing variables keep their position. New ones come first so
// that others can refer to them.
func overrideEnv(c *corev1.Container, variables map[string]string) {
	var added []corev1.EnvVar
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		override := corev1.EnvVar{Name: name, Value: variables[name]}
		if !slices.ContainsFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == name }) {
			added = append(added, override)
			continue
		}

		for i := range c.Env {
			if c.Env[i].Name == name {
				c.Env[i] = override
			}
		}
	}
	c.Env = append(added, c.Env...)
}

// withoutEphemeral returns a deep copy of spec without its ephemeral containers.
func withoutEphemeral(spec *corev1.PodSpec) *corev1.PodSpec {
	shallow := *spec
	shallow.EphemeralContainers = nil
	return shallow.DeepCopy()
}

// eachContainer calls f for every init, regular and ephemeral container of spec.
func eachContainer(spec *corev1.PodSpec, f func(*corev1.Container)) {
	for i := range spec.InitContainers {
		f(&spec.InitContainers[i])
	}
	for i := range spec.Containers {
		f(&spec.Containers[i])
	}
	for i := range spec.EphemeralContainers {
		f((*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon))
	}
}

// imageHashes returns the value of v1alpha1.AnnotationImages for a local pod: one hash per container, init containers
// first. The order of a pod's containers never changes.
func imageHashes(spec *corev1.PodSpec) string {
	hashes := make([]byte, 0, 14*(len(spec.InitContainers)+len(spec.Containers)))
	for _, list := range [...][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			if len(hashes) > 0 {
				hashes = append(hashes, '-')
			}
			hashes = strconv.AppendUint(hashes, hashOf(list[i].Image), 36)
		}
	}
	return string(hashes)
}

func hashOf(s string) uint64 {
	hash := fnv.New64a()
	_, _ = io.WriteString(hash, s) // a hash never fails
	return hash.Sum64()
}
