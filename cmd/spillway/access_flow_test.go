package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// addUnjoined adds the Peering guest, which no cluster has joined, next to a tenant with a pod and a transferred volume.
func (p *pair) addUnjoined() {
	p.Cloud.Put("/apis/spillway.dev/v1alpha1/peerings/guest", clustertest.Stored("", "guest", nil, map[string]any{
		"apiVersion": "spillway.dev/v1alpha1", "kind": "Peering", "spec": map[string]any{"share": map[string]any{}}}))
	for name, id := range map[string]string{"spillway-tenant-guest": "placeholder", "spillway-tenant-other": "id-other", "shop": "id-other"} {
		p.Cloud.Put("/api/v1/namespaces/"+name, clustertest.Stored("", name, map[string]any{v1alpha1.LabelTenant: id}, nil))
	}
	p.Cloud.Put("/api/v1/namespaces/shop/pods/web", clustertest.Stored("shop", "web", map[string]any{v1alpha1.LabelOrigin: ""}, nil))
	pvc := clustertest.Stored("shop", "data", map[string]any{v1alpha1.LabelOrigin: "id-other"}, nil)
	pvc["metadata"].(map[string]any)["annotations"] = map[string]any{v1alpha1.AnnotationTransferredBy: "transfer"}
	p.Cloud.Put("/api/v1/namespaces/shop/persistentvolumeclaims/data", pvc)
}

func TestUnpeer_UnjoinedByForceKeepsOtherTenants(t *testing.T) {
	p := newPair(t)
	p.addUnjoined()
	out := p.mustRun(t, "unpeer", "guest", "--context", "cloud", "--force")
	if !strings.Contains(out, "No cluster has joined") || !strings.Contains(out, "nothing is left") {
		t.Errorf("output:\n%s", out)
	}

	for path, want := range map[string]bool{
		"/apis/spillway.dev/v1alpha1/peerings/guest": false, "/api/v1/namespaces/spillway-tenant-guest": false,
		"/api/v1/namespaces/spillway-tenant-other": true, "/api/v1/namespaces/shop": true,
	} {
		if got := slices.Contains(p.Cloud.Paths(), path); got != want {
			t.Errorf("%s exists: %t, want %t", path, got, want)
		}
	}
}

func TestUnjoined_MatchesNothing(t *testing.T) {
	p := newPair(t)
	p.addUnjoined()
	var status struct {
		Peerings []struct {
			Shared struct{ Pods int }
			Access struct{ State string }
		}
	}

	if err := json.Unmarshal([]byte(p.mustRun(t, "status", "--context", "cloud", "-o", "json")), &status); err != nil {
		t.Fatal(err)
	}
	if got := status.Peerings[0]; got.Shared.Pods != 0 || got.Access.State != v1alpha1.ReasonNotJoined {
		t.Errorf("status: %+v", got)
	}

	p.mustRun(t, "audit", "--context", "cloud")
	for want, args := range map[string][]string{
		"guest has not joined":  {"doctor", "guest", "--pods"},
		"no cluster has joined": {"unpeer", "guest", "--remote-context", "home"},
		"is not peered with":    {"unpeer", "--remote-context", "dead", "--force"},
		"so it has no cred":     {"rotate", "guest"},
	} {
		t.Run(want, func(t *testing.T) {
			if code, _, errs := p.run(t, append(args, "--context", "cloud")...); code != exitFailed || !strings.Contains(errs, want) {
				t.Errorf("%v: exit %d, want an error with %q: %s", args, code, want, errs)
			}
		})
	}
	expectNoWrites(t, p)
}

func TestUnpeer_RemovesReceivedCredential(t *testing.T) {
	p := newPair(t)
	setUpPeering(t, p)
	secrets := p.Open(t, "home").Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	_, err := secrets.Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{
		Name: v1alpha1.CredentialSecretPrefix + "cloud", Namespace: v1alpha1.SystemNamespace,
		OwnerReferences: []metav1.OwnerReference{{UID: p.Peering(t, "home", "cloud").UID}},
	}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	p.mustRun(t, "unpeer", "cloud")
	if left, err := secrets.List(t.Context(), metav1.ListOptions{}); err != nil || len(left.Items) > 0 {
		t.Errorf("Secrets are left: %v, %v", left, err)
	}
}
