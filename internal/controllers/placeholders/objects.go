package placeholders

import (
	"crypto/sha256"
	"fmt"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// lifetimeSeconds limits a placeholder. It is less than a Migration waits for a pod that has lost its place.
const lifetimeSeconds = 45

// key identifies a reservation by the tenant namespace and the UID of the transfer.
type key struct{ namespace, transfer string }

func keyOf(pod *corev1.Pod) key {
	value := pod.Labels[v1alpha1.LabelReservation]
	if isPlaceholder(pod) {
		return key{pod.Annotations[v1alpha1.AnnotationReservedFor], value}
	}

	_, transfer, _ := strings.Cut(value, "-")
	return key{pod.Namespace, transfer}
}

func (k key) String() string { return k.namespace + "/" + k.transfer }

func (k key) jobName() string {
	sum := sha256.Sum256([]byte(k.String()))
	return fmt.Sprintf("spillway-placeholder-%x", sum[:10])
}

func isPlaceholder(pod *corev1.Pod) bool { return pod.Namespace == v1alpha1.SystemNamespace }

func requestsOf(pod *corev1.Pod) corev1.ResourceList {
	return resource.PodRequests(pod, resource.PodResourcesOptions{})
}

// newJob returns the Job of a receiver's placeholder. It complies with the Pod Security Standard restricted.
func newJob(receiver *corev1.Pod, image string) *batchv1.Job {
	k := keyOf(receiver)
	meta := metav1.ObjectMeta{
		Labels: map[string]string{v1alpha1.LabelReservation: k.transfer, v1alpha1.LabelPool: receiver.Labels[v1alpha1.LabelPool]},
		Annotations: map[string]string{
			v1alpha1.AnnotationReservedFor: k.namespace, v1alpha1.AnnotationReservedNode: receiver.Spec.NodeName,
		},
	}

	requests := requestsOf(receiver)
	spec := corev1.PodSpec{
		SchedulingGates:              []corev1.PodSchedulingGate{{Name: v1alpha1.GateReservation}},
		PriorityClassName:            receiver.Spec.PriorityClassName,
		RestartPolicy:                corev1.RestartPolicyNever,
		AutomountServiceAccountToken: new(false),
		Containers: []corev1.Container{{
			Name: "placeholder", Image: image, Args: []string{"version"},
			Resources: corev1.ResourceRequirements{Requests: requests, Limits: requests}, // devices require a limit
			SecurityContext: &corev1.SecurityContext{
				RunAsNonRoot: new(true), AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true),
				Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
				SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			},
		}},
	}

	return &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: k.jobName()},
		Spec: batchv1.JobSpec{
			Template:     corev1.PodTemplateSpec{ObjectMeta: meta, Spec: spec},
			BackoffLimit: new(int32(0)), ActiveDeadlineSeconds: new(int64(lifetimeSeconds)), TTLSecondsAfterFinished: new(int32(0)),
		},
	}
}

// trimPod keeps the fields that are read, because a tenant can make a pod large. The requests become the overhead, which
// gives the same total.
func trimPod(pod *corev1.Pod) {
	out := corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion,
			Labels:      shortValues(pod.Labels, v1alpha1.LabelReservation, v1alpha1.LabelPool),
			Annotations: shortValues(pod.Annotations, v1alpha1.AnnotationReservedFor, v1alpha1.AnnotationReservedNode),
		},
		Spec:   corev1.PodSpec{NodeName: pod.Spec.NodeName, PriorityClassName: pod.Spec.PriorityClassName},
		Status: corev1.PodStatus{Phase: pod.Status.Phase, NominatedNodeName: pod.Status.NominatedNodeName},
	}

	if isGated(pod) {
		out.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GateReservation}}
	}
	if isPlaceholder(pod) || pod.Spec.NodeName != "" {
		out.Spec.Overhead = corev1.ResourceList{}
		for name, quantity := range requestsOf(pod) {
			if !quantity.IsZero() { // that leaves only resources which the node has
				out.Spec.Overhead[name] = quantity
			}
		}
	}
	*pod = out
}

// shortValues returns the entries with the given keys, cut to the longest name of an object.
func shortValues(m map[string]string, keys ...string) map[string]string {
	out := map[string]string{}
	for _, key := range keys {
		out[key] = fmt.Sprintf("%.253s", m[key])
	}
	return out
}
