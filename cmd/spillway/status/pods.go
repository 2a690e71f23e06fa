package status

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// addFailingPods adds a warning for each workload that has failing pods in a peer, filtered by peer unless it is empty.
func (o *Overview) addFailingPods(objects Objects, peer string) {
	peerOf := map[string]string{}
	for i := range objects.Nodes {
		peerOf[objects.Nodes[i].Name] = objects.Nodes[i].Labels[v1alpha1.LabelPeer]
	}

	peerOfPod := func(pod *corev1.Pod) string {
		return cmp.Or(peerOf[pod.Spec.NodeName], objects.PeersByNode[pod.Spec.NodeName])
	}
	var subjects []string
	failing := map[string][]*corev1.Pod{}
	for _, pod := range objects.Offloaded {
		if podstatus.IsTerminal(pod) || cluster.IsDaemonSetPod(pod) || !podview.IsFailing(pod) {
			continue
		}
		if peer != "" && peer != peerOfPod(pod) {
			continue
		}

		kind, name := podview.Controller(pod)
		subject := cmp.Or(kind, "Pod") + " " + pod.Namespace + "/" + cmp.Or(name, pod.Name)
		failing[subject] = append(failing[subject], pod)
		if len(failing[subject]) == 1 {
			subjects = append(subjects, subject)
		}
	}

	for _, subject := range subjects {
		pod := failing[subject][0]
		message := fmt.Sprintf("Pod %s does not run in %s: %s.", pod.Name, peerOfPod(pod), podview.Status(pod))
		if count := len(failing[subject]); count > 1 {
			message += fmt.Sprintf(" In total, %d pods of this workload fail in peers.", count)
		}
		o.FailingPods = append(o.FailingPods, newProblem(SeverityWarning, subject, message,
			"For details: "+o.flags.Spillway("explain", "pod/"+pod.Name, "-n", pod.Namespace)))
	}
}
