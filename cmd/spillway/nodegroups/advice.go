package nodegroups

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// expendablePriority is the cluster autoscaler's default cutoff. It ignores pods with a lower priority.
const expendablePriority = -10

// Check returns warnings about how a share fits the provider's autoscalers and nodes. provider names it in messages.
func (inv Inventory) Check(provider string, share *v1alpha1.Share) []console.Finding {
	return append(inv.checkAutoscalers(provider, share), inv.checkNodes(provider, share)...)
}

func (inv Inventory) checkAutoscalers(provider string, share *v1alpha1.Share) []console.Finding {
	const (
		check   = "autoscaler"
		grow    = "To let it add nodes, run spillway peer with --up-to cpu=N, or for one pool with --pool NAME --pool-up-to NAME:cpu=N,memory=N"
		ignores = "it adds no node for them, and deletes the nodes on which only they run, without eviction"
	)

	var fixed []string
	for _, pool := range share.Pools {
		if pool.Grows == nil {
			fixed = append(fixed, pool.Name)
		}
	}

	var findings []console.Finding
	if slices.Contains(inv.Autoscalers, Karpenter) {
		switch {
		case len(share.Pools) == 0:
			findings = append(findings, console.Warn(check, grow+"; a pool without --pool-up-to makes Karpenter add no node.",
				"%s runs Karpenter and shares no pools: only free capacity is offered, yet a pod that finds no node there "+
					"can make Karpenter add one", provider))
		case len(fixed) == len(share.Pools):
			findings = append(findings, console.Warn(check, grow+".",
				"%s runs Karpenter, but no pool grows: only free capacity is offered", provider))
		}
	}

	if slices.Contains(inv.Autoscalers, ClusterAutoscaler) {
		priority, known := inv.priorities[share.PriorityClassName]
		noticed := (known && priority >= expendablePriority) || share.PriorityClassName == v1alpha1.ScaleUpPriorityClass
		switch {
		case share.PriorityClassName == v1alpha1.TrustedPriorityClass: // applies to all pools
		case len(share.Pools) == 0 && !noticed:
			findings = append(findings, console.Warn(check,
				grow+"; to only keep the nodes in use, with --share-priority-class "+v1alpha1.ScaleUpPriorityClass+".",
				"%s runs the cluster autoscaler, which ignores the tenant's pods because their priority is below %d: %s",
				provider, expendablePriority, ignores))
		case len(fixed) > 0:
			findings = append(findings, console.Warn(check, "No action is needed if it does not manage these nodes. "+grow+".",
				"%s runs the cluster autoscaler, which ignores the pods of pools that do not grow (%s): %s",
				provider, strings.Join(fixed, ", "), ignores))
		}
	}

	return findings
}

func (inv Inventory) checkNodes(provider string, share *v1alpha1.Share) []console.Finding {
	const (
		check   = "pools"
		propose = "Share pools: spillway peer --dry-run with both contexts proposes them."
	)
	var findings []console.Finding
	if len(share.Pools) == 0 {
		if archs := Architectures(inv.Offered(share)); len(archs) > 1 {
			findings = append(findings, console.Warn(check, propose,
				"%s offers %s nodes together, so a pod may get one that cannot run its image", provider, strings.Join(archs, " and ")))
		}

		if slices.ContainsFunc(inv.NodesOf(share.NodeSelector), func(n corev1.Node) bool {
			return hasExtended(n.Status.Allocatable) && len(lastingTaints(n.Spec.Taints)) > 0
		}) {
			findings = append(findings, console.Warn(check, propose,
				"%s has tainted nodes with GPUs or other devices, which only a pool can offer", provider))
		}
	}

	for _, pool := range share.Pools {
		nodes := inv.Offered(&v1alpha1.Share{NodeSelector: share.NodeSelector, Pools: []v1alpha1.SharedPool{pool}})
		switch archs := Architectures(nodes); {
		case len(nodes) == 0 && pool.Grows == nil && len(inv.Nodes) > 0:
			findings = append(findings, console.Warn(check,
				"Check its selector, list the taints of its nodes with --pool-taints, or let it grow with --pool-up-to.",
				"pool %s of %s has no node and does not grow, so it offers nothing", pool.Name, provider))
		case pool.Grows != nil && !hasExtended(pool.Grows.UpTo) && hasGPUs(pool, nodes):
			findings = append(findings, console.Warn(check, "To offer them, list them in --pool-up-to, as in nvidia.com/gpu=8.",
				"pool %s of %s does not offer its GPUs, because its limit lists none", pool.Name, provider))
		case len(archs) > 1:
			findings = append(findings, console.Warn(check, "Add "+corev1.LabelArchStable+" to its selector.",
				"pool %s of %s selects %s nodes, so a pod may get one that cannot run its image",
				pool.Name, provider, strings.Join(archs, " and ")))
		}
	}

	return findings
}

// hasGPUs reports whether a pool has GPUs. While it has no nodes, only its taint tells.
func hasGPUs(pool v1alpha1.SharedPool, nodes []corev1.Node) bool {
	size := largestNode(nodes)
	return !size.Name(resourceGPU, resource.DecimalSI).IsZero() ||
		slices.ContainsFunc(pool.Taints, func(t string) bool { return strings.HasPrefix(t, string(resourceGPU)) })
}
