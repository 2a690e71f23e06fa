package kubelet

import (
	"encoding/json"
	"io"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsv1alpha1 "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// podStats holds the pods of a peer's summary, by remote namespace and name. It is immutable once parsed.
type podStats map[podName]*statsv1alpha1.PodStats

// parseSummary parses a JSON Summary, and ignores its node stats, which do not describe a virtual node.
func parseSummary(r io.Reader) (*podStats, error) {
	var summary struct {
		Pods []statsv1alpha1.PodStats `json:"pods"`
	}
	if err := json.NewDecoder(r).Decode(&summary); err != nil {
		return nil, err
	}

	stats := make(podStats, len(summary.Pods))
	for i := range summary.Pods {
		pod := &summary.Pods[i]
		name := podName{pod.PodRef.Namespace, pod.PodRef.Name}
		// a recreated pod may be reported by two nodes; keep the newer
		if other := stats[name]; other == nil || other.StartTime.Before(&pod.StartTime) {
			stats[name] = pod
		}
	}

	return &stats, nil
}

// forPods returns the stats of the given pods under their local names and UIDs, and their contributions to the node's
// totals.
func (s podStats) forPods(pods []localPod) ([]statsv1alpha1.PodStats, []podUsage) {
	stats := make([]statsv1alpha1.PodStats, 0, len(pods)) // not nil, so that it is encoded as [] rather than null
	usages := make([]podUsage, 0, len(pods))
	for _, pod := range pods {
		twin, ok := s[pod.twin]
		if !ok {
			continue
		}
		local := *twin
		local.PodRef = statsv1alpha1.PodReference{Name: pod.twin.name, Namespace: pod.namespace, UID: pod.uid}
		local.VolumeStats = withLocalPVCRefs(twin.VolumeStats, pod.namespace)
		stats = append(stats, local)
		usages = append(usages, usageFromStats(podName{pod.namespace, pod.twin.name}, twin))
	}

	return stats, usages
}

// withLocalPVCRefs points the PVC references to the local namespace. A PVC has the same name in both clusters.
func withLocalPVCRefs(volumes []statsv1alpha1.VolumeStats, namespace string) []statsv1alpha1.VolumeStats {
	volumes = slices.Clone(volumes)
	for i := range volumes {
		if ref := volumes[i].PVCRef; ref != nil {
			volumes[i].PVCRef = &statsv1alpha1.PVCReference{Name: ref.Name, Namespace: namespace}
		}
	}
	return volumes
}

// usageFromStats uses the pod-level stats, and falls back to the sum over the containers.
func usageFromStats(name podName, pod *statsv1alpha1.PodStats) podUsage {
	u := podUsage{pod: name}
	u.podLevel = pod.CPU != nil && pod.CPU.UsageCoreNanoSeconds != nil
	if u.podLevel {
		u.addCPU(pod.CPU)
	}

	hasMemory := pod.Memory != nil && pod.Memory.WorkingSetBytes != nil
	if hasMemory {
		u.addMemory(pod.Memory)
	}

	hasSwap := pod.Swap != nil && pod.Swap.SwapUsageBytes != nil
	if hasSwap {
		u.addSwap(pod.Swap)
	}

	for i := range pod.Containers {
		container := &pod.Containers[i]
		if !u.podLevel && container.CPU != nil {
			u.addCPU(container.CPU)
		}
		if !hasMemory && container.Memory != nil {
			u.addMemory(container.Memory)
		}
		if !hasSwap && container.Swap != nil {
			u.addSwap(container.Swap)
		}
	}

	return u
}

func (u *podUsage) addCPU(stats *statsv1alpha1.CPUStats) {
	u.cpu += clampedValue(stats.UsageCoreNanoSeconds)
	u.nanoCores += clampedValue(stats.UsageNanoCores)
	u.cpuKnown = u.cpuKnown || stats.UsageCoreNanoSeconds != nil
	u.observeTime(stats.Time)
}

func (u *podUsage) addMemory(stats *statsv1alpha1.MemoryStats) {
	u.memory.add(memoryUsage{clampedValue(stats.WorkingSetBytes), clampedValue(stats.UsageBytes), clampedValue(stats.RSSBytes)})
	u.observeTime(stats.Time)
}

func (u *podUsage) addSwap(stats *statsv1alpha1.SwapStats) {
	u.swap += clampedValue(stats.SwapUsageBytes)
	u.swapKnown = u.swapKnown || stats.SwapUsageBytes != nil
}

func (u *podUsage) observeTime(t metav1.Time) {
	if !t.IsZero() {
		u.millis = max(u.millis, t.UnixMilli())
	}
}

func clampedValue(value *uint64) uint64 {
	if value == nil {
		return 0
	}
	return min(*value, maxSampleValue)
}

// nodeStats returns the totals of a node. It omits filesystems, which are shared by the pods of several nodes, and
// counters other than CPU, which would decrease whenever a pod is deleted.
func nodeStats(name string, total nodeUsage) statsv1alpha1.NodeStats {
	timestamp := metav1.NewTime(time.UnixMilli(total.millis))
	stats := statsv1alpha1.NodeStats{
		NodeName: name, StartTime: metav1.NewTime(total.started),
		CPU: &statsv1alpha1.CPUStats{Time: timestamp, UsageNanoCores: &total.nanoCores, UsageCoreNanoSeconds: &total.cpu},
		Memory: &statsv1alpha1.MemoryStats{
			Time: timestamp, UsageBytes: &total.memory.usage, WorkingSetBytes: &total.memory.workingSet, RSSBytes: &total.memory.rss,
		},
	}

	if total.swapKnown {
		stats.Swap = &statsv1alpha1.SwapStats{Time: timestamp, SwapUsageBytes: &total.swap}
	}
	return stats
}
