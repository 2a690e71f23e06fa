package logs

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// source identifies one instance of a container to the log store.
type source struct {
	namespace, pod, uid, container, node string
	restarts                             int32
	// labels are the pod's application labels.
	labels map[string]string
	// service is the application's name in traces and metrics.
	service string
	// kind and owner identify the pod's workload. They are empty if it is unknown.
	kind, owner string
}

// Pod labels that identify an application.
const (
	labelApp       = "app"
	labelName      = "app.kubernetes.io/name"
	labelInstance  = "app.kubernetes.io/instance"
	labelComponent = "app.kubernetes.io/component"
	labelVersion   = "app.kubernetes.io/version"
)

func appLabels() []string {
	return []string{labelApp, labelName, labelInstance, labelComponent, labelVersion}
}

// annotationService is OpenTelemetry's annotation for the service name.
const annotationService = "resource.opentelemetry.io/service.name"

func newSource(pod *corev1.Pod, container string, restarts int32) *source {
	s := &source{
		namespace: pod.Namespace, pod: pod.Name, uid: string(pod.UID), container: container, node: pod.Spec.NodeName,
		restarts: restarts, labels: map[string]string{},
	}
	for _, name := range appLabels() {
		if value := pod.Labels[name]; value != "" {
			s.labels[name] = value
		}
	}

	s.kind, s.owner = workloadOf(pod)
	s.service = cmp.Or(pod.Annotations[annotationService], pod.Labels[labelName], pod.Labels[labelApp], s.owner, s.pod)
	return s
}

// workloadOf returns the pod's workload. For a ReplicaSet, it derives the Deployment's name by removing the pod
// template hash.
func workloadOf(pod *corev1.Pod) (kind, name string) {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return "", ""
	}
	if hash := pod.Labels["pod-template-hash"]; owner.Kind == "ReplicaSet" && hash != "" {
		if deployment, ok := strings.CutSuffix(owner.Name, "-"+hash); ok {
			return "deployment", deployment
		}
	}

	switch owner.Kind {
	case "ReplicaSet", "StatefulSet", "Job":
		return strings.ToLower(owner.Kind), owner.Name
	}
	return "", ""
}
