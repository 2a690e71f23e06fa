package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const controllerLeases = "/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases"

// putProvider stores a reconciled Peering with a provider, its inventory, and the controller's Lease.
func (p *pair) putProvider(t *testing.T, name string, status v1alpha1.PeeringStatus, namespaces ...residency.NamespaceInventory) {
	status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-" + name}}
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/"+name, clustertest.Stored("", name, nil, map[string]any{
		"spec": map[string]any{"borrow": map[string]any{}}, "status": status}))
	inventory, err := residency.Inventory{Namespaces: namespaces}.Encode()
	if err != nil {
		t.Fatal(err)
	}

	p.Home.Put("/api/v1/namespaces/spillway-system/configmaps/"+v1alpha1.InventoryPrefix+name,
		clustertest.Stored("spillway-system", v1alpha1.InventoryPrefix+name, nil,
			map[string]any{"data": map[string]any{residency.InventoryKey: string(inventory)}}))
	p.Home.Put(controllerLeases+"/"+v1alpha1.ControllerLease, clustertest.Stored("spillway-system", v1alpha1.ControllerLease, nil,
		map[string]any{"spec": map[string]any{"leaseDurationSeconds": 3600, "renewTime": metav1.NewMicroTime(time.Now())}}))
}

// withViolation returns a home cluster with two peers. The namespace shop may not use edge, but still has objects
// there.
func withViolation(t *testing.T) *pair {
	p := newPair(t)
	const rule = "namespace shop may not use peer edge"
	p.putProvider(t, "cloud", v1alpha1.PeeringStatus{OpenServices: v1alpha1.OpenServicesAllowed},
		residency.NamespaceInventory{Namespace: "blog", RemoteNamespace: "blog-home",
			Objects: map[residency.Kind]int{residency.Service: 1}},
		residency.NamespaceInventory{Namespace: "shop", RemoteNamespace: "shop-home",
			Objects: map[residency.Kind]int{residency.Pod: 4, residency.Secret: 2}})

	p.putProvider(t, "edge", v1alpha1.PeeringStatus{OpenServices: v1alpha1.OpenServicesAll,
		Violations: []v1alpha1.Violation{{Namespace: "shop", Pods: 3, Message: rule}}},
		residency.NamespaceInventory{Namespace: "shop",
			Objects: map[residency.Kind]int{residency.Pod: 3, residency.Secret: 1, residency.PersistentVolumeClaim: 1},
			Violations: []residency.Violation{
				{Kind: residency.Pod, Count: 3, Names: []string{"web-0", "web-1"}, Message: rule},
				{Kind: residency.Secret, Count: 1, Names: []string{"db\x1b[2J\nforged"}, Message: rule},
				{Kind: residency.PersistentVolumeClaim, Count: 1, Names: []string{"data"}, Message: rule}}})
	return p
}

func TestAudit_Table(t *testing.T) {
	code, out, errs := withViolation(t).run(t, "audit")
	want := `PEER    NAMESPACE   PODS   SECRETS   CONFIGMAPS   PVCS   SERVICES   VIOLATIONS
cloud   blog        0      0         0            0      1          0
cloud   shop        4      2         0            0      0          0
edge    shop        3      1         0            1      0          5

edge: violation in namespace shop: namespace shop may not use peer edge.
  pod (3): web-0, web-1 and 1 more
  secret (1): db\x1b[2J forged
  persistentvolumeclaim (1): data
  → Running pods keep what they use. Restart or delete them; their replacements do not go to this peer. To list them: kubectl -n shop get pods --field-selector spec.nodeName=spillway-edge.
  → Spillway never deletes a PVC. Copy its data elsewhere, and delete it in this cluster once no pod mounts it. To list the PVCs: kubectl -n shop get pvc.
`
	if diff := cmp.Diff(want, out); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if code != exitFailed || !strings.Contains(errs, "data residency rules are violated in edge") {
		t.Errorf("exit %d: %s", code, errs)
	}
}

func TestAudit_FiltersAndFormats(t *testing.T) {
	p := withViolation(t)
	for args, want := range map[string]string{
		"":              "false cloud/blog cloud/shop edge/shop",
		"cloud":         "true cloud/blog cloud/shop",
		"-n shop":       "false cloud/shop edge/shop",
		"-n blog":       "true cloud/blog",
		"edge -n other": "true",
	} {
		t.Run(args, func(t *testing.T) {
			code, out, _ := p.run(t, strings.Fields("audit -o json "+args)...)
			var result struct {
				OK    bool
				Peers []struct {
					Name       string
					Namespaces []struct{ Namespace string }
				}
			}

			if err := json.Unmarshal([]byte(out), &result); err != nil {
				t.Fatalf("audit %s: %v\n%s", args, err, out)
			}

			got := fmt.Sprint(result.OK)
			for _, peer := range result.Peers {
				for _, ns := range peer.Namespaces {
					got += " " + peer.Name + "/" + ns.Namespace
				}
			}

			if got != want || result.OK != (code == exitOK) {
				t.Errorf("audit %s: exit %d and %q, want %q", args, code, got, want)
			}
		})
	}

	for format, want := range map[string]string{"yaml": "remoteNamespace: shop-home", "wide": "0            shop-home"} {
		t.Run(format, func(t *testing.T) {
			if out := p.mustRun(t, "audit", "cloud", "-o", format); !strings.Contains(out, want) {
				t.Errorf("-o %s lacks %q:\n%s", format, want, out)
			}
		})
	}
}

