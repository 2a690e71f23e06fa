package nodegroups

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	labelNodePool     = "karpenter.sh/nodepool"
	labelCapacityType = "karpenter.sh/capacity-type"
	resourceGPU       = corev1.ResourceName("nvidia.com/gpu")

	// What is proposed for a NodePool that has no nodes, requirements or limits to go by.
	guessedCPUs         = 8
	guessedMemoryPerCPU = 4 * gibibyte
	guessedNodes        = 10
)

// nodePool holds the fields of Karpenter's NodePool that a proposal needs.
type nodePool struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct {
				Taints       []corev1.Taint
				Requirements []corev1.NodeSelectorRequirement
			}
		}
		Limits   corev1.ResourceList
		Weight   int32
		Replicas *int64 // if set, the NodePool has a fixed size
	}
}

// group returns the NodePool's group, or false if its nodes do not run Linux or may not match selector.
func (p *nodePool) group(inv Inventory, selector map[string]string, homeArchs []string) (Group, bool) {
	known := p.labels()
	if !matches(selector, known) || !p.allows(corev1.LabelOSStable, "linux") {
		return Group{}, false
	}

	g := Group{weight: p.Spec.Weight, Labels: known}
	g.Name = p.Name
	g.Taints = lastingTaints(p.Spec.Template.Spec.Taints)
	g.NodeSelector = map[string]string{labelNodePool: p.Name}
	// Karpenter buys the cheapest machine that a pod permits, so a pool must name one architecture.
	for _, arch := range slices.Concat(homeArchs, []string{"amd64", "arm64"}) {
		if p.allows(corev1.LabelArchStable, arch) {
			g.NodeSelector[corev1.LabelArchStable] = arch
			break
		}
	}

	// With these labels, home's own controllers would take the virtual node for one of their machines.
	maps.DeleteFunc(g.Labels, func(key, _ string) bool {
		domain, _, _ := strings.Cut(key, "/")
		ofKubernetes := strings.HasSuffix("."+domain, ".kubernetes.io") || strings.HasSuffix("."+domain, ".k8s.io")
		ofSpillway := strings.HasSuffix("."+domain, "."+v1alpha1.GroupName)
		return key == labelNodePool || ofKubernetes || ofSpillway || domain == "eks.amazonaws.com"
	})

	nodes := inv.NodesOf(g.NodeSelector)
	machine, sizeKnown := p.machineSize(nodes)
	daemons := inv.daemonRequests(p.sampleNode(g.NodeSelector, nodes))
	size := afterOverhead(machine, daemons)
	g.Nodes = len(nodes)
	g.accelerated = hasExtended(size)
	if p.Spec.Replicas != nil {
		return g, true
	}

	upTo, limited := p.upTo(machine, size)
	if upTo == nil {
		return g, true
	}

	largest := afterOverhead(p.largestMachine(machine), daemons)
	if !limited && upTo.Cpu().Cmp(*largest.Cpu()) < 0 {
		upTo = largest
	}

	g.Grows = &v1alpha1.PoolGrowth{UpTo: upTo, NodeSize: Clamp(largest, upTo)}
	if !limited {
		g.Guessed = append(g.Guessed, "upTo")
	}
	if !sizeKnown {
		g.Guessed = append(g.Guessed, "nodeSize")
	}
	return g, true
}

// labels returns the labels that all nodes of the NodePool have.
func (p *nodePool) labels() map[string]string {
	known := map[string]string{labelNodePool: p.Name}
	maps.Copy(known, p.Spec.Template.Metadata.Labels)
	for _, r := range p.Spec.Template.Spec.Requirements {
		if r.Operator == corev1.NodeSelectorOpIn && len(r.Values) == 1 {
			known[r.Key] = r.Values[0]
		}
	}
	return known
}

func (p *nodePool) allows(key, value string) bool {
	return !slices.ContainsFunc(p.Spec.Template.Spec.Requirements, func(r corev1.NodeSelectorRequirement) bool {
		listed := slices.Contains(r.Values, value)
		rulesOut := (r.Operator == corev1.NodeSelectorOpIn && !listed) || (r.Operator == corev1.NodeSelectorOpNotIn && listed)
		return r.Key == key && rulesOut
	})
}

