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

// withService is a peered pair: home and cloud export the Service shop/web to each other, and cloud alone exports shop/db.
func withService(t *testing.T) *pair {
	p := withPod(t)
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud", clustertest.Stored("", "cloud", nil, map[string]any{
		"spec": map[string]any{"clusterID": "id-cloud", "borrow": map[string]any{}, "api": map[string]any{"server": p.Cloud.URL},
			"tunnel": map[string]any{"mode": "Tunnel"}, "services": map[string]any{"namespaces": []any{"shop"}}}}))
	p.Home.Put("/api/v1/namespaces/shop/services/web", clustertest.Stored("shop", "web", nil, map[string]any{"spec": map[string]any{"type": "ClusterIP"}}))
	p.Home.Put(mcsPath+"serviceexports/web", clustertest.Stored("shop", "web", nil, map[string]any{"status": map[string]any{"conditions": []any{
		map[string]any{"type": "Ready", "status": "True", "message": "exported to cloud"},
		clustertest.ExportDelivery("cloud", v1alpha1.ReasonExportDelivered, "")}}}))
	ours := map[string]any{v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
	for name, clusters := range map[string][]string{"web": {"id-home", "id-cloud"}, "db": {"id-cloud"}} {
		from := []any{}
		for _, cluster := range clusters {
			from = append(from, map[string]any{"cluster": cluster})
			p.Home.Put("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices/"+name+"-"+cluster, clustertest.Stored("shop", name+"-"+cluster, map[string]any{
				v1alpha1.LabelExchange: v1alpha1.ExchangeImport, "multicluster.kubernetes.io/service-name": name, "multicluster.kubernetes.io/source-cluster": cluster,
			}, map[string]any{"endpoints": []any{map[string]any{"addresses": []any{"10.1.0.7"}}}}))
		}
		p.Home.Put(mcsPath+"serviceimports/"+name, clustertest.Stored("shop", name, ours, map[string]any{
			"spec": map[string]any{"type": "ClusterSetIP", "ips": []any{"10.96.0.9"}}, "status": map[string]any{"clusters": from}}))
	}
	p.Home.Written()
	return p
}

// TestExplain_Service: a Service is explained from what this cluster knows, also where only others have it, or where much may not be read.
func TestExplain_Service(t *testing.T) {
	p := withService(t)
	var s explain.ServiceStory
	if err := json.Unmarshal([]byte(p.must(t, "explain", "service/web", "-n", "shop", "-o", "json")), &s); err != nil {
		t.Fatal(err)
	}
	if !s.OK || s.Verdict != "Service shop/web answers in 2 clusters: here, cloud." || len(s.Export.Peers) != 1 || !s.Export.Peers[0].Has || s.Import.IPs[0] != "10.96.0.9" {
		t.Errorf("story is %+v", s)
	}
	for name, row := range map[string]struct {
		args []string
		deny []string
		want []string
	}{
		"only in another cluster": {[]string{"svc/db"}, nil, []string{"answers in 1 cluster: cloud.", "this cluster has no Service db"}},
		"as kubectl has it":       {[]string{"services", "web"}, nil, []string{"web.shop.svc.clusterset.local"}},
		"few rights": {[]string{"svc/web"}, []string{"get peerings", "get namespaces", "get deployments", "get leases"},
			[]string{"answers in 2 clusters: id-cloud, id-home.", "exported to cloud"}},
	} {
		t.Run(name, func(t *testing.T) {
			p.Home.Deny(row.deny...)
			defer p.Home.Deny()
			out := p.must(t, append([]string{"explain", "-n", "shop"}, row.args...)...)
			for _, want := range row.want {
				if !strings.Contains(out, want) {
					t.Errorf("output lacks %q:\n%s", want, out)
				}
			}
		})
	}
	checkUnwritten(t, p)
}

// TestExplain_ServiceOff: without the exchange, the command says how to switch it on.
func TestExplain_ServiceOff(t *testing.T) {
	const enable = "spillway upgrade --context home --set services.enabled=true"
	p := withService(t)
	p.Home.Put("/apis/apps/v1/namespaces/spillway-system/deployments/spillway-controller", map[string]any{
		"metadata": map[string]any{"name": "spillway-controller", "namespace": "spillway-system"},
		"spec":     map[string]any{"template": map[string]any{"spec": map[string]any{"containers": []any{map[string]any{"args": []any{"controller"}}}}}},
	})
	for name, absent := range map[string]bool{"the kinds are there": false, "the cluster lacks the kinds": true} {
		t.Run(name, func(t *testing.T) {
			p.Home.NoMCS = absent
			if out := p.must(t, "explain", "svc/web", "-n", "shop"); !strings.Contains(out, "is not exported: Spillway does not exchange Services") || !strings.Contains(out, enable) {
				t.Errorf("output is:\n%s", out)
			}
		})
	}
	p.Home.NoMCS = true // so that no import of that name is known
	if code, _, errs := p.run(t, "explain", "svc/db", "-n", "shop"); code != exitFailed || !strings.Contains(errs, enable) {
		t.Errorf("exit %d: %s", code, errs)
	}
}

// TestExplain_NoSuchService: the command fails as for a pod that does not exist, and says what to do.
func TestExplain_NoSuchService(t *testing.T) {
	p := withService(t)
	for args, want := range map[string]string{
		"svc/api -n shop": "spillway export api -n shop --context OTHER",
		"svc/web":         "There is one of that name elsewhere: -n shop.",
		"svc/we -n shop":  "Did you mean service/web?",
	} {
		code, _, errs := p.run(t, append([]string{"explain"}, strings.Fields(args)...)...)
		if code != exitFailed || !strings.Contains(errs, "there is no Service") || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, and not %q:\n%s", args, code, want, errs)
		}
	}
	p.failsForMachines(t, "explain", "svc/api", "-n", "shop")
}
