package placer

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// maxAnnotationBytes is how much of an object's annotations is cached.
const maxAnnotationBytes = 8 << 10

// trimMeta drops managed fields, the last-applied annotation, and annotations beyond maxAnnotationBytes.
func trimMeta[T metav1.Object](o T) {
	o.SetManagedFields(nil)
	if a := o.GetAnnotations(); a[corev1.LastAppliedConfigAnnotation] != "" {
		a = maps.Clone(a)
		delete(a, corev1.LastAppliedConfigAnnotation)
		o.SetAnnotations(a)
	}

	size := 0
	for key, value := range o.GetAnnotations() {
		size += len(key) + len(value)
	}

	if size > maxAnnotationBytes {
		o.SetAnnotations(placementAnnotations(o.GetAnnotations()))
	}
}

// placementAnnotations returns the annotations that placement reads, as far as they fit into maxAnnotationBytes.
func placementAnnotations(all map[string]string) map[string]string {
	kept := map[string]string{}
	remaining := maxAnnotationBytes
	for _, key := range slices.Sorted(maps.Keys(all)) {
		read := key == corev1.PodDeletionCost || key == corev1.MirrorPodAnnotationKey ||
			strings.HasPrefix(key, v1alpha1.GroupVersion.Group+"/")
		if size := len(key) + len(all[key]); read && size <= remaining {
			kept[key] = all[key]
			remaining = remaining - size
		}
	}

	return kept
}

// trimPod keeps the fields that the scheduling rules, placement and the Migration checks read. All pods of the cluster
// are cached, and dropping most container fields saves most of the memory. The reason why a pod is not Ready is kept in
// status.message.
func trimPod(pod *corev1.Pod) {
	trimMeta(pod)
	references := envReferences(&pod.Spec)
	for i, c := range pod.Spec.InitContainers {
		pod.Spec.InitContainers[i] = trimContainer(c)
	}

	for i, c := range pod.Spec.Containers {
		pod.Spec.Containers[i] = trimContainer(c)
	}

	if len(pod.Spec.Containers) > 0 {
		pod.Spec.Containers[0].EnvFrom = references
	}

	pod.Spec.EphemeralContainers = nil
	pod.Spec.HostAliases = nil
	pod.Spec.DNSConfig = nil
	pod.Status = corev1.PodStatus{
		Phase: pod.Status.Phase, Conditions: pod.Status.Conditions, Reason: pod.Status.Reason,
		Message:           cmp.Or(placement.WhyNotReady(pod), pod.Status.Message),
		NominatedNodeName: pod.Status.NominatedNodeName, StartTime: pod.Status.StartTime,
	}
}

// envReferences names each Secret and ConfigMap that the containers of a pod read variables from, once. Any of them can
// keep the pod at home.
func envReferences(spec *corev1.PodSpec) []corev1.EnvFromSource {
	var out []corev1.EnvFromSource
	containers := corev1.PodSpec{InitContainers: spec.InitContainers, Containers: spec.Containers,
		EphemeralContainers: spec.EphemeralContainers}
	for _, r := range translate.ListReferences(&containers) {
		name := corev1.LocalObjectReference{Name: r.Name}
		if r.Secret {
			out = append(out, corev1.EnvFromSource{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: name}})
		} else {
			out = append(out, corev1.EnvFromSource{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: name}})
		}
	}

	return out
}

func trimContainer(c corev1.Container) corev1.Container {
	var ports []corev1.ContainerPort
	for _, p := range c.Ports {
		if p.HostPort != 0 {
			ports = append(ports, p)
		}
	}

	var mounts []corev1.VolumeMount
	if i := slices.IndexFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return len(m.BindMountOptions) > 0 }); i >= 0 {
		mounts = append(mounts, c.VolumeMounts[i]) // requires a node feature, as restart rules can
	}

	out := corev1.Container{
		Name: c.Name, Image: c.Image, Resources: c.Resources, RestartPolicy: c.RestartPolicy, Ports: ports,
		RestartPolicyRules: c.RestartPolicyRules, VolumeMounts: mounts, SecurityContext: c.SecurityContext,
	}
	if hasHandlerWithHost(&c) {
		out.LivenessProbe = c.LivenessProbe
		out.ReadinessProbe = c.ReadinessProbe
		out.StartupProbe = c.StartupProbe
		out.Lifecycle = c.Lifecycle
	}

	return out
}

// hasHandlerWithHost reports whether a probe or hook of a container names a host, which Pod Security forbids.
func hasHandlerWithHost(c *corev1.Container) bool {
	hasHost := func(http *corev1.HTTPGetAction, tcp *corev1.TCPSocketAction) bool {
		return (http != nil && http.Host != "") || (tcp != nil && tcp.Host != "")
	}
	inHook := func(h *corev1.LifecycleHandler) bool { return h != nil && hasHost(h.HTTPGet, h.TCPSocket) }
	inProbe := func(p *corev1.Probe) bool { return p != nil && hasHost(p.HTTPGet, p.TCPSocket) }
	return inProbe(c.LivenessProbe) || inProbe(c.ReadinessProbe) || inProbe(c.StartupProbe) ||
		(c.Lifecycle != nil && (inHook(c.Lifecycle.PostStart) || inHook(c.Lifecycle.PreStop)))
}

