package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/status"
)

// Commands report objects with an invalid duration, and keep working for the other objects.
func TestUnreadable(t *testing.T) {
	p := newPair(t)
	put := func(kind, resource, namespace, name string, spec map[string]any) {
		path := "/apis/spillway.dev/v1alpha1/" + resource + "/" + name
		metadata := map[string]any{"name": name, "uid": name}
		if namespace != "" {
			path = "/apis/spillway.dev/v1alpha1/namespaces/" + namespace + "/" + resource + "/" + name
			metadata["namespace"] = namespace
		}
		p.Home.Put(path, map[string]any{"apiVersion": "spillway.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
	}
	after := func(text string) map[string]any {
		return map[string]any{"when": "Burst", "burst": map[string]any{"after": text}}
	}
	put("OffloadPolicy", "offloadpolicies", "blog", "typo", after("1d"))
	put("OffloadPolicy", "offloadpolicies", "shop", "good", after("3s"))
	put("Migration", "migrations", "shop", "move",
		map[string]any{"to": map[string]any{"peer": "cloud"}, "gate": map[string]any{"soak": "30"}})
	p.Home.Put("/api/v1/namespaces/blog", map[string]any{"metadata": map[string]any{"name": "blog"}})
	p.Home.Put("/api/v1/namespaces/blog/pods/web", map[string]any{"metadata": map[string]any{"name": "web", "namespace": "blog"}})

	const day = `spec.burst.after: "1d" is not a duration such as 30s, 10m or 1h30m`
	const soak = `spec.gate.soak: "30" is not a duration such as 30s, 10m or 1h30m`
	out := p.mustRun(t, "status", "-o", "json")
	var got status.Overview
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := []status.UnreadableRow{{Kind: "Migration", Namespace: "shop", Name: "move", Why: soak},
		{Kind: "OffloadPolicy", Namespace: "blog", Name: "typo", Why: day}}
	if diff := cmp.Diff(want, got.Unreadable); diff != "" || len(got.Bursts) != 1 || got.Bursts[0].Name != "good" {
		t.Errorf("status -o json: %s, bursts %+v", diff, got.Bursts)
	}
	for _, row := range []struct {
		args []string
		want string
	}{
		{[]string{"status"}, "OffloadPolicy blog/typo cannot be read, so it applies to no new pods, and running pods stay where they are: " + day +
			"\n  → Correct it: kubectl --context home edit offloadpolicy typo -n blog\n"},
		{[]string{"migrate", "status", "move", "-n", "shop"}, "It is paused until it can be read: " + soak},
		{[]string{"migrate", "list", "-A"}, "move"},
		{[]string{"explain", "pod/web", "-n", "blog"}, "OffloadPolicy typo, which may apply to this pod: see spillway status"},
	} {
		t.Run(strings.Join(row.args, " "), func(t *testing.T) {
			if _, out, errs := p.run(t, row.args...); !strings.Contains(out, row.want) {
				t.Errorf("spillway %s: want %q in\n%s", strings.Join(row.args, " "), row.want, out+errs)
			}
		})
	}
}
