package v1alpha1

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	// MaxPoolQuantity (256Ti) is the largest value in a PoolGrowth. The sum of all pools then fits an int64 in milli-units.
	MaxPoolQuantity = 1 << 48

	maxPoolName      = 13
	maxPoolLabels    = 16
	maxPoolTaints    = 8
	maxPoolResources = 16
)

// PoolError describes why a pool cannot be offered.
//
// +kubebuilder:object:generate=false
type PoolError struct {
	// Pool is the name of the pool.
	Pool string
	// Message says what is wrong and what to change.
	Message string
}

func (e PoolError) Error() string { return "pool " + e.Pool + ": " + e.Message }

// ValidatePools returns the first error of each invalid pool, in order. It covers the rules of the CRD, and those that are
// too costly for CEL.
func ValidatePools(pools []SharedPool) []PoolError {
	var errs []PoolError
	for i, pool := range pools {
		message := cmp.Or(validatePoolName(pool.Name), validatePoolSelector(pool.NodeSelector), validatePoolTaints(pool.Taints),
			validatePoolGrowth(pool.Grows), validatePoolOrder(pool, pools[:i]))
		if message != "" {
			errs = append(errs, PoolError{Pool: pool.Name, Message: message})
		}
	}
	return errs
}

func validatePoolName(name string) string {
	if len(name) > maxPoolName || len(validation.IsDNS1123Label(name)) > 0 {
		return fmt.Sprintf("the name must have 1 to %d characters: a-z, 0-9 and -, starting and ending with a letter or digit",
			maxPoolName)
	}
	return ""
}

func validatePoolSelector(selector map[string]string) string {
	switch {
	case len(selector) == 0:
		return "nodeSelector must not be empty: name a label of the pool's nodes, or kubernetes.io/os: linux for all nodes"
	case len(selector) > maxPoolLabels:
		return fmt.Sprintf("nodeSelector has %d labels: keep at most %d", len(selector), maxPoolLabels)
	}

	for _, key := range slices.Sorted(maps.Keys(selector)) {
		if !isLabel(key, selector[key]) {
			return fmt.Sprintf("nodeSelector has the invalid label %.100q: copy a label of the pool's nodes", key+"="+selector[key])
		}
	}
	return ""
}

func isLabel(key, value string) bool {
	return len(validation.IsQualifiedName(key)) == 0 && len(validation.IsValidLabelValue(value)) == 0
}

func validatePoolTaints(taints []string) string {
	if len(taints) > maxPoolTaints {
		return fmt.Sprintf("taints has %d entries: keep at most %d", len(taints), maxPoolTaints)
	}

	for _, taint := range taints {
		key, value, _ := strings.Cut(taint, "=")
		switch domain, _, prefixed := strings.Cut(key, "/"); {
		case !isLabel(key, value):
			return fmt.Sprintf("the taint %.100q is invalid: write KEY or KEY=VALUE, without an effect", taint)
		case prefixed && (domain == GroupName || domain == "node.kubernetes.io"):
			return fmt.Sprintf("the taint %s is reserved for Kubernetes or Spillway: remove it from taints", key)
		}
	}

	return ""
}

func validatePoolGrowth(g *PoolGrowth) string {
	if g == nil {
		return ""
	}
	if message := cmp.Or(validatePoolResources("upTo", g.UpTo), validatePoolResources("nodeSize", g.NodeSize)); message != "" {
		return message
	}

	for _, name := range slices.Sorted(maps.Keys(g.NodeSize)) {
		size := g.NodeSize[name]
		switch limit, listed := g.UpTo[name]; {
		case listed && size.Cmp(limit) > 0:
			return fmt.Sprintf("grows.nodeSize has %s %s, more than the %s of grows.upTo: lower nodeSize or raise upTo",
				size.String(), name, limit.String())
		case !listed && name != corev1.ResourcePods && name != corev1.ResourceEphemeralStorage:
			return fmt.Sprintf("grows.nodeSize lists %s, but grows.upTo does not: add it to upTo", name)
		}
	}

	if timeout := g.Timeout(); timeout < time.Second || timeout > time.Hour {
		return "grows.startsWithin must be a duration from 1s to 1h, such as 90s or 10m"
	}
	return ""
}

func validatePoolResources(field string, list corev1.ResourceList) string {
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if _, listed := list[name]; !listed {
			return fmt.Sprintf("grows.%s lacks %s: list both cpu and memory", field, name)
		}
	}

	if len(list) > maxPoolResources {
		return fmt.Sprintf("grows.%s has %d resources: keep at most %d", field, len(list), maxPoolResources)
	}

	for _, name := range slices.Sorted(maps.Keys(list)) {
		switch q := list[name]; {
		case !isNodeResource(name):
			return fmt.Sprintf("grows.%s lists %.100q, which is not a resource of nodes: use cpu, memory, pods, ephemeral-storage, "+
				"hugepages-SIZE or a name such as nvidia.com/gpu", field, name)
		case q.Sign() < 0 || q.CmpInt64(MaxPoolQuantity) > 0:
			return fmt.Sprintf("grows.%s has %s %s: use a value from 0 to 256Ti", field, q.String(), name)
		}
	}

	return ""
}

// isNodeResource reports whether pods can request a resource, and a ResourceQuota can limit it.
func isNodeResource(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourcePods, corev1.ResourceEphemeralStorage:
		return true
	}
	return (strings.Contains(string(name), "/") || strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)) &&
		len(validation.IsQualifiedName(corev1.DefaultResourceRequestsPrefix+string(name))) == 0
}

// validatePoolOrder checks a pool against those that are listed before it.
func validatePoolOrder(pool SharedPool, before []SharedPool) string {
	if len(before) >= MaxPools {
		return fmt.Sprintf("a share has at most %d pools: merge similar pools, or remove some", MaxPools)
	}

	for _, other := range before {
		switch {
		case other.Name == pool.Name:
			return "another pool has the same name: rename one of them"
		case len(other.NodeSelector) > 0 && other.Selects(pool.NodeSelector, pool.Taints):
			return fmt.Sprintf("all its nodes belong to pool %s, which is listed first: list it before that pool, "+
				"or change a nodeSelector", other.Name)
		}
	}

	return ""
}
