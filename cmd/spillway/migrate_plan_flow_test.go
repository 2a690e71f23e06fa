package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// putApp stores a namespace with Deployments and a Service api. The first Deployment calls the APIs of some namespaces.
func (p *pair) putApp(t *testing.T, namespace string, deployments int, calls ...string) {
	p.Home.Put("/api/v1/namespaces/"+namespace, map[string]any{"metadata": map[string]any{"name": namespace}})
	p.Home.PutYAML(t, "/api/v1/namespaces/"+namespace+"/services/api", "metadata: {name: api, namespace: "+namespace+"}")
	for i := range deployments {
		p.Home.PutYAML(t, fmt.Sprintf("/apis/apps/v1/namespaces/%s/deployments/app-%d", namespace, i), fmt.Sprintf(`
metadata: {name: app-%d, namespace: %s}
spec:
  replicas: 2
  template:
    spec:
      containers: [{name: app, args: ["api.%s"], envFrom: [{secretRef: {name: key}}], resources: {requests: {cpu: 250m}}}]
status: {replicas: 2, updatedReplicas: 2, readyReplicas: 2, observedGeneration: 1}`, i, namespace, strings.Join(calls, " api.")))
	}
}

func TestMigratePlan(t *testing.T) {
	p := withShop(t)
	p.putApp(t, "front", 1, "orders")
	p.putApp(t, "orders", 2, "billing", "store")
	p.putApp(t, "billing", 1, "orders")
	p.putApp(t, "store", 1)
	p.putApp(t, "kube-extra", 1)
	p.Home.PutYAML(t, "/api/v1/namespaces/store", `metadata: {name: store, annotations: {spillway.dev/peer-selector: "<b>|"}}`)
	p.Home.PutYAML(t, "/apis/apps/v1/namespaces/front/daemonsets/logs", "metadata: {name: logs, namespace: front}")
	p.Home.Written()

	var plan struct {
		Namespaces []struct {
			Name      string
			Wave      int
			Workloads []struct{ CanMigrate bool }
		}
		Movable struct{ Pods, MilliCPU int }
	}
	if err := json.Unmarshal([]byte(p.mustRun(t, "migrate", "plan", "--to", "cloud", "-n", "front,orders,billing,store", "-o", "json")), &plan); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, ns := range plan.Namespaces {
		got = append(got, fmt.Sprint(ns.Wave, " ", ns.Name, " ", ns.Workloads))
	}
	if want := []string{"1 store [{false}]", "2 billing [{true}]", "2 orders [{true} {true}]", "3 front [{true}]"}; !slices.Equal(got, want) ||
		plan.Movable.Pods != 8 || plan.Movable.MilliCPU != 2000 {
		t.Errorf("the waves are %q, want %q; movable are %+v", got, want, plan.Movable)
	}
	for format, wants := range map[string][]string{
		"":         {"WAVE", "shop", "and not traffic", "Stops migrate: data residency (1)", "front daemonset/logs", "--leave KIND/NAME"},
		"markdown": {"| 1 | store | 0/1 | 0/1 | 2 | 500m |", "## Stops handover: other controller (1)"},
	} {
		t.Run(format, func(t *testing.T) {
			out := p.mustRun(t, "migrate", "plan", "--to", "cloud", "--output="+format)
			for _, want := range wants {
				if !strings.Contains(out, want) || strings.Contains(out, "kube-extra") {
					t.Errorf("there is no %q, or a system namespace, in:\n%s", want, out)
				}
			}
		})
	}
	if writes := p.writesTo("namespaces"); len(writes) > 0 {
		t.Errorf("the plan has written %v", writes)
	}
}

// Only the check of load balancers reads each namespace: its Services and its Ingresses.
func TestMigratePlan_Requests(t *testing.T) {
	p := withShop(t)
	count := func(namespaces int) int {
		for i := range namespaces {
			p.putApp(t, fmt.Sprint("app-", i), 10)
		}
		p.Home.Reads()
		p.mustRun(t, "migrate", "plan", "--to", "cloud")
		return len(slices.DeleteFunc(p.Home.Reads(), func(read string) bool { return !strings.Contains(read, "/namespaces/app-") }))
	}

	if got := count(20); got > 2*20 {
		t.Errorf("20 namespaces cost %d requests", got)
	}
}
