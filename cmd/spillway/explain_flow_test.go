package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/explain"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withPod returns peered clusters in which home's pod shop/web-0 is bound to the virtual node and its twin runs in
// cloud.
func withPod(t *testing.T) *pair {
	p := newPair(t)
	condition := func(kind string) any { return map[string]any{"type": kind, "status": "True"} }
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud", clustertest.Stored("", "cloud", nil, map[string]any{
		"spec": map[string]any{"clusterID": "id-cloud", "borrow": map[string]any{}, "api": map[string]any{"server": p.Cloud.URL}},
		"status": map[string]any{"observedGeneration": 1, "nodes": []any{map[string]any{"name": "spillway-cloud"}},
			"conditions": []any{condition("Authenticated"), condition("NodeReady"), condition("Ready")}}}))
	p.Cloud.Put("/apis/spillway.dev/v1alpha1/peerings/home", clustertest.Stored("", "home", nil, map[string]any{
		"spec": map[string]any{"clusterID": "id-home", "share": map[string]any{}},
		"status": map[string]any{"tenant": map[string]any{"namespaces": []any{map[string]any{"name": "shop",
			"remoteName": "shop-1f2e"}}}}}))
	p.Home.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/spillwayd",
		clustertest.Stored("spillway-system", "spillwayd", nil, map[string]any{
			"spec": map[string]any{"holderIdentity": "a", "leaseDurationSeconds": 3600,
				"renewTime": time.Now().UTC().Format("2006-01-02T15:04:05.000000Z07:00")}}))
	spec := func(node string) map[string]any {
		return map[string]any{"nodeName": node,
			"volumes": []any{map[string]any{"name": "tls", "secret": map[string]any{"secretName": "tls"}}},
			"containers": []any{map[string]any{"name": "web",
				"envFrom": []any{map[string]any{"configMapRef": map[string]any{"name": "settings"}}}}},
			"tolerations": []any{map[string]any{"key": v1alpha1.TaintVirtualNode, "operator": "Exists"}}}
	}
	status := map[string]any{"phase": "Running", "conditions": []any{map[string]any{"type": "Ready", "status": "True"}}}
	originLabels := map[string]any{v1alpha1.LabelOrigin: "id-home"}
	p.Home.Put("/api/v1/namespaces/shop",
		clustertest.Stored("", "shop", map[string]any{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}, nil))
	p.Home.Put("/api/v1/nodes/spillway-cloud", clustertest.Stored("", "spillway-cloud", map[string]any{v1alpha1.LabelPeer: "cloud"},
		map[string]any{"status": map[string]any{"conditions": []any{map[string]any{"type": "Ready", "status": "True"}}}}))
	p.Home.Put("/api/v1/namespaces/shop/pods/web-0",
		clustertest.Stored("shop", "web-0", nil, map[string]any{"spec": spec("spillway-cloud"), "status": status}))
	p.Home.Put("/api/v1/namespaces/shop/configmaps/settings", clustertest.Stored("shop", "settings", nil, nil))
	p.Home.Put("/api/v1/namespaces/shop/secrets/tls", clustertest.Stored("shop", "tls", nil, nil))
	p.Home.Put("/api/v1/namespaces/shop/events/e1", clustertest.Stored("shop", "e1", nil,
		map[string]any{"reason": "Scheduled", "message": "bound", "involvedObject": map[string]any{"uid": "uid-web-0"}}))
	p.Home.Put("/api/v1/namespaces/shop/events/e2", clustertest.Stored("shop", "e2", nil,
		map[string]any{"reason": "Other", "message": "another pod", "involvedObject": map[string]any{"uid": "uid-other"}}))

	twin := clustertest.Stored("shop-1f2e", "web-0", originLabels, map[string]any{"spec": spec("worker-2"), "status": status})
	twin["metadata"].(map[string]any)["annotations"] = map[string]any{v1alpha1.AnnotationOriginUID: "uid-web-0"}
	p.Cloud.Put("/api/v1/namespaces/shop-1f2e/pods/web-0", twin)
	p.Cloud.Put("/api/v1/namespaces/shop-1f2e/configmaps/settings", clustertest.Stored("shop-1f2e", "settings", originLabels, nil))
	p.Cloud.Put("/api/v1/namespaces/shop-1f2e/secrets/tls", clustertest.Stored("shop-1f2e", "tls", nil, nil))
	p.Home.Written()
	p.Cloud.Written()
	return p
}

