package peerings_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestRestrict(t *testing.T) {
	clusters := clustertest.New(t)
	clusters.Home.Put("/api/v1/namespaces/shop/secrets/keys",
		clustertest.Stored("shop", "keys", map[string]any{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}, nil))
	clusters.Home.Put("/api/v1/namespaces/shop/secrets/pull", clustertest.Stored("shop", "pull", nil, nil))
	home := clusters.Open(t, "home")

	kept := func(secret string) bool {
		set, err := peerings.Restrict(t.Context(), home, policy.Set{}, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return set.KeptAtHome(&corev1.PodSpec{ImagePullSecrets: []corev1.LocalObjectReference{{Name: secret}}}) != ""
	}
	if !kept("keys") || kept("pull") {
		t.Error("only the labelled Secret keeps a pod at home")
	}

	clusters.Home.Deny("get secrets")
	if kept("keys") {
		t.Error("a Secret that may not be listed keeps a pod at home")
	}
}

func TestHiddenServices_ByPeer(t *testing.T) {
	clusters := clustertest.New(t)
	for _, name := range []string{"for-cloud", "for-edge", "eu-only"} {
		namespace := clustertest.Stored("", name, nil, nil)
		peer := strings.TrimPrefix(name, "for-")
		if name == "eu-only" {
			peer = "cloud"
			namespace["metadata"].(map[string]any)["annotations"] = map[string]any{v1alpha1.AnnotationPeerSelector: "region=eu"}
		}

		clusters.Home.Put("/api/v1/namespaces/"+name, namespace)
		clusters.Home.Put("/api/v1/namespaces/"+name+"/services/db", clustertest.Stored(name, "db", nil, nil))
		clusters.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/"+name+"/offloadpolicies/all", clustertest.Stored(name, "all", nil,
			map[string]any{"spec": map[string]any{"peers": []any{map[string]any{"name": peer}}}}))
	}

	for open, want := range map[v1alpha1.OpenServices]map[string]string{
		v1alpha1.OpenServicesAllowed: {"for-cloud": "", "for-edge": "with other peers only", "eu-only": "may not use peer cloud"},
		v1alpha1.OpenServicesAll:     {"for-cloud": "", "for-edge": "", "eu-only": "may not use peer cloud"},
	} {
		t.Run(string(open), func(t *testing.T) {
			cloud := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
				Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{OpenServices: open}}}
			hidden, err := peerings.HiddenServices(t.Context(), clusters.Open(t, "home"), []peerings.Target{{Peering: cloud}})
			if err != nil {
				t.Fatal(err)
			}

			for namespace, reason := range want {
				if hidden.Has("db", namespace) != (reason != "") || !strings.Contains(hidden.Reason(namespace), reason) {
					t.Errorf("%s, namespace %s: hidden %t because %q, want %q", open, namespace, hidden.Has("db", namespace),
						hidden.Reason(namespace), reason)
				}
			}
		})
	}
}
