package fit

import (
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	security "k8s.io/pod-security-admission/api"
	securitypolicy "k8s.io/pod-security-admission/policy"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// RestrictionsOf returns which pods the peer of a virtual node refuses.
func RestrictionsOf(node *corev1.Node) v1alpha1.PodRestrictions {
	return v1alpha1.PodRestrictions{
		PodSecurity: v1alpha1.PodSecurityLevel(node.Annotations[v1alpha1.AnnotationPodSecurity]),
		Volumes:     v1alpha1.TenantVolumes(node.Annotations[v1alpha1.AnnotationVolumes]),
	}
}

// CheckRestrictions returns why a provider's admission would reject the twin of a pod. The obstacle's Subject is the
// flag of spillway peer, or the field, that would allow the twin.
func CheckRestrictions(pod *corev1.Pod, r v1alpha1.PodRestrictions) Obstacle {
	if why := PodSecurityViolations(string(r.PodSecurity), pod); why != "" {
		return Obstacle{Cause: Refused, Subject: "spillway peer --pod-security",
			Message: fmt.Sprintf("enforces the Pod Security Standard %s: %s", r.PodSecurity, why)}
	}

	for i := range pod.Spec.Volumes {
		// The admission policy spillway-tenant-pods leaves hostPath to Pod Security.
		if v := &pod.Spec.Volumes[i]; r.Volumes == v1alpha1.TenantVolumesPortable && NeedsNode(v) && v.HostPath == nil && v.CSI == nil {
			return Obstacle{Cause: Refused, Subject: "share.volumes", Message: "accepts no inline network volume, such as " + v.Name}
		}
	}
	return Obstacle{}
}

// NeedsNode reports whether the data of an inline volume is on a node, or in storage that the node mounts.
func NeedsNode(v *corev1.Volume) bool {
	s := &v.VolumeSource
	fromAPI := s.ConfigMap != nil || s.Secret != nil || s.Projected != nil || s.DownwardAPI != nil
	fromPVC := s.PersistentVolumeClaim != nil || s.Ephemeral != nil
	createdWithPod := s.EmptyDir != nil || s.Image != nil || *s == corev1.VolumeSource{}
	return !fromAPI && !fromPVC && !createdWithPod
}

// evaluator returns the evaluator of the Pod Security Standards. It is built once, because that costs far more than
// evaluating a pod.
var evaluator = sync.OnceValues(func() (securitypolicy.Evaluator, error) {
	return securitypolicy.NewEvaluator(securitypolicy.DefaultChecks(), nil)
})

// PodSecurityViolations describes how a pod violates a level of the Pod Security Standards. It returns "" if the pod
// complies or the level is unknown.
func PodSecurityViolations(level string, pod *corev1.Pod) string {
	enforced, err := security.ParseLevel(level)
	if err != nil {
		return ""
	}

	e, err := evaluator()
	if err != nil {
		return ""
	}

	result := securitypolicy.AggregateCheckResults(
		e.EvaluatePod(security.LevelVersion{Level: enforced, Version: security.LatestVersion()}, &pod.ObjectMeta, &pod.Spec))
	if result.Allowed {
		return ""
	}
	return result.ForbiddenDetail()
}
