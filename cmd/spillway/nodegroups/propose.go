package nodegroups

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const maxNameLength = 13

// Group is a set of similar nodes, and the pool that is proposed for it. Grows is set if an autoscaler can add nodes.
type Group struct {
	v1alpha1.SharedPool `json:",inline"`
	// Labels are proposed for the virtual node.
	Labels map[string]string `json:"labels,omitempty"`
	// Nodes is the number of nodes that exist.
	Nodes int `json:"nodes"`
	// Guessed lists the fields of Grows for which the provider has no data: upTo, nodeSize or both.
	Guessed []string `json:"guessed,omitempty"`

	weight      int32 // of Karpenter's NodePool
	accelerated bool  // the nodes have extended resources
}

// poolLabels returns the labels that name a node's pool in Karpenter, EKS, eksctl, GKE and AKS.
func poolLabels() []string {
	return []string{labelNodePool, "eks.amazonaws.com/nodegroup", "alpha.eksctl.io/nodegroup-name",
		"cloud.google.com/gke-nodepool", "kubernetes.azure.com/agentpool"}
}

// GroupLabel returns the label that names the node group of a node, or empty strings if it has none that is known.
func GroupLabel(node *corev1.Node) (key, value string) {
	for _, key := range poolLabels() {
		if value := node.Labels[key]; value != "" {
			return key, value
		}
	}
	return "", ""
}

// modelLabels returns the labels that name a node's GPU model.
func modelLabels() []string {
	return []string{"nvidia.com/gpu.product", "cloud.google.com/gke-accelerator", "k8s.amazonaws.com/accelerator",
		"karpenter.k8s.aws/instance-gpu-name", "karpenter.azure.com/sku-gpu-name", "amd.com/gpu.product-name"}
}

// IsTemporary reports whether a node is expected to be replaced soon: a spot node, or one that Karpenter may consolidate.
func IsTemporary(node *corev1.Node) bool {
	for key, value := range spotLabels() {
		if node.Labels[key] == value {
			return true
		}
	}
	return node.Labels[labelNodePool] != ""
}

// spotLabels returns the labels of spot nodes.
func spotLabels() map[string]string {
	return map[string]string{labelCapacityType: "spot", "eks.amazonaws.com/capacityType": "SPOT",
		"cloud.google.com/gke-spot": "true", "kubernetes.azure.com/scalesetpriority": "spot"}
}

// Groups returns the groups among the nodes that selector matches, in the order in which a consumer with the
// architectures homeArchs should use them: those for ordinary pods first, and spot before on-demand.
func (inv Inventory) Groups(selector map[string]string, homeArchs []string) []Group {
	if inv.isAutopilot() {
		return []Group{inv.autopilotGroup(selector)}
	}

	var groups []Group
	rest := inv.NodesOf(selector)
	for _, pool := range inv.nodePools {
		if g, ok := pool.group(inv, selector, homeArchs); ok {
			groups = append(groups, g)
			rest = slices.DeleteFunc(rest, func(n corev1.Node) bool { return n.Labels[labelNodePool] == pool.Name })
		}
	}

	groups = slices.DeleteFunc(append(groups, inv.groupNodes(rest)...), isReserved)
	taken := map[string]bool{}
	for i := range groups {
		g := &groups[i]
		name := shortName(g.Name, "")
		if taken[name] {
			name = shortName(g.Name, fmt.Sprint(g.NodeSelector, g.Taints))
		}
		g.Name = name
		taken[name] = true
	}

	slices.SortFunc(groups, func(a, b Group) int {
		return cmp.Or(cmp.Compare(a.rank(homeArchs), b.rank(homeArchs)), cmp.Compare(b.weight, a.weight),
			cmp.Compare(a.Name, b.Name))
	})
	return groups
}

func (g Group) rank(homeArchs []string) int {
	arch := g.NodeSelector[corev1.LabelArchStable]
	rank := 1
	for key, value := range spotLabels() {
		if g.Labels[key] == value {
			rank = 0
		}
	}

	if g.accelerated || (arch != "" && !slices.Contains(homeArchs, arch)) {
		return rank + 4
	}
	if len(g.Taints) > 0 && rank > 0 { // AKS taints all spot nodes
		return rank + 2
	}
	return rank
}

// isReserved reports whether a group is set aside for the provider's control plane or add-ons.
func isReserved(g Group) bool {
	return slices.ContainsFunc(g.Taints, func(taint string) bool {
		return strings.HasPrefix(taint, "node-role.kubernetes.io/") || strings.HasPrefix(taint, "CriticalAddonsOnly")
	})
}

