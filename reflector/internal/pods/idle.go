package pods

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// reconcileIdle performs the next step for a DaemonSet pod. It needs neither the peer nor a tenant namespace.
func (c *Controller) reconcileIdle(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	next := planIdle(local, serverclock.Home.Now())
	if next.err != nil {
		return 0, next.err
	}
	return next.requeueAfter, c.apply(ctx, nil, local, nil, next)
}

// planIdle returns the next step for a DaemonSet pod. The pod is reported Ready, because rolling updates wait for a
// Ready pod on each node, and its Offloaded condition explains that nothing runs. This is expected, so there is no
// Event.
func planIdle(local *corev1.Pod, now time.Time) step {
	switch {
	case local.DeletionTimestamp != nil:
		return planDeleteLocal(local, false, now)
	case podstatus.IsTerminal(local):
		return step{kind: core.StepNone}
	}

	message := "pods of DaemonSets run on real nodes only: nothing runs here, and the pod counts as Ready so that rollouts continue"
	if owner := metav1.GetControllerOfNoCopy(local); owner != nil {
		message += fmt.Sprintf("; to avoid this pod, let DaemonSet %s select nodes without the label type=virtual-kubelet", owner.Name)
	}
	return planStatus(local, translate.PlaceholderStatus(local, core.ReasonNotAllowed, message, metav1.NewTime(now)))
}
