package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/explain"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const mcsPath = "/apis/multicluster.x-k8s.io/v1beta1/namespaces/shop/"

// withService returns peered clusters that both export the Service shop/web. Only cloud exports shop/db.
func withService(t *testing.T) *pair {
	p := withPod(t)
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud", clustertest.Stored("", "cloud", nil, map[string]any{
		"spec": map[string]any{"clusterID": "id-cloud", "borrow": map[string]any{}, "api": map[string]any{"server": p.Cloud.URL},
			"tunnel": map[string]any{"mode": "Tunnel"}, "services": map[string]any{"namespaces": []any{"shop"}}}}))
	p.Home.Put("/api/v1/namespaces/shop/services/web",
		clustertest.Stored("shop", "web", nil, map[string]any{"spec": map[string]any{"type": "ClusterIP"}}))
	p.Home.Put(mcsPath+"serviceexports/web",
		clustertest.Stored("shop", "web", nil, map[string]any{"status": map[string]any{"conditions": []any{
			map[string]any{"type": "Ready", "status": "True", "message": "exported to cloud"},
			clustertest.ExportDelivery("cloud", v1alpha1.ReasonExportDelivered, "")}}}))

	importLabels := map[string]any{v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
	for name, clusters := range map[string][]string{"web": {"id-home", "id-cloud"}, "db": {"id-cloud"}} {
		from := []any{}
		for _, cluster := range clusters {
			from = append(from, map[string]any{"cluster": cluster})
			p.Home.Put("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices/"+name+"-"+cluster,
				clustertest.Stored("shop", name+"-"+cluster, map[string]any{
					v1alpha1.LabelExchange: v1alpha1.ExchangeImport, "multicluster.kubernetes.io/service-name": name,
					"multicluster.kubernetes.io/source-cluster": cluster,
				}, map[string]any{"endpoints": []any{map[string]any{"addresses": []any{"10.1.0.7"}}}}))
		}

		p.Home.Put(mcsPath+"serviceimports/"+name, clustertest.Stored("shop", name, importLabels, map[string]any{
			"spec": map[string]any{"type": "ClusterSetIP", "ips": []any{"10.96.0.9"}}, "status": map[string]any{"clusters": from}}))
	}

	p.Home.Written()
	return p
}

// A Service is explained from local objects, even if only peers export it or permissions are missing.
func TestExplain_Service(t *testing.T) {
	p := withService(t)
	var s explain.ServiceReport
	if err := json.Unmarshal([]byte(p.mustRun(t, "explain", "service/web", "-n", "shop", "-o", "json")), &s); err != nil {
		t.Fatal(err)
	}
	if !s.OK || s.Verdict != "Service shop/web is served by 2 clusters: here, cloud." || len(s.Export.Peers) != 1 ||
		!s.Export.Peers[0].Has || s.Import.IPs[0] != "10.96.0.9" {
		t.Errorf("got report %+v", s)
	}

	for name, row := range map[string]struct {
		args []string
		deny []string
		want []string
	}{
		"only in another cluster": {[]string{"svc/db"}, nil,
			[]string{"is served by 1 cluster: cloud.", "this cluster has no Service db"}},
		"kind and name as two arguments": {[]string{"services", "web"}, nil, []string{"web.shop.svc.clusterset.local"}},
		"few permissions": {[]string{"svc/web"}, []string{"get peerings", "get namespaces", "get deployments", "get leases"},
			[]string{"is served by 2 clusters: id-cloud, id-home.", "exported to cloud"}},
	} {
		t.Run(name, func(t *testing.T) {
			p.Home.Deny(row.deny...)
			defer p.Home.Deny()
			out := p.mustRun(t, append([]string{"explain", "-n", "shop"}, row.args...)...)
			for _, want := range row.want {
				if !strings.Contains(out, want) {
					t.Errorf("output lacks %q:\n%s", want, out)
				}
			}
		})
	}
	expectNoWrites(t, p)
}

// If the Service exchange is disabled, explain prints the command that enables it.
func TestExplain_ServiceOff(t *testing.T) {
	const enable = "spillway upgrade --context home --set services.enabled=true"
	p := withService(t)
	p.Home.Put("/apis/apps/v1/namespaces/spillway-system/deployments/spillway-controller", map[string]any{
		"metadata": map[string]any{"name": "spillway-controller", "namespace": "spillway-system"},
		"spec":     map[string]any{"template": map[string]any{"spec": map[string]any{"containers": []any{map[string]any{"args": []any{"controller"}}}}}},
	})

	for name, absent := range map[string]bool{"CRDs installed": false, "CRDs missing": true} {
		t.Run(name, func(t *testing.T) {
			p.Home.NoMCS = absent
			if out := p.mustRun(t, "explain", "svc/web", "-n",
				"shop"); !strings.Contains(out, "is not exported: Spillway does not exchange Services") || !strings.Contains(out, enable) {
				t.Errorf("output is:\n%s", out)
			}
		})
	}

	p.Home.NoMCS = true // hides the ServiceImport db
	if code, _, errs := p.run(t, "explain", "svc/db", "-n", "shop"); code != exitFailed || !strings.Contains(errs, enable) {
		t.Errorf("exit %d: %s", code, errs)
	}
}

// An unknown Service fails like an unknown pod, with a suggested action.
func TestExplain_NoSuchService(t *testing.T) {
	p := withService(t)
	for args, want := range map[string]string{
		"svc/api -n shop": "spillway export api -n shop --context OTHER",
		"svc/web":         "The name exists in another namespace: -n shop.",
		"svc/we -n shop":  "Did you mean service/web?",
	} {
		t.Run(args, func(t *testing.T) {
			code, _, errs := p.run(t, append([]string{"explain"}, strings.Fields(args)...)...)
			if code != exitFailed || !strings.Contains(errs, "there is no Service") || !strings.Contains(errs, want) {
				t.Errorf("%s: exit %d, want %q in:\n%s", args, code, want, errs)
			}
		})
	}
	p.expectJSONFailure(t, "explain", "svc/api", "-n", "shop")
}
