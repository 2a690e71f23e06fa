package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withPods peers home with cloud and puts pods of ReplicaSet web-7 on the virtual node.
func withPods(t *testing.T, pods int) *pair {
	p := withShop(t)
	for i := range pods {
		p.addPod(fmt.Sprintf("web-7-%02d", i), "web-7")
	}
	return p
}

// putPolicy stores the OffloadPolicy web, which selects all pods of namespace shop.
func (p *pair) putPolicy(spec map[string]any, status map[string]any) {
	p.Home.Put("/apis/spillway.dev/v1alpha1/namespaces/shop/offloadpolicies/web", map[string]any{
		"metadata": map[string]any{"name": "web", "namespace": "shop"}, "spec": spec, "status": status})
}

func (p *pair) countPods() (pods int) {
	for _, path := range p.Home.Paths() {
		if strings.Contains(path, "/pods/") {
			pods++
		}
	}
	return pods
}

func TestDrain_EvictsUnderBudgets(t *testing.T) {
	p := withPods(t, 12)
	p.Home.Put("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/web-pdb",
		map[string]any{"metadata": map[string]any{"name": "web-pdb", "namespace": "shop"},
			"spec": map[string]any{"selector": map[string]any{}}})
	attempts := 0
	p.Home.BlockEviction = func(string, int) bool {
		attempts++
		return attempts == 3
	} // reject the third eviction

	out := p.mustRun(t, "drain", "cloud", "--max-concurrent", "2")
	for _, want := range []string{"12 pods will be evicted", "✓ node spillway-cloud is cordoned", "✓ the pods are gone",
		"12 pods evicted", "spillway uncordon cloud"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	writes := p.Home.Written()
	if n := p.countPods(); n != 0 || !slices.Contains(writes, "PATCH /api/v1/nodes/spillway-cloud") ||
		slices.IndexFunc(writes, isEviction) < slices.Index(writes, "PATCH /api/v1/nodes/spillway-cloud") {
		t.Errorf("%d pods are left; written: %v", n, writes)
	}
	if out := p.mustRun(t, "uncordon", "cloud"); !strings.Contains(out, "✓ node spillway-cloud is uncordoned") {
		t.Error(out)
	}
	if out := p.mustRun(t, "uncordon", "cloud"); !strings.Contains(out, console.Unchanged) {
		t.Error(out)
	}
}

func TestDrain_TerminatingNamespace(t *testing.T) {
	p := withPods(t, 3)
	p.Home.Put("/api/v1/namespaces/shop", map[string]any{"metadata": map[string]any{
		"name": "shop", "deletionTimestamp": "2026-01-02T15:04:05Z", "finalizers": []any{"kubernetes"},
	}})
	out := p.mustRun(t, "drain", "cloud")
	if writes := p.Home.Written(); p.countPods() != 0 || slices.ContainsFunc(writes, isEviction) {
		t.Errorf("%d pods are left; written: %v\n%s", p.countPods(), writes, out)
	}
}

func isEviction(write string) bool { return strings.HasPrefix(write, "EVICT") }

func TestDrain_ReportsBlockingBudget(t *testing.T) {
	p := withPods(t, 3)
	p.Home.Put("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/web-pdb",
		map[string]any{"metadata": map[string]any{"name": "web-pdb", "namespace": "shop"},
			"spec": map[string]any{"selector": map[string]any{}}})
	p.Home.BlockEviction = func(_ string, evictions int) bool { return evictions == 1 }

	code, out, errs := p.run(t, "drain", "cloud", "--timeout", "1s", "-o", "json")
	if code != exitFailed || !strings.Contains(errs, "is not empty after 1s: 1 of 3 gone; 2 wait for budget web-pdb.") ||
		!strings.Contains(errs, "The peer stays cordoned") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}

	var result drain.Result
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	if d := result.Drain; d == nil || d.Pods != 3 || d.Gone != 1 || len(d.Waiting) != 2 {
		t.Errorf("result: %s", out)
	}
}