func TestAudit_ReadsNoSecret(t *testing.T) {
	p := withViolation(t)
	p.run(t, "audit")
	const inventories = "/api/v1/namespaces/spillway-system/configmaps/" + v1alpha1.InventoryPrefix
	want := []string{"/api/v1/configmaps (metadata)", "/api/v1/namespaces (metadata)", inventories + "cloud", inventories + "edge", "/api/v1/secrets (metadata)",
		controllerLeases, "/apis/spillway.dev/v1alpha1", "/apis/spillway.dev/v1alpha1/peerings"}
	if diff := cmp.Diff(want, slices.Compact(slices.Sorted(slices.Values(p.Home.Reads())))); diff != "" {
		t.Errorf("reads, -want +got:\n%s", diff)
	}
}

func TestAudit_ReportsMistakes(t *testing.T) {
	p := newPair(t)
	p.putProvider(t, "cloud", v1alpha1.PeeringStatus{OpenServices: v1alpha1.OpenServicesAllowed})
	p.Home.PutYAML(t, "/api/v1/namespaces/closed", `metadata: {name: closed, labels: {spillway.dev/offload: "false"}}`)
	p.Home.PutYAML(t, "/api/v1/namespaces/eu", `metadata: {name: eu, annotations: {spillway.dev/peer-selector: region=eu}}`)
	p.Home.PutYAML(t, "/api/v1/namespaces/eu/secrets/db", `metadata: {name: db, namespace: eu, annotations: {spillway.dev/offload: disabled}}`)

	mistakes := []string{`closed: its label spillway.dev/offload has the unknown value "false"`, "eu/db: its annotation spillway.dev/offload has no effect",
		"-n eu annotate secret db spillway.dev/offload-"}
	code, out, _ := p.run(t, "audit")
	if code != exitFailed {
		t.Errorf("exit %d", code)
	}

	expectOutput(t, out, append(mistakes, "closed      invalid: nothing new leaves", "eu          peers with region=eu")...)
	_, out, _ = p.run(t, "status")
	expectOutput(t, out, mistakes...)
}

func TestAudit_WithoutAProvider(t *testing.T) {
	p := newPair(t)
	if out := p.mustRun(t, "audit"); !strings.Contains(out, "not peered with any other") {
		t.Errorf("without Peerings:\n%s", out)
	}
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/lab",
		clustertest.Stored("", "lab", nil, map[string]any{"spec": map[string]any{"share": map[string]any{}}}))
	if out := p.mustRun(t, "audit"); !strings.Contains(out, "does not borrow from any peer") {
		t.Errorf("with a Peering that only shares:\n%s", out)
	}
}

func TestAudit_Errors(t *testing.T) {
	for name, test := range map[string]struct {
		args, denied string
		code         int
		want         string
	}{
		"unknown peer":          {"nowhere", "", exitFailed, "There are: cloud, edge."},
		"invalid namespace":     {"-n Shop", "", exitUsage, `--namespace "Shop" is not a valid name`},
		"unknown format":        {"-o csv", "", exitUsage, "Use json, yaml, wide."},
		"inventory forbidden":   {"", "get configmaps", exitFailed, "you may not read ConfigMap spillway-system/spillway-inventory-cloud"},
		"the Lease is optional": {"cloud", "get leases", exitOK, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := withViolation(t)
			p.Home.Deny(test.denied)
			if code, _, errs := p.run(t, strings.Fields("audit "+test.args)...); code != test.code || !strings.Contains(errs, test.want) {
				t.Errorf("%s: exit %d, want %d and %q: %s", name, code, test.code, test.want, errs)
			}
		})
	}
}

func TestAudit_WithoutAController(t *testing.T) {
	p := withViolation(t)
	p.Home.Drop(controllerLeases + "/" + v1alpha1.ControllerLease)
	if code, out, errs := p.run(t, "audit", "cloud"); code != exitFailed ||
		!strings.Contains(out, "may be stale, because no controller is running") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}

func TestStatus_ReportsViolations(t *testing.T) {
	p := withViolation(t)
	want := "\nedge: namespace shop violates a data residency rule with 3 running pods: namespace shop may not use peer edge.\n" +
		"  → For the objects and how to remove them: spillway audit edge -n shop.\n"
	if out := p.mustRun(t, "status"); !strings.Contains(out, want) {
		t.Errorf("output lacks %q:\n%s", want, out)
	}

	var result struct {
		Peerings []struct{ Violations []v1alpha1.Violation }
	}
	out := p.mustRun(t, "status", "edge", "-o", "json")
	if err := json.Unmarshal([]byte(out), &result); err != nil || len(result.Peerings[0].Violations) != 1 ||
		result.Peerings[0].Violations[0].Pods != 3 {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestStatus_WarnsOfOpenServicesWithSeveralProviders(t *testing.T) {
	p := withViolation(t)
	const optIn = `kubectl patch peering edge --type merge -p '{"spec":{"borrow":{"openServices":"Allowed"}}}'`
	check := func(when string, want int, args ...string) {
		t.Helper()
		if out := p.mustRun(t, append([]string{"status"}, args...)...); strings.Count(out, optIn) != want ||
			strings.Count(out, "openServices") != want {
			t.Errorf("%s: want %d notes:\n%s", when, want, out)
		}
	}

	check("two providers", 1)
	check("one of two providers", 1, "edge")
	p.Home.Drop("/apis/spillway.dev/v1alpha1/peerings/cloud")
	check("one provider", 0)
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud", clustertest.Stored("", "cloud", nil, map[string]any{
		"spec": map[string]any{"borrow": map[string]any{"openServices": "All"}}, "status": map[string]any{"openServices": "All"}}))
	check("the administrator chose All", 0, "cloud")
}