func TestExplain_ReadsBothClusters(t *testing.T) {
	p := withPod(t)
	var s explain.PodReport
	if err := json.Unmarshal([]byte(p.mustRun(t, "explain", "pod/web-0", "-n", "shop", "--remote-context", "cloud",
		"-o", "json")), &s); err != nil {
		t.Fatal(err)
	}
	if !s.OK || s.Verdict != "Pod shop/web-0 runs in the peer cloud, on node worker-2 there." ||
		s.Where.NodeKind != "virtual" || len(s.Peerings) != 1 {
		t.Errorf("got report %+v", s)
	}
	if want := (&explain.Twin{Context: "cloud", Namespace: "shop-1f2e", Name: "web-0", State: "there", Node: "worker-2", Phase: "Running",
		Ready: true}); !cmp.Equal(want, s.Twin) {
		t.Error(cmp.Diff(want, s.Twin))
	}

	if want := []explain.Dependency{{Kind: explain.KindConfigMap, Name: "settings", Optional: false, Home: explain.PresenceFound,
		Provider: explain.PresenceFound}, {Kind: explain.KindSecret, Name: "tls", Optional: false,
		Home: explain.PresenceFound, Provider: explain.PresenceForeign}}; !cmp.Equal(want, s.Dependencies) {
		t.Error(cmp.Diff(want, s.Dependencies))
	}
	if len(s.Timeline) != 1 || s.Timeline[0].Reason != "Scheduled" {
		t.Errorf("got Events %+v, want only the pod's own", s.Timeline)
	}
	expectNoWrites(t, p)
}

// explain still prints a report if the provider is unreachable or permissions are missing.
func TestExplain_PartialAccess(t *testing.T) {
	p := withPod(t)
	for name, row := range map[string]struct {
		args []string
		deny []string
		want []string
	}{
		"provider not named":   {nil, nil, []string{"runs in the peer cloud.", "--remote-context Cloud_2", "here; follows the pod"}},
		"provider unreachable": {[]string{"--remote-context", "dead"}, nil, []string{"runs in the peer cloud.", "does not answer"}},
		"not the provider":     {[]string{"--remote-context", "home"}, nil, []string{`is not the cluster that Peering "cloud" refers to`}},
		"unknown context":      {[]string{"--remote-context", "nowhere"}, nil, []string{`no context "nowhere"`}},
		"few permissions at home": {nil, []string{"get nodes", "get events", "get namespaces", "get secrets", "get leases"},
			[]string{"(no permission to read it)", "could not be read; follows"}},
		"Peerings forbidden": {nil, []string{"get peerings", "get nodes"}, []string{"unknown whether the peer is reachable"}},
		"plural kind":        {[]string{"-o", "yaml"}, nil, []string{"verdict: Pod shop/web-0 runs in the peer cloud."}},
	} {
		t.Run(name, func(t *testing.T) {
			p.Home.Deny(row.deny...)
			defer p.Home.Deny()
			out := p.mustRun(t, append([]string{"explain", "pods", "web-0", "-n", "shop"}, row.args...)...)
			for _, want := range row.want {
				if !strings.Contains(out, want) {
					t.Errorf("output lacks %q:\n%s", want, out)
				}
			}
		})
	}
	expectNoWrites(t, p)
}

func TestExplain_BadInput(t *testing.T) {
	p := withPod(t)
	for name, row := range map[string]struct {
		args []string
		code int
		want []string
	}{
		"no pod":               {nil, exitUsage, []string{"there is no pod or Service to explain", "pod/NAME"}},
		"another kind":         {[]string{"configmap/web"}, exitUsage, []string{"supports only pods, workloads and Services"}},
		"two pods":             {[]string{"pod/a", "pod/b"}, exitUsage, []string{"takes one pod or Service"}},
		"no name":              {[]string{"pod/"}, exitUsage, []string{`"" cannot be the name of a pod`}},
		"invalid Service name": {[]string{"svc", "A b"}, exitUsage, []string{`"A b" cannot be the name of a Service`}},
		"Service, peer named": {[]string{"svc/web", "--remote-context", "cloud"}, exitUsage,
			[]string{"--remote-context is for pods only", "--context"}},
		"bad namespace": {[]string{"pod/a", "-n", "A b"}, exitUsage, []string{"cannot be the name of a namespace"}},
		"bad format":    {[]string{"pod/a", "-o", "wide"}, exitUsage, []string{"Use json, yaml."}},
		"no such pod": {[]string{"pod/db"}, exitFailed,
			[]string{`there is no pod "db" in namespace "default"`, "get pods --all-namespaces"}},
		"in another namespace": {[]string{"web-0"}, exitFailed,
			[]string{`in namespace "default"`, "The name exists in another namespace: -n shop."}},
		"name of its owner":   {[]string{"pod/web", "-n", "shop"}, exitFailed, []string{"Did you mean pod/web-0?"}},
		"cluster unreachable": {[]string{"pod/web-0", "--context", "dead"}, exitFailed, []string{"does not answer"}},
	} {
		t.Run(name, func(t *testing.T) {
			code, _, errs := p.run(t, append([]string{"explain"}, row.args...)...)
			if code != row.code {
				t.Errorf("exit %d, want %d", code, row.code)
			}
			for _, want := range row.want {
				if !strings.Contains(errs, want) {
					t.Errorf("stderr lacks %q:\n%s", want, errs)
				}
			}
		})
	}
}
