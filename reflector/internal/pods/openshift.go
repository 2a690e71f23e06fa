package pods

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// writeWithSCCFallback calls write with pod. While the peer's security context constraints (SCCs) reject it, it retries
// with a copy that lacks what OpenShift has allocated to the namespace at home, so that the peer fills in its own
// values.
//
// Only a rejection shows that the peer will do so. Plain Kubernetes assigns no user, and neither do the SCCs anyuid and
// nonroot. Those still require their own SELinux level, so the level is removed first.
func (c *Controller) writeWithSCCFallback(namespace string, pod *corev1.Pod, write func(*corev1.Pod) error) error {
	err := write(pod)
	if !isSCCRejection(err) {
		return err
	}

	ns, ok := c.home.Namespaces.Get("", namespace)
	if !ok {
		return err
	}

	pod = pod.DeepCopy()
	if translate.ClearAllocatedLevel(&pod.Spec, ns) {
		err = write(pod)
	}
	if isSCCRejection(err) && translate.ClearAllocatedIDs(&pod.Spec, ns) {
		err = write(pod)
	}
	return err
}

func isSCCRejection(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), "security context constraint")
}
