package informer

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
)

// maxDedupBytes is the serialized size of the pods after which a PodDeduplicator forgets its values. It limits what is
// retained of pods that no longer exist.
const maxDedupBytes = 4 << 20

// PodDeduplicator makes cached pods share the memory of their equal parts. The pods of one workload differ in little but
// their names and status. The zero value is ready to use. It is safe for concurrent use.
type PodDeduplicator struct {
	mu     sync.Mutex
	values map[dedupKey]any // guarded by mu; the last value of each field
	bytes  int              // guarded by mu; size of the pods since values was reset
}

// dedupKey names fields that probably have equal values. A wrong guess only costs memory.
type dedupKey struct {
	namespace, workload string
	item, field         string  // item is the name of a container or volume
	cpu, memory         float64 // for a ResourceList, which pods of any workload can share
}

// dedupScope is the part of a pod whose fields are being deduplicated.
type dedupScope struct {
	values map[dedupKey]any
	key    dedupKey
}

// Dedup replaces parts of a pod by equal parts of earlier pods, so its content does not change. Call it last in
// Options.Trim. Afterwards only the pod's own fields, and those of its containers, volumes and container statuses, may be
// assigned. All that they point to is shared.
func (d *PodDeduplicator) Dedup(pod *corev1.Pod) {
	size := pod.Size()
	d.mu.Lock()
	defer d.mu.Unlock()

	d.bytes += size
	if d.values == nil || d.bytes > maxDedupBytes {
		d.values = map[dedupKey]any{}
		d.bytes = size
	}

	s := dedupScope{d.values, dedupKey{namespace: pod.Namespace, workload: withoutSuffix(pod.Name)}}
	dedup(s, "labels", &pod.Labels)
	dedup(s, "annotations", &pod.Annotations)
	dedup(s, "ownerReferences", &pod.OwnerReferences)
	dedup(s, "managedFields", &pod.ManagedFields)
	s.spec(&pod.Spec)
	s.status(&pod.Status)
}

// WithDedup returns an Options.Trim that calls trim, and then Dedup of a new PodDeduplicator.
func WithDedup(trim func(*corev1.Pod)) func(*corev1.Pod) {
	var d PodDeduplicator
	return func(pod *corev1.Pod) {
		trim(pod)
		d.Dedup(pod)
	}
}

// withoutSuffix removes the random suffix or the ordinal from a name.
func withoutSuffix(name string) string { return name[:strings.LastIndexByte(name, '-')+1] }

// dedup replaces a value by the last one of its field if they are equal, and records it otherwise.
func dedup[T any](s dedupScope, field string, value *T) {
	if reflect.ValueOf(value).Elem().IsZero() {
		return
	}
	s.key.field = field
	if last, ok := s.values[s.key].(*T); ok && equal(last, value) {
		*value = *last
	} else {
		s.values[s.key] = new(*value)
	}
}

// equal is reflect.DeepEqual for two pointers of one type, and avoids its allocations for maps.
func equal(a, b any) bool {
	switch a := a.(type) {
	case *map[string]string:
		return maps.Equal(*a, *b.(*map[string]string))
	case *corev1.ResourceList:
		return maps.Equal(*a, *b.(*corev1.ResourceList))
	}
	return reflect.DeepEqual(a, b)
}

func (s dedupScope) spec(spec *corev1.PodSpec) {
	dedup(s, "nodeSelector", &spec.NodeSelector)
	dedup(s, "affinity", &spec.Affinity)
	dedup(s, "tolerations", &spec.Tolerations)
	dedup(s, "topologySpreadConstraints", &spec.TopologySpreadConstraints)
	dedup(s, "securityContext", &spec.SecurityContext)
	dedup(s, "hostAliases", &spec.HostAliases)
	s.resourceList(&spec.Overhead)

	for i := range spec.InitContainers {
		s.container(&spec.InitContainers[i])
	}

	for i := range spec.Containers {
		s.container(&spec.Containers[i])
	}

	for i := range spec.Volumes {
		v := &spec.Volumes[i]
		s.key.item = withoutSuffix(v.Name) // the name of the default token volume is random
		dedup(s, "projected", &v.Projected)
	}
}

func (s dedupScope) container(c *corev1.Container) {
	s.key.item = c.Name
	dedup(s, "image", &c.Image)
	dedup(s, "command", &c.Command)
	dedup(s, "args", &c.Args)
	dedup(s, "ports", &c.Ports)
	dedup(s, "env", &c.Env)
	dedup(s, "envFrom", &c.EnvFrom)
	dedup(s, "livenessProbe", &c.LivenessProbe)
	dedup(s, "readinessProbe", &c.ReadinessProbe)
	dedup(s, "startupProbe", &c.StartupProbe)
	dedup(s, "lifecycle", &c.Lifecycle)
	dedup(s, "securityContext", &c.SecurityContext)
	s.resources(&c.Resources)
}

func (s dedupScope) status(status *corev1.PodStatus) {
	if cap(status.Conditions) > len(status.Conditions) {
		status.Conditions = slices.Clone(status.Conditions) // the decoder leaves up to half of the array unused
	}

	s.resourceList(&status.AllocatedResources)
	s.resources(status.Resources)
	for _, list := range [...][]corev1.ContainerStatus{status.InitContainerStatuses, status.ContainerStatuses} {
		for i := range list {
			c := &list[i]
			s.key.item = c.Name
			dedup(s, "status.image", &c.Image)
			dedup(s, "status.imageID", &c.ImageID)
			dedup(s, "status.user", &c.User)
			s.resourceList(&c.AllocatedResources)
			s.resources(c.Resources)
		}
	}
}

func (s dedupScope) resources(r *corev1.ResourceRequirements) {
	if r != nil {
		s.resourceList(&r.Requests)
		s.resourceList(&r.Limits)
	}
}

// resourceList saves most: the smallest ResourceList takes 700 bytes, and a running pod has up to eight.
func (s dedupScope) resourceList(list *corev1.ResourceList) {
	cpu := (*list)[corev1.ResourceCPU]
	memory := (*list)[corev1.ResourceMemory]
	s.key = dedupKey{cpu: cpu.AsApproximateFloat64(), memory: memory.AsApproximateFloat64()}
	dedup(s, "resources", list)
}
