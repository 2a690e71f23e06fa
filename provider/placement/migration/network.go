package migration

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/provider/placement"
)

// networkOutage names the first pod of the workloads that has no network, and the cause. It returns "" if there is none.
func networkOutage(workloads ...placement.Workload) string {
	var first *corev1.Pod
	for _, w := range workloads {
		for _, m := range w.Members {
			if podstatus.LacksNetwork(m.Pod) && (first == nil || m.Name < first.Name) {
				first = m.Pod
			}
		}
	}

	if first == nil {
		return ""
	}
	return fmt.Sprintf("pod %s has no network: %s", first.Name, podstatus.Condition(first, corev1.PodReady).Message)
}

// suspension returns why the current step can neither pass nor fail now, or "". The step's timeout restarts afterwards.
func (a *stateMachine) suspension() (reason, message string) {
	if a.hasNoPods() {
		return reasonNoPods, "its workloads have no pods now; waiting for pods before the step can pass"
	}
	if why := networkOutage(a.view.Workloads...); why != "" {
		return reasonNoNetwork, "waiting, because " + why
	}
	return "", ""
}
