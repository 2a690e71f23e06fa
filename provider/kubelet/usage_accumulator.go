package kubelet

import (
	"bytes"
	"cmp"
	"math"
	"strconv"
	"time"
)

// podRetention is how long a pod may be missing from scrapes and return without being counted twice. It is longer than
// a reboot of a peer's node, and than any cache on the way.
const podRetention = 5 * time.Minute

// maxSampleValue caps implausible values. In nanoseconds, it is 146 years of one core.
const maxSampleValue = 1 << 62

// metricKind identifies the metrics that contribute to a node's totals.
type metricKind uint8

const (
	metricOther metricKind = iota
	metricPodCPU
	metricPodMemory
	metricPodSwap
	metricContainerCPU
	metricContainerMemory
	metricContainerSwap
	metricNode // computed locally; the peer's samples are dropped
)

func metricKindOf(name string) metricKind {
	switch name {
	case "pod_cpu_usage_seconds_total":
		return metricPodCPU
	case "pod_memory_working_set_bytes":
		return metricPodMemory
	case "pod_swap_usage_bytes":
		return metricPodSwap
	case "container_cpu_usage_seconds_total":
		return metricContainerCPU
	case "container_memory_working_set_bytes":
		return metricContainerMemory
	case "container_swap_usage_bytes":
		return metricContainerSwap
	case "node_cpu_usage_seconds_total", "node_memory_working_set_bytes", "node_swap_usage_bytes", "resource_scrape_error":
		return metricNode
	}

	return metricOther
}

// podUsage is the resource usage of a pod. cpu is cumulative nanoseconds, memory and swap are bytes, and millis is the
// sample's Unix time.
type podUsage struct {
	pod            podName // the local name
	cpu, nanoCores uint64
	cpuKnown       bool
	podLevel       bool // cpu is the pod's own counter, not the sum over its containers
	memory         memoryUsage
	swap           uint64
	swapKnown      bool
	millis         int64
}

// memoryUsage is in bytes.
type memoryUsage struct{ workingSet, usage, rss uint64 }

func (m *memoryUsage) add(o memoryUsage) {
	m.workingSet += o.workingSet
	m.usage += o.usage
	m.rss += o.rss
}

// nodeUsage is the total usage of a node's pods. cpu is cumulative since this process first scraped the node.
type nodeUsage struct {
	started        time.Time
	cpu, nanoCores uint64
	memory         memoryUsage
	swap           uint64
	swapKnown      bool
	millis         int64
}

// podUsage returns the usage of a pod. Pod-level samples take precedence over the sum over its containers.
func (p *metricIndex) podUsage(pod localPod) podUsage {
	var values [metricContainerSwap + 1]float64
	var known [metricContainerSwap + 1]bool
	u := podUsage{pod: podName{pod.namespace, pod.twin.name}}
	for i := p.firstLine(pod.twin); i >= 0; i = p.lines[i].next {
		kind := p.sampleNames[p.lines[i].sample].kind
		if kind == metricOther {
			continue
		}

		value, millis, ok := parseValue(p.tail(i))
		if !ok {
			continue
		}

		values[kind] += value
		known[kind] = true
		u.millis = max(u.millis, millis)
	}

	preferPodLevel := func(podKind, kind metricKind) (uint64, bool) {
		if known[podKind] {
			kind = podKind
		}
		return uint64(math.Round(min(values[kind], maxSampleValue))), known[kind]
	}

	values[metricPodCPU] *= 1e9
	values[metricContainerCPU] *= 1e9
	u.podLevel = known[metricPodCPU]
	u.cpu, u.cpuKnown = preferPodLevel(metricPodCPU, metricContainerCPU)
	u.memory.workingSet, _ = preferPodLevel(metricPodMemory, metricContainerMemory)
	u.swap, u.swapKnown = preferPodLevel(metricPodSwap, metricContainerSwap)
	return u
}

// parseValue parses the value and timestamp of a line; the timestamp is 0 if absent. ok is false for values that cannot
// be summed.
func parseValue(tail []byte) (value float64, millis int64, ok bool) {
	text, stamp, _ := bytes.Cut(bytes.TrimLeft(tail, " \t"), []byte(" "))
	value, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.IsNaN(value) || value < 0 {
		return 0, 0, false
	}

	stamp = bytes.TrimSpace(stamp)
	if len(stamp) > 0 {
		if millis, err = strconv.ParseInt(string(stamp), 10, 64); err != nil {
			return 0, 0, false
		}
	}
	return value, millis, true
}

// usageAccumulator keeps a node's CPU counter monotonic: as on a real node, it retains the usage of deleted pods.
// It is not persisted, so the counter resets when spillwayd restarts.
type usageAccumulator struct {
	started    time.Time
	lastSeq    uint64 // sequence number of the latest scrape that was added
	pods       map[podName]cpuCounter
	retiredCPU uint64 // nanoseconds used by pods that are no longer in pods
	sum        nodeUsage
}

// cpuCounter is the last observed CPU counter of a pod.
type cpuCounter struct {
	cpu      uint64
	podLevel bool
	lastSeen time.Time
}

func newUsageAccumulator(now time.Time) *usageAccumulator {
	return &usageAccumulator{started: now, pods: map[podName]cpuCounter{}}
}

// add adds a scrape, unless it is outdated, and returns the totals as of the latest scrape, so all callers get the same
// values. millis is the timestamp to use if no pod has one.
func (a *usageAccumulator) add(seq uint64, now time.Time, millis int64, pods []podUsage) nodeUsage {
	if seq <= a.lastSeq {
		return a.sum
	}

	a.lastSeq = seq
	sum := nodeUsage{started: a.started}
	for i := range pods {
		pod := &pods[i]
		a.observe(pod, now)
		sum.nanoCores += pod.nanoCores
		sum.memory.add(pod.memory)
		sum.swap += pod.swap
		sum.swapKnown = sum.swapKnown || pod.swapKnown
		sum.millis = max(sum.millis, pod.millis)
	}

	sum.millis = cmp.Or(sum.millis, millis)
	sum.millis = max(sum.millis, a.sum.millis) // scrapers reject timestamps that go backwards
	for name, pod := range a.pods {
		if now.Sub(pod.lastSeen) > podRetention {
			a.retiredCPU += pod.cpu
			delete(a.pods, name)
			continue
		}
		sum.cpu += pod.cpu
	}

	sum.cpu += a.retiredCPU
	a.sum = sum
	return sum
}

// observe records the CPU counter of a pod. A decrease is a counter reset, as in Prometheus' rate(): a new pod with the
// same name.
func (a *usageAccumulator) observe(pod *podUsage, now time.Time) {
	if !pod.cpuKnown {
		return
	}

	counter, known := a.pods[pod.pod]
	switch {
	case known && counter.podLevel && !pod.podLevel:
		counter.lastSeen = now // the containers' sum is lower than the pod's counter; this is not a reset
	case known && pod.podLevel == counter.podLevel && pod.cpu < counter.cpu:
		a.retiredCPU += counter.cpu
		counter = cpuCounter{cpu: pod.cpu, podLevel: pod.podLevel, lastSeen: now}
	default:
		counter = cpuCounter{cpu: max(counter.cpu, pod.cpu), podLevel: pod.podLevel, lastSeen: now}
	}
	a.pods[pod.pod] = counter
}
