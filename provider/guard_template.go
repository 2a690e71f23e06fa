package provider

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// defaultGuardImage is used if the controller runs in no pod. A guard's image is never pulled.
	defaultGuardImage   = "registry.k8s.io/pause:3.10"
	controllerContainer = "spillwayd"
)

// controllerPod returns the pod of this process, or nil if it has none. It retries until ctx is done.
func controllerPod(ctx context.Context, cfg *Config) *corev1.Pod {
	if cfg.PodName == "" {
		return nil
	}

	for {
		pod, err := cfg.Client.CoreV1().Pods(cfg.VolumeNamespace).Get(ctx, cfg.PodName, metav1.GetOptions{})
		if err == nil {
			return pod
		}
		cfg.Log.Warn("cannot get the controller's pod", zap.String("name", cfg.PodName), zap.Error(err))
		if apierrors.IsNotFound(err) || !receive(ctx, time.After(registerRetryInterval)) {
			return nil
		}
	}
}

// guardTemplate returns what all guards have in common. controller may be nil.
func guardTemplate(controller *corev1.Pod) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Labels: map[string]string{},
			// Drains and autoscalers skip mirror pods.
			Annotations: map[string]string{corev1.MirrorPodAnnotationKey: "guard"},
		},
		Spec: corev1.PodSpec{
			PriorityClassName:             "system-node-critical", // so that no pod preempts it
			Tolerations:                   []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
			TerminationGracePeriodSeconds: new(int64),
			AutomountServiceAccountToken:  new(bool),
			SecurityContext: &corev1.PodSecurityContext{
				RunAsNonRoot: new(true), SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			},
			Containers: []corev1.Container{{
				Name: "guard", Image: defaultGuardImage,
				Resources: corev1.ResourceRequirements{
					// Explicit zeros keep limits and LimitRanges from defaulting the requests.
					Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("0"),
						corev1.ResourceMemory: resource.MustParse("0")},
					Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("16Mi")},
				},
				SecurityContext: &corev1.SecurityContext{
					AllowPrivilegeEscalation: new(bool), ReadOnlyRootFilesystem: new(true),
					Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
				},
			}},
		},
	}

	if controller != nil {
		copyPolicyFields(pod, controller)
	}

	// The controller's Services, ReplicaSet and PodDisruptionBudget must not select a guard.
	pod.Labels["app.kubernetes.io/name"] = "spillway-guard"
	pod.Labels["app.kubernetes.io/component"] = "guard"
	return pod
}

// copyPolicyFields copies the fields that policy engines commonly check from the controller's pod, which they have
// admitted. Pull secrets are not among them: a mirror pod may not refer to Secrets.
func copyPolicyFields(guard, controller *corev1.Pod) {
	maps.Copy(guard.Labels, controller.Labels)
	for _, key := range append(topologyLabels(), appsv1.DefaultDeploymentUniqueLabelKey) {
		delete(guard.Labels, key)
	}

	i := slices.IndexFunc(controller.Spec.Containers, func(c corev1.Container) bool { return c.Name == controllerContainer })
	if i < 0 {
		return
	}

	from := &controller.Spec.Containers[i]
	to := &guard.Spec.Containers[0]
	guard.Spec.SecurityContext = controller.Spec.SecurityContext
	to.SecurityContext = from.SecurityContext
	to.Image = from.Image
	to.ImagePullPolicy = from.ImagePullPolicy
	to.LivenessProbe = from.LivenessProbe
	to.ReadinessProbe = from.ReadinessProbe
	if _, limited := from.Resources.Limits[corev1.ResourceCPU]; limited {
		to.Resources.Limits[corev1.ResourceCPU] = resource.MustParse("10m")
	}
}
