package kubelet

import (
	"cmp"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// localPod maps a pod of a virtual node to its twin.
type localPod struct {
	twin      podName
	namespace string
	uid       string
}

// localPods returns the pods of a node whose namespace has a tenant namespace.
func localPods(node Node) []localPod {
	pods := node.Pods()
	out := make([]localPod, 0, len(pods))
	for _, pod := range pods {
		if remote, ok := node.RemoteNamespace(pod.Namespace); ok {
			out = append(out, newLocalPod(pod, remote))
		}
	}
	return out
}

func newLocalPod(pod *corev1.Pod, remote string) localPod {
	return localPod{twin: podName{remote, pod.Name}, namespace: pod.Namespace, uid: string(pod.UID)}
}

// nodeFamily is a metric family that is computed locally and has one unlabeled sample. sample starts with a space and
// ends with a newline.
type nodeFamily struct{ name, header, sample string }

// selectedLine is a line to render, with the index of its pod. order sorts lines by family, and then by scrape order.
type selectedLine struct {
	order uint64
	pod   int32
}

// render formats the samples of the given pods as a local kubelet would, merged with nodeMetrics, which must be sorted
// by name.
func (p *metricIndex) render(pods []localPod, nodeMetrics []nodeFamily) []byte {
	selected := p.selectLines(pods)
	out := make([]byte, 0, p.estimateSize(selected, nodeMetrics))
	last := int32(-1)
	for _, sel := range selected {
		index := int32(uint32(sel.order))
		line := &p.lines[index]
		sample := &p.sampleNames[line.sample]
		if sample.family != last {
			last = sample.family
			family := &p.families[last]
			for len(nodeMetrics) > 0 && nodeMetrics[0].name < family.name {
				out = nodeMetrics[0].append(out)
				nodeMetrics = nodeMetrics[1:]
			}
			out = append(append(out, family.helpLine...), family.typeLine...)
		}

		pod := &pods[sel.pod]
		out = append(out, sample.name...)
		out = p.blocks[line.block].appendRewritten(out, pod.namespace, pod.uid)
		out = append(append(out, p.tail(index)...), '\n')
	}

	for _, family := range nodeMetrics {
		out = family.append(out)
	}
	return out
}

func (f *nodeFamily) append(out []byte) []byte {
	return append(append(append(out, f.header...), f.name...), f.sample...)
}

// selectLines returns the lines of the pods in output order.
func (p *metricIndex) selectLines(pods []localPod) []selectedLine {
	var selected []selectedLine
	for i := range pods {
		for index := p.firstLine(pods[i].twin); index >= 0; index = p.lines[index].next {
			rank := p.families[p.sampleNames[p.lines[index].sample].family].rank
			selected = append(selected, selectedLine{order: uint64(rank)<<32 | uint64(uint32(index)), pod: int32(i)})
		}
	}
	slices.SortFunc(selected, func(a, b selectedLine) int { return cmp.Compare(a.order, b.order) })
	return selected
}

// estimateSize estimates the size of the output. Local names may be longer than the peer's.
func (p *metricIndex) estimateSize(selected []selectedLine, nodeMetrics []nodeFamily) int {
	n := 512 * len(nodeMetrics)
	last := int32(-1)
	for _, sel := range selected {
		line := &p.lines[int32(uint32(sel.order))]
		sample := &p.sampleNames[line.sample]
		if sample.family != last {
			last = sample.family
			n += len(p.families[last].helpLine) + len(p.families[last].typeLine)
		}
		n += len(sample.name) + len(p.blocks[line.block].text) + len(p.tail(int32(uint32(sel.order)))) + 8
	}

	return n
}

// nodeFamilies returns the node-level families of /metrics/resource, with the help texts of kubelet 1.36. The values
// are sums over the pods. scrape_error is omitted, as the kubelet hides it since 1.29. partial means that a node of the
// peer could not be scraped.
func nodeFamilies(total nodeUsage, partial bool) []nodeFamily {
	withTimestamp := func(value float64) string {
		return " " + formatNumber(value) + " " + strconv.FormatInt(total.millis, 10) + "\n"
	}
	nodeMetrics := []nodeFamily{
		{"node_cpu_usage_seconds_total",
			"# HELP node_cpu_usage_seconds_total [STABLE] Cumulative cpu time consumed by the node in core-seconds\n" +
				"# TYPE node_cpu_usage_seconds_total counter\n", withTimestamp(float64(total.cpu) / 1e9)},
		{"node_memory_working_set_bytes", "# HELP node_memory_working_set_bytes [STABLE] Current working set of the node in bytes\n" +
			"# TYPE node_memory_working_set_bytes gauge\n", withTimestamp(float64(total.memory.workingSet))},
	}

	if total.swapKnown {
		nodeMetrics = append(nodeMetrics,
			nodeFamily{"node_swap_usage_bytes", "# HELP node_swap_usage_bytes [ALPHA] Current swap usage of the node in bytes. " +
				"Reported only on non-windows systems\n# TYPE node_swap_usage_bytes gauge\n", withTimestamp(float64(total.swap))})
	}

	failed := " 0\n"
	if partial {
		failed = " 1\n"
	}

	return append(nodeMetrics, nodeFamily{"resource_scrape_error",
		"# HELP resource_scrape_error [STABLE] 1 if there was an error while getting container metrics, " +
			"0 otherwise\n# TYPE resource_scrape_error gauge\n", failed})
}

// formatNumber writes a value as a kubelet does.
func formatNumber(value float64) string { return strconv.FormatFloat(value, 'g', -1, 64) }
