package nodegroups

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// assumedMaxCPUs is a machine size that the general-purpose families of the large clouds all have.
const assumedMaxCPUs = 64

// maxCPUs returns the CPUs of the largest machine that the requirements allow, or 0 if they do not tell.
func (p *nodePool) maxCPUs() int64 {
	bound := p.upperBound("/instance-cpu", "/sku-cpu")
	for _, r := range p.Spec.Template.Spec.Requirements {
		namesSizes := r.Key == corev1.LabelInstanceTypeStable || strings.HasSuffix(r.Key, "/instance-size")
		if !namesSizes || r.Operator != corev1.NodeSelectorOpIn {
			continue
		}

		var largest int64
		for _, name := range r.Values {
			largest = max(largest, cpusOfType(name))
		}
		if largest > 0 && (bound == 0 || largest < bound) {
			bound = largest
		}
	}
	return bound
}

// cpusOfType returns the CPUs of an EC2 instance type or size, such as m7i.4xlarge or large. It returns 0 for other names.
func cpusOfType(name string) int64 {
	size := name[strings.LastIndex(name, ".")+1:]
	if size == "large" {
		return 2
	}

	factor, found := strings.CutSuffix(size, "xlarge")
	if !found {
		return 0
	}
	n, _ := strconv.ParseInt(factor, 10, 16) // 0 for a plain xlarge
	return 4 * max(n, 1)
}

// mayLackLargeMachines reports whether a requirement may rule out machines with assumedMaxCPUs.
func mayLackLargeMachines(r corev1.NodeSelectorRequirement) bool {
	_, name, _ := strings.Cut(r.Key, "/")
	switch name {
	case "instance-category", "instance-family", "sku-family":
		hasLarge := regexp.MustCompile(`^([cmr]([5-9][a-z]*)?|[DEF])$`) // on AWS and on Azure
		return r.Operator == corev1.NodeSelectorOpIn && !slices.ContainsFunc(r.Values, hasLarge.MatchString)
	case "instance-type", "instance-size", "sku-name", "sku-series", "instance-cpu", "sku-cpu", "instance-memory", "sku-memory":
		if r.Operator == corev1.NodeSelectorOpNotIn {
			return slices.ContainsFunc(r.Values, func(value string) bool { return cpusOfType(value) == assumedMaxCPUs })
		}
		return r.Operator == corev1.NodeSelectorOpIn || r.Operator == corev1.NodeSelectorOpLt || r.Operator == "Lte"
	}
	return false
}

// largestMachine returns the largest machine with the proportions of machine that Karpenter can be expected to add within
// the NodePool's limits. Karpenter sizes nodes for the pending pods, so the existing ones are only a lower bound.
func (p *nodePool) largestMachine(machine corev1.ResourceList) corev1.ResourceList {
	if hasExtended(machine) || slices.ContainsFunc(p.Spec.Template.Spec.Requirements, mayLackLargeMachines) {
		return machine
	}

	allows := func(name corev1.ResourceName, n int64) bool {
		limit, listed := p.Spec.Limits[name]
		return !listed || limit.CmpInt64(n) >= 0
	}

	memoryPerCPU := machine.Memory().Value() / machine.Cpu().Value()
	for cpus := int64(assumedMaxCPUs); cpus > machine.Cpu().Value(); cpus /= 2 {
		if allows(corev1.ResourceCPU, cpus) && allows(corev1.ResourceMemory, cpus*memoryPerCPU) {
			return corev1.ResourceList{
				corev1.ResourceCPU:    *resource.NewQuantity(cpus, resource.DecimalSI),
				corev1.ResourceMemory: *resource.NewQuantity(cpus*memoryPerCPU, resource.BinarySI),
			}
		}
	}
	return machine
}
