package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// newExchangePair returns clusters that exchange the Services of shop. Both export web, only cloud exports db, and only
// home exports cart.
func newExchangePair(t *testing.T) *pair {
	p := newPair(t)
	p.RunControllers(t)
	p.AddGateways()
	p.mustRun(t, "peer", "--remote-context", "cloud", "--services", "shop")

	for _, s := range []*clustertest.Server{p.Home, p.Cloud} {
		putImport(s, "web", nil, "id-home", "id-cloud")
		putImport(s, "db", nil, "id-cloud")
		putImport(s, "cart", nil, "id-home")
	}

	putExport(p.Home, "web", condition("Ready", "True", "Exported", "exported to cloud"), condition("Conflict", "False", "NoConflicts", ""))
	putExport(p.Home, "cart", condition("Ready", "True", "Exported", "exported to cloud"))
	p.Home.Written()
	p.Cloud.Written()
	return p
}

func condition(conditionType, status, reason, message string) any {
	return map[string]any{"type": conditionType, "status": status, "reason": reason, "message": message}
}

func putImport(s *clustertest.Server, name string, conditions []any, exporters ...string) {
	var clusters []any
	for _, id := range exporters {
		clusters = append(clusters, map[string]any{"cluster": id})
	}
	s.Put(mcsPath+"serviceimports/"+name, clustertest.Stored("shop", name, map[string]any{v1alpha1.LabelExchange: v1alpha1.ExchangeImport},
		map[string]any{"status": map[string]any{"clusters": clusters, "conditions": conditions}}))
}

func putExport(s *clustertest.Server, name string, conditions ...any) {
	s.Put("/api/v1/namespaces/shop/services/"+name, clustertest.Stored("shop", name, nil, nil))
	s.Put(mcsPath+"serviceexports/"+name,
		clustertest.Stored("shop", name, nil, map[string]any{"status": map[string]any{"conditions": conditions}}))
}

func expectOutput(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}
}

// expectJSON runs a command with -o json, and compares the fields that T has.
func expectJSON[T any](t *testing.T, p *pair, want T, args ...string) {
	t.Helper()
	var got T
	if err := json.Unmarshal([]byte(p.mustRun(t, append(args, "-o", "json")...)), &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%q (-want +got):\n%s", args, diff)
	}
}

func TestExport_UnknownPeerChangesNothing(t *testing.T) {
	p := newExchangePair(t)
	p.Home.Put("/api/v1/namespaces/shop/services/new", clustertest.Stored("shop", "new", nil, nil))
	for _, args := range [][]string{{"web", "--to", "clod"}, {"web", "--to", "cloud,clod"}, {"new", "--to", "clod", "--timeout", "0"}} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			code, _, errs := p.run(t, append([]string{"export", "-n", "shop"}, args...)...)
			if code != exitFailed {
				t.Errorf("export %q: exit %d", args, code)
			}
			expectOutput(t, errs, `--to "clod" names no peer`, "Its peers are: cloud.")
		})
	}

	expectNoWrites(t, p)
	expectOutput(t, p.mustRun(t, "export", "web", "-n", "shop", "--to", "cloud"), "exported to cloud")
}

func TestExport_Warnings(t *testing.T) {
	p := newExchangePair(t)
	putExport(p.Home, "web", condition("Ready", "True", "Exported", "exported to cloud"),
		condition("example.org/Future", "False", "Why", "a port is left out"))
	p.Home.Deny("get peerings")
	type result struct{ Warnings []string }
	expectJSON(t, p, result{[]string{"the names in --to were not checked, because you may not list Peerings", "a port is left out"}},
		"export", "web", "-n", "shop", "--to", "cloud")
}

