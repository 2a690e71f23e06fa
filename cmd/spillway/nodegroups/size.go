package nodegroups

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/fit"
)

const (
	mebibyte = 1 << 20
	gibibyte = 1 << 30
)

// NodeSize estimates what a new node like the largest of nodes has free for a pod. It returns nil if none reports its
// CPU and memory.
func NodeSize(nodes []corev1.Node) corev1.ResourceList { return Inventory{}.NodeSize(nodes) }

// NodeSize is like the function NodeSize, but also leaves room for the provider's DaemonSets.
func (inv Inventory) NodeSize(nodes []corev1.Node) corev1.ResourceList {
	if largest := largestNode(nodes); !largest.Cpu().IsZero() && !largest.Memory().IsZero() {
		return afterOverhead(largest, inv.daemonRequests(&nodes[0]))
	}
	return nil
}

// daemonRequests returns the sum of the requests of the DaemonSets that run on a node.
func (inv Inventory) daemonRequests(node *corev1.Node) corev1.ResourceList {
	node = &corev1.Node{ObjectMeta: node.ObjectMeta, Spec: corev1.NodeSpec{Taints: slices.DeleteFunc(slices.Clone(node.Spec.Taints),
		func(t corev1.Taint) bool { return len(lastingTaints([]corev1.Taint{t})) == 0 })}}
	sum := corev1.ResourceList{}
	for i := range inv.daemonSets {
		pod := &corev1.Pod{Spec: inv.daemonSets[i].Spec.Template.Spec}
		if fit.RequirementsOf(pod).Check(node).Cause != fit.None {
			continue
		}
		for name, q := range podresource.PodRequests(pod, podresource.PodResourcesOptions{}) {
			q.Add(sum[name])
			sum[name] = q
		}
	}

	return sum
}

// largestNode returns the CPU, memory and extended resources of the node with the most CPU.
func largestNode(nodes []corev1.Node) corev1.ResourceList {
	size := corev1.ResourceList{}
	for _, n := range nodes {
		if n.Status.Allocatable.Cpu().Cmp(*size.Cpu()) <= 0 {
			continue
		}
		clear(size)
		for name, q := range n.Status.Allocatable {
			if !q.IsZero() && (name == corev1.ResourceCPU || name == corev1.ResourceMemory || isExtended(name)) {
				size[name] = q
			}
		}
	}

	return size
}

// afterOverhead subtracts the CPU and memory of DaemonSets, but at least a tenth, and rounds down. An estimate that is too
// high would exhaust the pool with pods that fit no node.
func afterOverhead(size, daemons corev1.ResourceList) corev1.ResourceList {
	roundDown := func(n, coarse, fine int64) int64 {
		if n >= 4*coarse {
			return n - n%coarse
		}
		return n - n%fine
	}

	out := size.DeepCopy()
	cpu := max(0, min(size.Cpu().MilliValue()*9/10, size.Cpu().MilliValue()-daemons.Cpu().MilliValue()))
	memory := max(0, min(size.Memory().Value()/10*9, size.Memory().Value()-daemons.Memory().Value()))
	out[corev1.ResourceCPU] = *resource.NewMilliQuantity(roundDown(cpu, 1000, 100), resource.DecimalSI)
	out[corev1.ResourceMemory] = *resource.NewQuantity(roundDown(memory, gibibyte, mebibyte), resource.BinarySI)
	return out
}

// Clamp returns size without the resources that upTo lacks, and with no more than upTo of the others.
func Clamp(size, upTo corev1.ResourceList) corev1.ResourceList {
	out := corev1.ResourceList{}
	for name, q := range size {
		if limit, listed := upTo[name]; listed && q.Cmp(limit) > 0 {
			out[name] = limit
		} else if listed {
			out[name] = q
		}
	}
	return out
}

func scale(size corev1.ResourceList, count int64) corev1.ResourceList {
	out := size.DeepCopy()
	for name, q := range out {
		q.Mul(count)
		out[name] = q
	}
	return out
}

// isExtended reports whether a resource is a device such as a GPU. EKS gives ordinary nodes resources for their
// network interfaces, which are not.
func isExtended(name corev1.ResourceName) bool {
	return strings.Contains(string(name), "/") && !strings.HasPrefix(string(name), "vpc.amazonaws.com/")
}

func hasExtended(list corev1.ResourceList) bool {
	for name, q := range list {
		if isExtended(name) && !q.IsZero() {
			return true
		}
	}
	return false
}
