package nodepool

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// A pod's requirement on a label may be about the machines of a pool, or about a label that the user has put only on the
// virtual node. To tell them apart, the provider publishes digests of its nodes' labels.

const (
	// MaxLabelDigests is the maximum length of PoolStatus.NodeLabelDigests.
	MaxLabelDigests = 256
	// LabelDigestLength is the length of one digest.
	LabelDigestLength = 8
	// maxLabelValues is the most values of one key that are published. A label with more identifies single nodes.
	maxLabelValues = 8

	labelNodePool = "karpenter.sh/nodepool"
)

// isMachineLabel reports whether a cloud sets a label to describe the kind of machine. An autoscaler can add a node with
// a value that no node has yet.
func isMachineLabel(key string) bool {
	switch key {
	case corev1.LabelInstanceTypeStable, corev1.LabelInstanceType, "eks.amazonaws.com/capacityType", "cloud.google.com/machine-family":
		return true
	}
	return isKarpenterMachineLabel(key)
}

func isKarpenterMachineLabel(key string) bool {
	return key == "karpenter.sh/capacity-type" || strings.HasPrefix(key, "karpenter.k8s.aws/instance-") ||
		strings.HasPrefix(key, "karpenter.azure.com/sku-")
}

func labelDigest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:LabelDigestLength/2])
}

// LabelDigests returns the sorted digests of the keys, and of the KEY=VALUE pairs, among the labels of nodes.
func LabelDigests(nodes []map[string]string) []string {
	values := map[string]sets.Set[string]{}
	for _, labels := range nodes {
		for key, value := range labels {
			if values[key] == nil {
				values[key] = sets.New[string]()
			}
			if values[key].Len() <= maxLabelValues {
				values[key].Insert(value)
			}
		}
	}

	delete(values, corev1.LabelHostname)
	var keys, pairs []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		keys = append(keys, labelDigest(key))
		if !isMachineLabel(key) && values[key].Len() <= maxLabelValues {
			for _, value := range sets.List(values[key]) {
				pairs = append(pairs, labelDigest(key+"="+value))
			}
		}
	}

	all := append(keys, pairs...)
	return slices.Sorted(slices.Values(all[:min(len(all), MaxLabelDigests)]))
}

// HasLabel reports whether nodes of the pool have, or can get, a label with one of the values, or with any value if none is
// given. grows is true if the pool has an autoscaler.
func (t Terms) HasLabel(key string, values []string, grows bool) bool {
	_, karpenter := t.NodeSelector[labelNodePool]
	_, selected := t.NodeSelector[key]
	autoscalerChooses := key == corev1.LabelInstanceTypeStable || (karpenter && isKarpenterMachineLabel(key))
	if (selected && isMachineLabel(key)) || (grows && autoscalerChooses) {
		return true
	}
	if len(values) == 0 || isMachineLabel(key) {
		return slices.Contains(t.LabelDigests, labelDigest(key))
	}
	return slices.ContainsFunc(values, func(value string) bool { return slices.Contains(t.LabelDigests, labelDigest(key+"="+value)) })
}