// trimNode keeps the fields that the scheduling rules read, and the capacity of a pool whatever its size.
func trimNode(node *corev1.Node) {
	capacity, isPool := node.Annotations[v1alpha1.AnnotationCapacity]
	trimMeta(node)
	if isPool && node.Annotations[v1alpha1.AnnotationCapacity] != capacity {
		metav1.SetMetaDataAnnotation(&node.ObjectMeta, v1alpha1.AnnotationCapacity, capacity)
	}
	node.Status = corev1.NodeStatus{
		Capacity: node.Status.Capacity, Allocatable: node.Status.Allocatable, Conditions: node.Status.Conditions,
		DeclaredFeatures: node.Status.DeclaredFeatures,
	}
}

// trimReplicaSet drops the template, except for its peer selector. A Deployment keeps one ReplicaSet per revision.
func trimReplicaSet(rs *appsv1.ReplicaSet) {
	trimMeta(rs)
	rs.Annotations = nil
	trimTemplate(&rs.Spec.Template)
}

func trimDeployment(d *appsv1.Deployment) {
	trimMeta(d)
	trimWorkloadTemplate(&d.Spec.Template)
}

func trimStatefulSet(set *appsv1.StatefulSet) {
	trimMeta(set)
	trimWorkloadTemplate(&set.Spec.Template)
}

func trimJob(job *batchv1.Job) {
	*job = batchv1.Job{
		ObjectMeta: identityOf(job), Status: batchv1.JobStatus{Succeeded: job.Status.Succeeded, FailedIndexes: job.Status.FailedIndexes},
		Spec: batchv1.JobSpec{Parallelism: job.Spec.Parallelism, Completions: job.Spec.Completions},
	}
}

func trimPodGroup(g *schedulingv1beta1.PodGroup) {
	*g = schedulingv1beta1.PodGroup{ObjectMeta: identityOf(g), Spec: schedulingv1beta1.PodGroupSpec{SchedulingPolicy: g.Spec.SchedulingPolicy}}
}

// identityOf returns the metadata that a cache needs.
func identityOf(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion()}
}

// trimTemplate keeps only the template's node selector, and only if it selects a peer.
func trimTemplate(template *corev1.PodTemplateSpec) {
	var kept corev1.PodTemplateSpec
	if selectsPeer(template) {
		kept.Spec.NodeSelector = template.Spec.NodeSelector
	}
	*template = kept
}

// trimWorkloadTemplate also keeps the PVCs, which a Migration moves even if the workload has no pod.
func trimWorkloadTemplate(template *corev1.PodTemplateSpec) {
	all := template.Spec.Volumes
	trimTemplate(template)
	for _, v := range all {
		if v.PersistentVolumeClaim != nil {
			template.Spec.Volumes = append(template.Spec.Volumes, v)
		}
	}
}

// samePod reports whether an update is irrelevant to placement. It compares only the fields that change in practice.
// Most pod updates change container statuses, which are not cached.
func samePod(a, b *corev1.Pod) bool {
	return a.Spec.NodeName == b.Spec.NodeName && a.Status.Phase == b.Status.Phase && a.Generation == b.Generation &&
		a.DeletionTimestamp.Equal(b.DeletionTimestamp) && maps.Equal(a.Labels, b.Labels) && maps.Equal(a.Annotations, b.Annotations) &&
		len(a.Spec.SchedulingGates) == len(b.Spec.SchedulingGates) && len(a.Spec.Tolerations) == len(b.Spec.Tolerations) &&
		maps.Equal(a.Spec.NodeSelector, b.Spec.NodeSelector) && sameOwner(a, b) && a.Status.StartTime.Equal(b.Status.StartTime) &&
		slices.EqualFunc(a.Status.Conditions, b.Status.Conditions, samePodCondition)
}

func sameOwner(a, b metav1.Object) bool {
	x := metav1.GetControllerOfNoCopy(a)
	y := metav1.GetControllerOfNoCopy(b)
	return x == y || (x != nil && y != nil && x.UID == y.UID)
}

func samePodCondition(a, b corev1.PodCondition) bool {
	return a.Type == b.Type && a.Status == b.Status && a.Reason == b.Reason && a.LastTransitionTime.Equal(&b.LastTransitionTime) &&
		autoscaler.ParseScaleUp(a.Message) == autoscaler.ParseScaleUp(b.Message)
}

// sameNode ignores heartbeat times.
func sameNode(a, b *corev1.Node) bool {
	return a.Spec.Unschedulable == b.Spec.Unschedulable && maps.Equal(a.Labels, b.Labels) && fit.RestrictionsOf(a) == fit.RestrictionsOf(b) &&
		a.Annotations[v1alpha1.AnnotationCapacity] == b.Annotations[v1alpha1.AnnotationCapacity] &&
		a.Annotations[v1alpha1.AnnotationTunnelDown] == b.Annotations[v1alpha1.AnnotationTunnelDown] &&
		a.DeletionTimestamp.Equal(b.DeletionTimestamp) && equality.Semantic.DeepEqual(a.Spec.Taints, b.Spec.Taints) &&
		equality.Semantic.DeepEqual(a.Status.Allocatable, b.Status.Allocatable) &&
		slices.Equal(a.Status.DeclaredFeatures, b.Status.DeclaredFeatures) &&
		slices.EqualFunc(a.Status.Conditions, b.Status.Conditions, func(x, y corev1.NodeCondition) bool {
			return x.Type == y.Type && x.Status == y.Status
		})
}

func sameReplicaSet(a, b *appsv1.ReplicaSet) bool {
	return sameSpec(a, b) && sameOwner(a, b)
}

// sameSpec compares specs by generation. It ignores the status, because placement reads the pods directly.
func sameSpec[T metav1.Object](a, b T) bool {
	return a.GetGeneration() == b.GetGeneration() && maps.Equal(a.GetLabels(), b.GetLabels()) &&
		a.GetDeletionTimestamp().Equal(b.GetDeletionTimestamp())
}