func TestDrain_Preconditions(t *testing.T) {
	always := map[string]any{"when": "Always"}
	for name, row := range map[string]struct {
		prepare func(*pair)
		args    []string
		code    int
		want    []string
		pods    int // remaining afterwards
	}{
		"a pod without a controller": {prepare: func(p *pair) { p.addPod("bare", "") }, args: []string{"drain", "cloud"}, code: 1,
			want: []string{"1 pod on cloud would be lost", "shop/bare", "--force"}, pods: 2},
		"a pod without a controller, forced": {prepare: func(p *pair) { p.addPod("bare", "") }, args: []string{"drain", "cloud", "--force"},
			want: []string{"1 pod without a controller will be lost: shop/bare"}},
		"no other placement": {prepare: func(p *pair) { p.putPolicy(always, nil) }, args: []string{"drain", "cloud"}, code: 1,
			want: []string{"can run in cloud only", "OffloadPolicy web", "--force"}, pods: 1},
		"no other placement, forced": {prepare: func(p *pair) { p.putPolicy(always, nil) }, args: []string{"drain", "cloud", "--force"},
			want: []string{"The replacement of shop/web-7-00 would stay Pending"}},
		"a bursting policy": {prepare: func(p *pair) { p.putPolicy(map[string]any{"when": "Burst"}, nil) },
			args: []string{"drain", "cloud"},
			want: []string{"1 pod evicted"}},
		"dry run": {args: []string{"drain", "cloud", "--dry-run"},
			want: []string{"1 pod will be evicted", "nothing was changed"}, pods: 1},
		"no such peer": {args: []string{"drain", "clout"}, code: 1,
			want: []string{`no peer "clout"`, "There are: cloud."}, pods: 1},
		"a peer that lends nothing": {args: []string{"drain", "home", "--context", "cloud"}, code: 1,
			want: []string{"only shares"}, pods: 1},
		"cordon of an unknown peer": {args: []string{"cordon", "clout"}, code: 1, want: []string{`no peer "clout"`}, pods: 1},
		"two peers":                 {args: []string{"cordon", "a", "b"}, code: 2, want: []string{"one peer, but got 2"}, pods: 1},
		"bad name":                  {args: []string{"uncordon", "A_B"}, code: 2, want: []string{`PEER "A_B"`}, pods: 1},
		"zero concurrency": {args: []string{"drain", "cloud", "--max-concurrent", "0"}, code: 2,
			want: []string{"--max-concurrent 0 must be positive"}, pods: 1},
		"invalid timeout": {args: []string{"drain", "cloud", "--timeout", "0s"}, code: 2,
			want: []string{"--timeout 0s must be positive"}, pods: 1},
	} {
		t.Run(name, func(t *testing.T) {
			p := withPods(t, 1)
			if row.prepare != nil {
				row.prepare(p)
			}

			code, out, errs := p.run(t, row.args...)
			if code != row.code || p.countPods() != row.pods {
				t.Errorf("exit %d, want %d; %d pods left, want %d\n%s%s", code, row.code, p.countPods(), row.pods, out, errs)
			}

			for _, want := range row.want {
				if !strings.Contains(out+errs, want) {
					t.Errorf("output lacks %q:\n%s%s", want, out, errs)
				}
			}

			if row.pods > 0 {
				expectNoWrites(t, p)
			}
		})
	}
}

