package main

import (
	"encoding/json"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/internal/offload"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOffload_ListsWhatStays(t *testing.T) {
	p := withShop(t)
	for path, spec := range map[string]string{
		"deployments/api":  "",
		"deployments/gpu":  "nodeSelector: {gpu: a100}",
		"deployments/gang": "schedulerName: volcano",
		"daemonsets/agent": "",
	} {
		_, name, _ := strings.Cut(path, "/")
		p.Home.PutYAML(t, "/apis/apps/v1/namespaces/shop/"+path, "{metadata: {name: "+name+", namespace: shop}, spec: {template: {spec: {"+spec+"}}}}")
	}

	p.Home.Written()
	var result offload.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, "offload", "shop", "--dry-run", "-o", "json")), &result); err != nil {
		t.Fatal(err)
	}

	got := map[string]string{}
	for _, w := range result.Workloads {
		got[w.Name] = "stays: " + w.StaysBecause + "."
	}

	for name, want := range map[string]string{
		"deployment/api": "stays: .", "deployment/gpu": "node selector", "deployment/gang": "volcano", "daemonset/agent": "DaemonSet",
	} {
		if !strings.Contains(got[name], want) {
			t.Errorf("%s: got %q, want %q", name, got[name], want)
		}
	}

	var manifest v1alpha1.OffloadPolicy
	out := p.mustRun(t, "offload", "shop", "--when", "burst", "--dry-run", "-o", "yaml")
	if err := yaml.UnmarshalStrict([]byte(out), &manifest); err != nil || manifest.Kind != "OffloadPolicy" || manifest.Namespace != "shop" ||
		manifest.Spec.When != v1alpha1.OffloadBurst || manifest.Spec.Burst.Wait != v1alpha1.BurstWaitIfCapacityExpected {
		t.Errorf("%v:\n%s", err, out)
	}
	if writes := p.writesTo("offloadpolicies"); len(writes) > 0 {
		t.Errorf("dry runs wrote %v", writes)
	}
}

func TestOffload_UpdatesOnlyWhatItIsTold(t *testing.T) {
	p := withShop(t)
	ready := map[string]any{"observedGeneration": 100, "conditions": []any{map[string]any{"type": "Ready", "status": "True"}}}
	p.putPolicy(map[string]any{"when": "Burst", "burst": map[string]any{"after": "1m"}, "misfits": "Evict",
		"peers": []any{map[string]any{"name": "cloud", "maxPods": 5}}}, ready)
	if out := p.mustRun(t, "offload", "shop", "--when", "Burst", "--to", "cloud"); !strings.Contains(out, "unchanged") {
		t.Errorf("the policy is changed:\n%s", out)
	}

	p.mustRun(t, "offload", "shop", "--when", "Always")
	policy, err := p.Open(t, "home").Policies("shop").Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if s := policy.Spec; s.When != v1alpha1.OffloadAlways || s.Burst != nil || s.Misfits != v1alpha1.MisfitsEvict || len(s.Peers) != 1 || s.Peers[0].MaxPods != nil {
		t.Errorf("got %+v", s)
	}
}

func TestOffload_BadInput(t *testing.T) {
	p := withShop(t)
	for args, want := range map[string]string{
		"":                  "there is no namespace to offload",
		"Shop!":             "not a valid namespace name",
		"shpo":              "create namespace shpo",
		"shop --when Often": "Use Burst, Always, Allowed or Never",
		"shop --to clod":    "It borrows from: cloud",
		"shop -l a=(":       "--selector",
	} {
		t.Run(args, func(t *testing.T) {
			if code, _, errs := p.run(t, strings.Fields("offload "+args)...); code == exitOK || !strings.Contains(errs, want) {
				t.Errorf("offload %s: exit code %d, want %q in: %s", args, code, want, errs)
			}
		})
	}
}

func TestOffload_NamesPendingPodsThatAreNotReplaced(t *testing.T) {
	p := withShop(t)
	for name, owner := range map[string]string{
		"bare":    "",
		"of-job":  "{apiVersion: batch/v1, kind: Job, name: report, controller: true}",
		"replica": "{apiVersion: apps/v1, kind: ReplicaSet, name: api, controller: true}",
	} {
		p.Home.PutYAML(t, "/api/v1/namespaces/shop/pods/"+name, "{metadata: {name: "+name+", namespace: shop, ownerReferences: ["+owner+"]}, "+
			"status: {phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable}]}}")
	}

	out := p.mustRun(t, "offload", "shop", "--when", "Always", "--dry-run")
	if !strings.Contains(out, "pod/bare: it has no controller") || strings.Contains(out, "pod/of-job") || strings.Contains(out, "pod/replica") {
		t.Errorf("got:\n%s", out)
	}
}