// groupNodes groups nodes by pool label, or else by GPU model, and always by architecture and taints.
func (inv Inventory) groupNodes(nodes []corev1.Node) []Group {
	byKey := map[string][]corev1.Node{}
	for _, n := range nodes {
		pool := poolOf(&n)
		key := fmt.Sprint(pool.NodeSelector, pool.Taints)
		if len(pool.NodeSelector) > 0 {
			byKey[key] = append(byKey[key], n)
		}
	}

	var groups []Group
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		members := byKey[key]
		size := inv.NodeSize(members)
		g := Group{SharedPool: poolOf(&members[0]), Labels: commonLabels(members), Nodes: len(members),
			accelerated: hasExtended(size)}
		if count := inv.maxSizeOf(g.Name); count > 0 && size != nil {
			g.Grows = &v1alpha1.PoolGrowth{UpTo: scale(size, count), NodeSize: size}
		}
		groups = append(groups, g)
	}

	return groups
}

// poolOf returns the pool that a node belongs in. The name is not shortened yet.
func poolOf(n *corev1.Node) v1alpha1.SharedPool {
	pool := v1alpha1.SharedPool{NodeSelector: map[string]string{}, Taints: lastingTaints(n.Spec.Taints)}
	arch := n.Labels[corev1.LabelArchStable]
	if arch != "" {
		pool.NodeSelector[corev1.LabelArchStable] = arch
	}

	for _, key := range append(poolLabels(), modelLabels()...) {
		if value := n.Labels[key]; value != "" {
			pool.Name = value
			pool.NodeSelector[key] = value
			return pool
		}
	}

	pool.Name = arch
	if len(pool.Taints) > 0 {
		key, _, _ := strings.Cut(pool.Taints[0], "=")
		pool.Name = key[strings.LastIndex(key, "/")+1:]
	}
	return pool
}

// maxSizeOf returns how many nodes the cluster autoscaler may give a pool. EKS, GKE and AKS put the pool's name into
// that of its node groups, of which there can be one for each zone.
func (inv Inventory) maxSizeOf(pool string) (count int64) {
	for group, size := range inv.maxSizes {
		contains := func(name string) bool { return strings.Contains("-"+group+"-", "-"+name+"-") }
		ofOther := slices.ContainsFunc(inv.Nodes, func(n corev1.Node) bool {
			name := poolOf(&n).Name
			return len(name) > len(pool) && contains(name) // "web-spot" also contains "web"
		})
		if contains(pool) && !ofOther {
			count += size
		}
	}

	return count
}

// commonLabels returns the GPU model and capacity type, if all nodes have the same.
func commonLabels(nodes []corev1.Node) map[string]string {
	common := map[string]string{}
	for _, key := range slices.AppendSeq(modelLabels(), maps.Keys(spotLabels())) {
		value := nodes[0].Labels[key]
		if value != "" && !slices.ContainsFunc(nodes, func(n corev1.Node) bool { return n.Labels[key] != value }) {
			common[key] = value
		}
	}
	return common
}

// lastingTaints returns the taints that keep pods off a node, as KEY or KEY=VALUE, without those for a passing state.
func lastingTaints(taints []corev1.Taint) []string {
	var out []string
	for _, t := range taints {
		switch domain, _, _ := strings.Cut(t.Key, "/"); domain {
		case "node.kubernetes.io", "node.cloudprovider.kubernetes.io", "karpenter.sh", "ToBeDeletedByClusterAutoscaler":
		default:
			if t.Effect != corev1.TaintEffectPreferNoSchedule {
				out = append(out, strings.TrimSuffix(t.Key+"="+t.Value, "="))
			}
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// shortName converts text to a pool name. A long text, or one with a salt, ends in a hash, so that the name does not
// depend on how many other groups there are.
func shortName(text, salt string) string {
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(text), "-"), "-")
	if len(name) <= maxNameLength && salt == "" {
		return name
	}
	suffix := fmt.Sprintf("-%03x", crc32.ChecksumIEEE([]byte(text+salt))&0xfff)
	return strings.TrimRight(name[:min(len(name), maxNameLength-len(suffix))], "-") + suffix
}

// IsOrdinary reports whether any pod of a consumer with these architectures may use the group: it has no taints and no
// accelerators.
func (g Group) IsOrdinary(homeArchs []string) bool {
	arch := g.NodeSelector[corev1.LabelArchStable]
	return len(g.Taints) == 0 && !g.accelerated && (arch == "" || slices.Contains(homeArchs, arch))
}
