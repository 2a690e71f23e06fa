package nodepool

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The scheduler sees a virtual node as one large node. To keep it from binding a pod that fits no real node, the virtual
// node has a label for each resource with the size of the largest real node, and pods require a value of at least their
// request.

// SizeLabels returns the labels that publish the largest request of one pod.
func SizeLabels(largest corev1.ResourceList) map[string]string {
	labels := map[string]string{}
	for name, q := range largest {
		if key, ok := sizeLabel(name); ok {
			labels[key] = strconv.FormatInt(sizeOf(name, q), 10)
		}
	}
	return labels
}

// SizeRequirements returns the node selector requirements that match the SizeLabels of pools in which a pod fits.
func SizeRequirements(requests corev1.ResourceList) []corev1.NodeSelectorRequirement {
	var out []corev1.NodeSelectorRequirement
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		key, ok := sizeLabel(name)
		if size := sizeOf(name, requests[name]); ok && size > 0 {
			out = append(out, corev1.NodeSelectorRequirement{
				Key: key, Operator: corev1.NodeSelectorOpGt, Values: []string{strconv.FormatInt(size-1, 10)},
			})
		}
	}
	return out
}

// IsSizeLabel reports whether a key is one of SizeLabels.
func IsSizeLabel(key string) bool { return strings.HasPrefix(key, v1alpha1.LabelMaxPodPrefix) }

// sizeLabel returns the label for CPU, memory or an extended resource. Other resources have none, and neither have those
// whose name is too long for a label.
func sizeLabel(name corev1.ResourceName) (string, bool) {
	if name != corev1.ResourceCPU && name != corev1.ResourceMemory && !strings.Contains(string(name), "/") {
		return "", false
	}
	key := v1alpha1.LabelMaxPodPrefix + strings.ReplaceAll(string(name), "/", "_")
	return key, len(validation.IsQualifiedName(key)) == 0
}

// sizeOf returns millicores for CPU, and whole units for other resources.
func sizeOf(name corev1.ResourceName, q resource.Quantity) int64 {
	if name == corev1.ResourceCPU {
		return q.MilliValue()
	}
	return q.Value()
}