// upperBound returns the largest value that the requirements allow for a label with one of these suffixes, or 0.
func (p *nodePool) upperBound(suffixes ...string) (bound int64) {
	for _, r := range p.Spec.Template.Spec.Requirements {
		if !slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(r.Key, s) }) {
			continue
		}

		var largest int64
		for _, text := range r.Values {
			n, _ := strconv.ParseInt(text, 10, 32) // 0 if it is no number
			largest = max(largest, n)
		}

		switch r.Operator {
		case corev1.NodeSelectorOpIn, "Lte":
		case corev1.NodeSelectorOpLt:
			largest--
		default:
			continue
		}

		if largest > 0 && (bound == 0 || largest < bound) {
			bound = largest
		}
	}

	return bound
}

// sampleNode returns one of the NodePool's nodes, or else what is known about a new one.
func (p *nodePool) sampleNode(selector map[string]string, nodes []corev1.Node) *corev1.Node {
	if len(nodes) > 0 {
		return &nodes[0]
	}
	labels := p.labels()
	maps.Copy(labels, selector)
	labels[corev1.LabelOSStable] = "linux"
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.NodeSpec{Taints: p.Spec.Template.Spec.Taints}}
}

// machineSize estimates a new node from the requirements, or else from the NodePool's nodes. known is false if a part
// of it is guessed, or if there may be larger machines.
func (p *nodePool) machineSize(nodes []corev1.Node) (size corev1.ResourceList, known bool) {
	size = largestNode(nodes)
	if n := p.maxCPUs(); n > 0 {
		known = true
		if perCPU := size.Memory().Value() / max(size.Cpu().Value(), 1); perCPU > 0 {
			size[corev1.ResourceMemory] = *resource.NewQuantity(n*perCPU, resource.BinarySI)
		}
		size[corev1.ResourceCPU] = *resource.NewQuantity(n, resource.DecimalSI)
	}

	if n := p.upperBound("aws/instance-memory", "amazonaws.com/instance-memory", "/sku-memory"); n > 0 {
		size[corev1.ResourceMemory] = *resource.NewQuantity(n*mebibyte, resource.BinarySI)
	}
	if n := p.upperBound("/instance-gpu-count", "/sku-gpu-count"); n > 0 {
		size[resourceGPU] = *resource.NewQuantity(n, resource.DecimalSI)
	}

	guess := func(name corev1.ResourceName, n int64) {
		if _, listed := size[name]; !listed {
			size[name] = *resource.NewQuantity(n, resource.DecimalSI)
			known = false
		}
	}

	guess(corev1.ResourceCPU, guessedCPUs)
	guess(corev1.ResourceMemory, size.Cpu().Value()*guessedMemoryPerCPU)
	for name, limit := range p.Spec.Limits {
		if isExtended(name) && !limit.IsZero() {
			guess(name, 1)
		}
	}

	if slices.ContainsFunc(p.Spec.Template.Spec.Taints, func(t corev1.Taint) bool { return t.Key == string(resourceGPU) }) {
		guess(resourceGPU, 1)
	}
	return size, known
}

// upTo returns what pods can request on the whole machines that the NodePool's limits allow, of which each has size free.
// The limits count machines, so pods that request as much would get no node. It returns nil if they allow none.
func (p *nodePool) upTo(machine, size corev1.ResourceList) (upTo corev1.ResourceList, limited bool) {
	count := math.Inf(1)
	if nodes, listed := p.Spec.Limits["nodes"]; listed {
		count = nodes.AsApproximateFloat64()
	}

	for name, q := range machine {
		if limit, listed := p.Spec.Limits[name]; listed && !q.IsZero() {
			count = min(count, limit.AsApproximateFloat64()/float64(q.Value())) // Value rounds allocatable CPU up to whole cores
		}
	}

	if count <= 0 {
		return nil, true
	}

	limited = !math.IsInf(count, 1)
	if !limited {
		count = guessedNodes
	}

	upTo = scale(size, max(1, int64(count)))
	if count < 1 { // only a smaller machine is within the limits
		usable := afterOverhead(p.Spec.Limits, nil)
		for name, q := range upTo {
			if _, listed := p.Spec.Limits[name]; listed && q.Cmp(usable[name]) > 0 {
				upTo[name] = usable[name]
			}
		}
	}

	return upTo, limited
}
