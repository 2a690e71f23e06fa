package invariants

import (
	"fmt"
	"slices"
)

// checkKeepsIP requires that an offloaded pod has one podIP for as long as it is Running. A pod that never has one, as
// without a tunnel, passes. A new twin is like a new sandbox on one cluster, and may bring one more IP.
func (h *History) checkKeepsIP(pod *Pod) []Violation {
	if !isOffloaded(pod.Pod) {
		return nil
	}

	var ips []string
	for _, v := range pod.Versions {
		if isRunning(v.Pod) {
			ips = append(ips, v.Pod.Status.PodIP)
		}
	}

	ips = slices.Compact(ips)
	if len(ips) <= max(1, len(h.runs(pod))) {
		return nil
	}

	class := "a running pod changed its podIP"
	if slices.Contains(ips, "") {
		class = "a running pod had no podIP"
	}
	return []Violation{{Class: class, Message: fmt.Sprintf("%s had %q", pod.key(), ips), Pod: pod}}
}
