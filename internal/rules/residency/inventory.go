package residency

import (
	"encoding/json"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// InventoryKey is the key of the Inventory, as JSON, in the ConfigMap that the controller keeps for each peer.
	InventoryKey = "inventory.json"
	// MaxNames is the maximum number of names in a Violation.
	MaxNames = 10
	// maxInventoryBytes leaves space in the ConfigMap for its metadata.
	maxInventoryBytes = 900 << 10
)

// Inventory counts this cluster's objects in one peer, according to the controller's watches. It holds no object
// contents.
type Inventory struct {
	// ChangedAt is when the controller last saw a change.
	ChangedAt metav1.Time `json:"changedAt"`
	// Namespaces lists the namespaces that have a tenant namespace, sorted by name.
	Namespaces []NamespaceInventory `json:"namespaces"`
	// Omitted is how many namespaces did not fit. Those with violations are omitted last.
	Omitted int `json:"omitted,omitempty"`
}

// NamespaceInventory counts the objects of one namespace in a peer.
type NamespaceInventory struct {
	Namespace       string `json:"namespace"`
	RemoteNamespace string `json:"remoteNamespace"`
	// Objects counts the objects by kind. Kinds without objects are omitted.
	Objects    map[Kind]int `json:"objects,omitempty"`
	Violations []Violation  `json:"violations,omitempty"`
}

// Violation is a group of objects of one kind that are still in the peer although a data residency rule forbids it.
type Violation struct {
	Kind  Kind `json:"kind"`
	Count int  `json:"count"`
	// Names lists the first MaxNames objects.
	Names   []string `json:"names"`
	Message string   `json:"message"`
}

// Encode returns the inventory as JSON that fits into a ConfigMap.
func (in Inventory) Encode() ([]byte, error) {
	keep := make([]bool, len(in.Namespaces))
	size := 0
	for _, violating := range []bool{true, false} {
		for i, ns := range in.Namespaces {
			if (len(ns.Violations) > 0) != violating {
				continue
			}
			encoded, err := json.Marshal(ns)
			if err != nil {
				return nil, err
			}
			size += len(encoded) + 1
			keep[i] = size <= maxInventoryBytes
		}
	}

	out := Inventory{ChangedAt: in.ChangedAt, Namespaces: []NamespaceInventory{}, Omitted: in.Omitted}
	for i, ns := range in.Namespaces {
		if keep[i] {
			out.Namespaces = append(out.Namespaces, ns)
		} else {
			out.Omitted++
		}
	}
	return json.Marshal(out)
}
