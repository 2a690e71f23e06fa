package migration

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// checkLeftBehind lists the running pods that stay where they are, although the user has named the whole namespace.
func (c *checker) checkLeftBehind() {
	if !c.in.Spec.Workloads.All {
		return
	}

	moves := map[string]bool{}
	for i := range c.workloads {
		s := &c.workloads[i]
		for _, m := range s.members {
			// A CronJob moves only its next runs. A Deployment's selector can match the pods of an Argo Rollout.
			moves[m.Name] = moves[m.Name] || s.Kind == v1alpha1.WorkloadStatefulSet ||
				(s.Kind == v1alpha1.WorkloadDeployment && metav1.HasLabel(m.ObjectMeta, appsv1.DefaultDeploymentUniqueLabelKey))
		}
	}

	for _, m := range c.filterPods(func(pod *corev1.Pod) bool { return !moves[pod.Name] && pod.Spec.NodeName != "" }) {
		owner := metav1.GetControllerOf(m.Pod)
		controller := "no controller"
		if owner != nil {
			controller = owner.Kind + " " + owner.Name
		}
		idle := owner != nil && owner.Kind == "DaemonSet" && m.Place != placement.Home // a DaemonSet's pod on a virtual node has no twin
		if m.Place != c.to && !idle && !placement.Released(m.Pod) && m.Labels[v1alpha1.LabelVolumeTransfer] == "" {
			c.verdict.LeftBehind = append(c.verdict.LeftBehind, fmt.Sprintf("%s (%s) stays %s", m.Name, controller, locative(m.Place)))
		}
	}
	slices.Sort(c.verdict.LeftBehind)
}