func TestUnpeer_NamesImports(t *testing.T) {
	type impact struct {
		Context         string
		Broken, Reduced []string
	}
	type result struct{ Imports []impact }
	want := result{[]impact{{"home", []string{"shop/db"}, []string{"shop/web"}}, {"cloud", []string{"shop/cart"}, []string{"shop/web"}}}}
	p := newExchangePair(t)
	putEndpoint := func(s *clustertest.Server, source string, ready bool) {
		s.Put("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices/web", clustertest.Stored("shop", "web",
			map[string]any{"multicluster.kubernetes.io/service-name": "web", "multicluster.kubernetes.io/source-cluster": source},
			map[string]any{"endpoints": []any{map[string]any{"addresses": []any{"10.0.0.1"}, "conditions": map[string]any{"ready": ready}}}}))
	}
	putEndpoint(p.Cloud, "id-cloud", true)
	putEndpoint(p.Home, "id-home", false)
	expectOutput(t, p.mustRun(t, "unpeer", "--dry-run"), "In home, 2 imported Services will stop working: shop/db, shop/web")
	putEndpoint(p.Home, "id-home", true)
	expectOutput(t, p.mustRun(t, "unpeer", "--remote-context", "cloud", "--dry-run"),
		"In home, 1 imported Service will stop working: shop/db",
		"In cloud, 1 imported Service will stop working: shop/cart", "will lose the peer's endpoints and keep the others: shop/web")
	expectJSON(t, p, want, "unpeer", "--remote-context", "cloud", "--dry-run")
	expectOutput(t, p.mustRun(t, "unpeer", "--context", "cloud", "--dry-run"), "will stop working: shop/cart", "cannot be listed from here")
	p.Cloud.Deny("get serviceimports")
	expectOutput(t, p.mustRun(t, "unpeer", "--dry-run"), "will stop working: shop/db", "you may not list ServiceImports")
	p.Cloud.Deny()
	expectNoWrites(t, p)

	p.mustRun(t, "peer", "--context", "cloud", "--remote-context", "home")
	expectJSON(t, p, result{}, "unpeer", "--borrow-only", "--dry-run") // the exchange continues
	expectJSON(t, p, want, "unpeer", "--remote-context", "cloud")
}

func TestStatus_ShowsExchange(t *testing.T) {
	type exchange struct {
		Namespaces, Imports, Exports []string
		Exchanged                    bool
	}
	type peering struct{ Services exchange }
	type problem struct{ Kind, Name, Condition string }
	type result struct {
		Peerings        []peering
		ServiceProblems []problem
	}
	p := newExchangePair(t)
	putExport(p.Home, "cart", condition("Conflict", "True", "PortConflict", "port 81 is dropped"))
	putImport(p.Home, "db", []any{condition("example.org/Future", "False", "Why", "a fault of a new kind")}, "id-cloud")
	expectOutput(t, p.mustRun(t, "status"),
		"cloud: exchanges Services of namespace shop; 2 imports (shop/db, shop/web), 2 exports (shop/cart, shop/web)",
		"ServiceExport shop/cart: Conflict is True (PortConflict): port 81 is dropped.",
		"ServiceImport shop/db: example.org/Future is False",
		"spillway explain service/db -n shop --context home")

	expectOutput(t, p.mustRun(t, "status", "services"), "shop/db: a fault of a new kind.")
	expectJSON(t, p, result{
		[]peering{{exchange{[]string{"shop"}, []string{"shop/db", "shop/web"}, []string{"shop/cart", "shop/web"}, true}}},
		[]problem{{"ServiceExport", "cart", "Conflict"}, {"ServiceImport", "db", "example.org/Future"}},
	}, "status")
	p.Home.Deny("get serviceimports")
	expectOutput(t, p.mustRun(t, "status"), "cloud: exchanges Services of namespace shop\n")
}

func TestPeer_ShowsExchange(t *testing.T) {
	type exchange struct {
		Namespaces []string
		Exchanged  bool
	}
	type result struct{ Services *exchange }
	p := newPair(t)
	p.RunControllers(t)

	args := []string{"peer", "--remote-context", "cloud", "--services", "shop,web"}
	expectOutput(t, p.mustRun(t, args...), "! the exchange of Services has a problem", "ServicesExchanged is False (NotExchanged)")
	expectJSON(t, p, result{&exchange{[]string{"shop", "web"}, false}}, args...)
	p.AddGateways()
	expectOutput(t, p.mustRun(t, args...), "✓ Services are exchanged", "namespaces shop, web", "spillway export SERVICE")
	expectJSON(t, p, result{&exchange{[]string{"shop", "web"}, true}}, args...)
	expectOutput(t, p.mustRun(t, "peer", "--remote-context", "cloud", "--services", "none"), "✓ Services are not exchanged")
}
