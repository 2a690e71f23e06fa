package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/fit"
)

// exclusiveResource is something that only one pod per node can have: a host port, or the slot among pods with
// anti-affinity to each other. It is counted like a resource. Otherwise Decide would see capacity at home where the
// scheduler sees none, and pods would come home only to overflow again.
type exclusiveResource struct {
	name         corev1.ResourceName // shown in messages; contains a space, unlike real resource names
	usedBy       func(*corev1.Pod) bool
	antiAffinity bool
}

// newExclusiveResources returns the exclusive resources that the pods of policies use, sorted by name.
func newExclusiveResources(pods []Pod) []exclusiveResource {
	found := map[corev1.ResourceName]exclusiveResource{}
	for i := range pods {
		pod := pods[i].Pod
		if pod == nil || (pods[i].Policy < 0 && !pods[i].Steered) {
			continue
		}

		for port := range hostPorts(pod) {
			found[port] = exclusiveResource{name: port, usedBy: func(o *corev1.Pod) bool { return hostPorts(o)[port] }}
		}

		if pods[i].Policy < 0 && pendingTwin(pod) == nil {
			continue // the scheduler places it
		}

		for _, term := range fit.SelfAntiAffinity(pod) {
			name := corev1.ResourceName(fmt.Sprintf("another pod of %s/%s", pod.Namespace, metav1.FormatLabelSelector(term.LabelSelector)))
			selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
			if _, known := found[name]; known || err != nil {
				continue
			}
			namespace := pod.Namespace
			found[name] = exclusiveResource{name: name, antiAffinity: true, usedBy: func(o *corev1.Pod) bool {
				return o.Namespace == namespace && selector.Matches(labels.Set(o.Labels))
			}}
		}
	}

	out := make([]exclusiveResource, 0, len(found))
	for _, name := range slices.Sorted(maps.Keys(found)) {
		out = append(out, found[name])
	}
	return out
}

// hostPorts returns the host ports of a pod as resource names.
func hostPorts(pod *corev1.Pod) map[corev1.ResourceName]bool {
	var out map[corev1.ResourceName]bool
	for i := range pod.Spec.Containers {
		for _, p := range pod.Spec.Containers[i].Ports {
			if p.HostPort == 0 {
				continue
			}
			if out == nil {
				out = map[corev1.ResourceName]bool{}
			}
			protocol := p.Protocol
			protocol = cmp.Or(protocol, corev1.ProtocolTCP)
			out[corev1.ResourceName(fmt.Sprintf("host port %s/%d", protocol, p.HostPort))] = true
		}
	}

	return out
}