func TestRepatriate_FollowsPodsHome(t *testing.T) {
	p := withPods(t, 3)
	p.putPolicy(map[string]any{"when": "Burst"}, nil)
	c := p.Open(t, "home")
	go func() { // fakes spillwayd
		ctx := t.Context()
		_ = cluster.WatchUntil(ctx, policySource(c), cluster.ByName("web"), func(found map[string]*v1alpha1.OffloadPolicy) bool {
			if found["shop/web"].Annotations[v1alpha1.AnnotationRepatriate] == "" {
				return false
			}
			for i := range 3 {
				p.Home.Drop(fmt.Sprintf("/api/v1/namespaces/shop/pods/web-7-%02d", i))
			}
			return true
		})
	}()

	out := p.mustRun(t, "repatriate", "-n", "shop")
	for _, want := range []string{"✓ OffloadPolicy shop/web is annotated", "✓ the pods are home", "3 pods came home"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	if writes := p.writesTo("offloadpolicies"); len(writes) != 1 {
		t.Errorf("written: %v", writes)
	}
}

func TestRepatriate_BadInput(t *testing.T) {
	held := map[string]any{"conditions": []any{map[string]any{"type": v1alpha1.ConditionComingHome, "status": "False",
		"reason":  v1alpha1.ReasonHeld,
		"message": "no node has capacity for 500m CPU"}}}
	for name, row := range map[string]struct {
		spec map[string]any
		args []string
		code int
		want []string
	}{
		"some stay": {map[string]any{"when": "Burst"}, []string{"-n", "shop", "--timeout", "1s"}, 1,
			[]string{"0 of 2 pods came home", "remaining: 2 pods of shop/web: no node has capacity for 500m CPU",
				"They move home once there is capacity"}},
		"no wait": {map[string]any{"when": "Burst"}, []string{"-n", "shop", "--no-wait"}, 0,
			[]string{"The pods move home as capacity allows"}},
		"does not burst": {map[string]any{"when": "Always"}, []string{"web", "-n", "shop"},
			1, []string{`the OffloadPolicy "web" does not burst (when: Always)`}},
		"no policy bursts": {map[string]any{"when": "Always"}, []string{"-n", "shop"}, 1,
			[]string{`no OffloadPolicy of namespace "shop" bursts`, "--all-namespaces"}},
		"no such policy": {map[string]any{"when": "Burst"}, []string{"wep", "-n", "shop"}, 1,
			[]string{`no OffloadPolicy "wep"`, "There are: web."}},
		"both namespaces": {map[string]any{"when": "Burst"}, []string{"-n", "shop", "-A"}, 2, []string{"all policies of all namespaces"}},
		"bad name":        {map[string]any{"when": "Burst"}, []string{"Web"}, 2, []string{`"Web" is not a valid OffloadPolicy name`}},
		"invalid timeout": {map[string]any{"when": "Burst"}, []string{"--timeout", "-1s"}, 2, []string{"--timeout -1s must be positive"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := withPods(t, 2)
			p.putPolicy(row.spec, held)
			code, out, errs := p.run(t, append([]string{"repatriate"}, row.args...)...)
			if code != row.code {
				t.Errorf("exit %d, want %d\n%s%s", code, row.code, out, errs)
			}

			for _, want := range row.want {
				if !strings.Contains(out+errs, want) {
					t.Errorf("output lacks %q:\n%s%s", want, out, errs)
				}
			}
		})
	}
}

func policySource(c *cluster.Cluster) cluster.Source[*v1alpha1.OffloadPolicy] {
	return cluster.NewSource[*v1alpha1.OffloadPolicy](c.Policies(metav1.NamespaceAll))
}

// Without --force, unpeer fails and lists the pods whose replacements could not be scheduled. A dry run only lists
// them.
func TestUnpeer_ReportsUnschedulablePods(t *testing.T) {
	p := withPods(t, 2)
	p.RunControllers(t)
	p.putPolicy(map[string]any{"when": "Always"}, nil)
	const reason = "the OffloadPolicy web allows its pods neither at home nor in another schedulable peer"
	if out := p.mustRun(t, "unpeer", "cloud", "--dry-run"); !strings.Contains(out,
		"The replacement of shop/web-7-00 would stay Pending: "+reason) {
		t.Errorf("dry run:\n%s", out)
	}

	code, _, errs := p.run(t, "unpeer", "cloud")
	if code != exitFailed || !strings.Contains(errs,
		"2 pods can run in cloud only, and would stay Pending elsewhere: shop/web-7-00 ("+reason+")") ||
		!strings.Contains(errs, "when: Allowed") || p.countPods() != 2 {
		t.Errorf("exit %d, %d pods left:\n%s", code, p.countPods(), errs)
	}

	p.mustRun(t, "unpeer", "cloud", "--force")
	if p.countPods() != 0 {
		t.Error("with --force pods are left")
	}
}
