package clustertest

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// NewWithResidency returns clusters whose home has the peers cloud and edge with region=us, and the namespace shop with
// the given peer selector, an OffloadPolicy and a Secret that must stay at home.
func NewWithResidency(t *testing.T, selector string) *Clusters {
	type object = map[string]any
	clusters := New(t)
	namespace := Stored("", "shop", nil, nil)
	namespace["metadata"].(object)["annotations"] = object{v1alpha1.AnnotationPeerSelector: selector}
	clusters.Home.Put("/api/v1/namespaces/shop", namespace)
	clusters.Home.Put("/api/v1/namespaces/shop/secrets/keys",
		Stored("shop", "keys", object{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}, nil))
	clusters.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/shop/offloadpolicies/all",
		Stored("shop", "all", nil, object{"spec": object{"when": "Always"}}))
	clusters.Home.Put("/apis/apps/v1/namespaces/shop/deployments/web", Stored("shop", "web", nil,
		object{"spec": object{"template": object{"spec": object{"imagePullSecrets": []any{object{"name": "keys"}}}}}}))

	for _, peer := range []string{"cloud", "edge"} {
		clusters.Home.Put("/apis/spillway.dev/v1alpha1/peerings/"+peer,
			Stored("", peer, object{"region": "us"}, object{"spec": object{"borrow": object{}}}))
		clusters.Home.Put("/api/v1/nodes/"+peer, Stored("", peer, object{v1alpha1.LabelPeer: peer}, nil))
	}
	return clusters
}
