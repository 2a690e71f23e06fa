package footprint

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// flatten formats an object as one line per field: `spec.replicas = 2`.
func flatten(kind string, object map[string]any) []string {
	var out []string
	walk("", object, func(path string, value any) {
		if isVolatileField(kind, path) {
			return
		}
		if kind == "secrets" && isUnder(path, "data") {
			out = append(out, path+" = "+fingerprint(value))
			return
		}

		text, err := json.Marshal(value)
		if err != nil { // unreachable: the value was decoded from JSON
			text = fmt.Append(nil, value)
		}
		out = append(out, path+" = "+string(text))
	})

	slices.Sort(out)
	return out
}

// walk visits every leaf of value, including empty lists and maps.
func walk(path string, value any, visit func(path string, value any)) {
	switch v := value.(type) {
	case map[string]any:
		if len(v) == 0 && path != "" {
			visit(path, v)
		}
		for key, child := range v {
			walk(join(path, key), child, visit)
		}
	case []any:
		if len(v) == 0 {
			visit(path, v)
		}
		for i, child := range v {
			walk(fmt.Sprintf("%s[%s]", path, elementKey(path, i, child)), child, visit)
		}
	default:
		visit(path, v)
	}
}

// elementKey identifies a list element: a condition by its type, because controllers write conditions in any order, and
// anything else by its index.
func elementKey(path string, i int, element any) string {
	if condition, ok := element.(map[string]any); ok && lastField(path) == "conditions" {
		if kind, ok := condition["type"].(string); ok {
			return kind
		}
	}
	return fmt.Sprint(i)
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// isVolatileField reports whether a field changes on its own, like versions, heartbeats and timestamps. It decides by
// the field's name, and by its path where the name is ambiguous.
func isVolatileField(kind, path string) bool {
	switch last := lastField(path); last {
	case "lastHeartbeatTime", "lastTransitionTime", "lastProbeTime", "lastUpdateTime", "observedGeneration":
		return true
	case "renewTime", "acquireTime", "leaseTransitions", "pingTime":
		return isUnder(path, "spec")
	case "last-change-trigger-time": // suffix of an EndpointSlice annotation
		return true
	}

	switch {
	case path == "apiVersion", path == "kind", path == "metadata.resourceVersion", path == "metadata.generation",
		isUnder(path, "metadata.managedFields"):
		return true
	case kind == "nodes":
		return isUnder(path, "status.images") // the kubelet keeps images until it needs the disk space
	case kind == "pods": // the kubelet reports container resources some time after the start
		return isUnder(path, "status.resources") || isUnder(path, "status.allocatedResources") ||
			(isUnder(path, "status.containerStatuses") && strings.Contains(path, "esources"))
	case kind == "leases.coordination.k8s.io":
		return path == "spec.holderIdentity" // any replica may be the leader
	}

	return false
}

// lastField returns the last element of a path: c for `a.b/c[0]`.
func lastField(path string) string {
	if strings.HasSuffix(path, "]") {
		path = path[:strings.LastIndexByte(path, '[')]
	}
	return path[strings.LastIndexAny(path, "./")+1:]
}

// isUnder reports whether path equals parent or is nested in it.
func isUnder(path, parent string) bool {
	if len(path) < len(parent) || path[:len(parent)] != parent {
		return false
	}
	return len(path) == len(parent) || path[len(parent)] == '.' || path[len(parent)] == '['
}

// fingerprint returns a short hash, so that values can be compared without revealing them.
func fingerprint(value any) string {
	sum := sha256.Sum256(fmt.Append(nil, value))
	return fmt.Sprintf("(sha256 %x…)", sum[:6])
}
