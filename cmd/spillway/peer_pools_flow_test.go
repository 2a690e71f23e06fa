package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func putMachine(t *testing.T, s *clustertest.Server, name, labels, taints, devices string) {
	s.PutYAML(t, "/api/v1/nodes/"+name, fmt.Sprintf(`{metadata: {name: %s, labels: {kubernetes.io/os: linux, %s}},
  spec: {taints: [%s]}, status: {allocatable: {cpu: 8, memory: 32Gi, %s}}}`, name, labels, taints, devices))
}

// newKarpenterPair returns an amd64 home, and a provider with one node and NodePools at zero.
func newKarpenterPair(t *testing.T) *pair {
	p := newPair(t)
	p.RunControllers(t)
	putMachine(t, p.Home, "own", "kubernetes.io/arch: amd64", "", "")
	putMachine(t, p.Cloud, "warm", "kubernetes.io/arch: amd64, eks.amazonaws.com/nodegroup: system", "", "")

	for name, spec := range map[string]string{
		"on-demand": `limits: {cpu: 100}, template: {spec: {requirements: [
  {key: karpenter.sh/capacity-type, operator: In, values: [on-demand]},
  {key: karpenter.k8s.aws/instance-cpu, operator: Lt, values: ["33"]},
  {key: karpenter.k8s.aws/instance-memory, operator: In, values: ["65536", "131072"]}]}}`,
		"spot": `limits: {cpu: 200, memory: 800Gi}, template: {metadata: {labels: {peer.spillway.dev/a: ""}}, spec: {requirements: [
  {key: karpenter.sh/capacity-type, operator: In, values: [spot]},
  {key: kubernetes.io/arch, operator: In, values: [arm64, amd64]}]}}`,
		"graviton": `template: {spec: {requirements: [{key: kubernetes.io/arch, operator: In, values: [arm64]}]}}`,
		"a100": `limits: {nvidia.com/gpu: 16}, template: {metadata: {labels: {gpu: a100}}, spec: {
  taints: [{key: nvidia.com/gpu, effect: NoSchedule}],
  requirements: [{key: karpenter.k8s.aws/instance-gpu-count, operator: In, values: ["8"]},
    {key: karpenter.k8s.aws/instance-cpu, operator: In, values: ["96"]}]}}`,
		"windows": `template: {spec: {requirements: [{key: kubernetes.io/os, operator: In, values: [windows]}]}}`,
		"paused":  `limits: {cpu: 0}`,
	} {
		p.Cloud.PutYAML(t, "/apis/karpenter.sh/v1/nodepools/"+name, "{metadata: {name: "+name+"}, spec: {"+spec+"}}")
	}

	p.Home.Written()
	p.Cloud.Written()
	return p
}

func peerArgs(flags string) []string { return strings.Fields("peer --remote-context cloud " + flags) }

func TestPeer_ProposesPools(t *testing.T) {
	const (
		gpu  = "nvidia.com/gpu: 4"
		arch = "kubernetes.io/arch: "
	)
	const gpuTaint = "{key: nvidia.com/gpu, value: present, effect: NoSchedule}"

	provider := func(status string, nodes ...[3]string) *pair {
		p := newPair(t)
		p.RunControllers(t)
		for i, n := range nodes {
			putMachine(t, p.Cloud, fmt.Sprint("n", i), n[0], n[1], n[2])
		}

		if status != "" {
			p.Cloud.Put("/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status",
				clustertest.Stored("kube-system", "cluster-autoscaler-status", nil,
					map[string]any{"data": map[string]any{"status": status}}))
		}
		return p
	}

	const (
		gke = arch + "amd64, cloud.google.com/gke-nodepool: "
		aks = arch + "amd64, kubernetes.azure.com/agentpool: "
	)
	gkePair := provider("nodeGroups:\n- name: https://g/gke-c-web-1a-grp\n  health:\n    maxSize: 3\n"+
		"- name: https://g/gke-c-web-2b-grp\n  health:\n    maxSize: 3\n- name: https://g/gke-c-web-spot-3c-grp\n  health:\n    maxSize: 20\n",
		[3]string{gke + "web"}, [3]string{gke + `web-spot, cloud.google.com/gke-spot: "true"`},
		[3]string{gke + "a-very-long-pool-name"})
	aksPair := provider("NodeGroups:\n  Name: aks-user-123-vmss\n  Health: Healthy (ready=1 (minSize=1, maxSize=5))\n",
		[3]string{aks + "user"}, [3]string{aks + "system", "{key: CriticalAddonsOnly, effect: NoSchedule}"})
	elsewhere := provider("", [3]string{gke + "web"})
	elsewhere.Cloud.PutYAML(t, "/api/v1/namespaces/scaling/configmaps/cluster-autoscaler-status",
		`{metadata: {name: cluster-autoscaler-status, namespace: scaling}, data: {status: "nodeGroups: [{health: {maxSize: 4}, name: c-web-grp}]"}}`)

	for name, selector := range map[string]string{"agent": "kubernetes.io/os: linux", "driver": "gpu: a100"} {
		elsewhere.Cloud.PutYAML(t, "/apis/apps/v1/namespaces/ops/daemonsets/"+name, `{metadata: {name: `+name+`, namespace: ops},
  spec: {template: {spec: {nodeSelector: {`+selector+`}, containers: [{name: a, resources: {requests: {cpu: 2}}}]}}}}`)
	}

	mixed := provider("", [3]string{arch + "amd64"},
		[3]string{arch + "amd64", "{key: node.kubernetes.io/unschedulable, effect: NoSchedule}"}, [3]string{arch + "arm64"},
		[3]string{arch + "amd64, nvidia.com/gpu.product: Tesla-T4", gpuTaint, gpu},
		[3]string{arch + "amd64, nvidia.com/gpu.product: A100", "", gpu})
	unreadable := newKarpenterPair(t)
	unreadable.Cloud.Deny("get nodepools", "get nodes", "get configmaps", "get priorityclasses")

	got := map[string]string{}
	for name, row := range map[string]struct {
		*pair
		flags string
	}{
		"Karpenter": {newKarpenterPair(t), ""},
		"Karpenter, pools chosen": {newKarpenterPair(t),
			"--dry-run --pool spot --pool-up-to spot:cpu=4,memory=64Gi --pool graviton --pool system"},
		"Karpenter, no pool grows":                        {newKarpenterPair(t), "--dry-run --pool system"},
		"Karpenter, GPUs left out":                        {newKarpenterPair(t), "--dry-run --pool a100 --pool-up-to a100:cpu=96,memory=1Ti"},
		"Karpenter, only a limit":                         {newKarpenterPair(t), "--dry-run --up-to cpu=128"},
		"Karpenter, a limit and a pool":                   {newKarpenterPair(t), "--dry-run --up-to memory=64Gi --pool spot"},
		"GKE, only a limit":                               {gkePair, "--dry-run --up-to cpu=64"},
		"a limit without an autoscaler":                   {provider("", [3]string{arch + "amd64"}), "--dry-run --up-to cpu=4"},
		"DaemonSets, and the status in another namespace": {elsewhere, "--dry-run"},
		"GKE":                       {gkePair, "--dry-run"},
		"GKE, a pool does not grow": {gkePair, "--dry-run --pool web --pool web-spot --pool-up-to web-spot:cpu=64,memory=256Gi"},
		"AKS":                       {aksPair, "--dry-run"},
		"AKS, scale-up priority":    {aksPair, "--dry-run --share-priority-class spillway-tenant-scale-up"},
		"mixed nodes":               {mixed, "--dry-run"},
		"mixed nodes in one pool":   {mixed, "--dry-run --pool all:kubernetes.io/os=linux --pool a100"},
		"similar nodes":             {provider("", [3]string{arch + "amd64"}), "--dry-run"},
		"no permission to detect":   {unreadable, "--dry-run"},
	} {
		_, out, _ := strings.Cut(row.mustRun(t, peerArgs(row.flags)...), "✓ pools")
		got[name] = regexp.MustCompile(`(?m) \([\d.]+ m?s\)$|^….*\n|in [\d.]+ m?s`).ReplaceAllString("✓ pools"+out, "")
		if strings.Contains(row.flags, "--dry-run") {
			for _, s := range []*clustertest.Server{row.Home, row.Cloud} {
				if slices.ContainsFunc(s.Paths(), func(path string) bool { return strings.Contains(path, "/peerings/") }) {
					t.Errorf("%s: the dry run wrote a Peering", name)
				}
			}
		}
	}
	golden.Compare(t, "peer_pools", got)
}

// poolNames returns the names of the shared and of the borrowed pools.
func (p *pair) poolNames(t *testing.T) (shared, borrowed []string) {
	for _, pool := range p.Peering(t, "cloud", "home").Spec.Share.Pools {
		shared = append(shared, pool.Name)
	}
	for _, pool := range p.Peering(t, "home", "cloud").Spec.Borrow.Pools {
		borrowed = append(borrowed, pool.Name)
	}
	return shared, borrowed
}

func TestPeer_ProposedCommandSharesTheProposal(t *testing.T) {
	p := newKarpenterPair(t)
	var result peer.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, peerArgs("-o json")...)), &result); err != nil {
		t.Fatal(err)
	}
	if shared, borrowed := p.poolNames(t); shared != nil || borrowed != nil {
		t.Fatalf("pools %v and %v were not chosen", shared, borrowed)
	}

	command := strings.Fields(result.Proposal.Command)[1:]
	p.mustRun(t, command...)
	var shared []v1alpha1.SharedPool
	var borrowed []v1alpha1.BorrowedPool
	for _, g := range result.Proposal.Pools {
		shared = append(shared, g.SharedPool)
		borrowed = append(borrowed, v1alpha1.BorrowedPool{Name: g.Name, Labels: g.Labels})
		if g.Name == "graviton" {
			borrowed[len(borrowed)-1].Taints = []string{"kubernetes.io/arch=arm64"}
		}
	}

	if diff := cmp.Diff(shared, p.Peering(t, "cloud", "home").Spec.Share.Pools); diff != "" {
		t.Errorf("share.pools (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(borrowed, p.Peering(t, "home", "cloud").Spec.Borrow.Pools); diff != "" {
		t.Errorf("borrow.pools (-want +got):\n%s", diff)
	}
	if borrowed[0].Labels["karpenter.sh/capacity-type"] != "spot" || len(borrowed[0].Labels) != 1 {
		t.Errorf("first pool: %+v, want only the label of spot nodes", borrowed[0])
	}

	p.Home.Written()
	p.Cloud.Written()
	p.mustRun(t, command...)
	if out := p.mustRun(t, peerArgs("")...); strings.Contains(out, "could share") {
		t.Errorf("shared pools are proposed again:\n%s", out)
	}
	expectNoWrites(t, p)
}

func TestPeer_UpTo(t *testing.T) {
	p := newKarpenterPair(t)
	for _, cpu := range []int64{4, 64, 32} {
		p.mustRun(t, peerArgs(fmt.Sprint("--up-to cpu=", cpu))...)
		shared, borrowed := p.poolNames(t)
		share := p.Peering(t, "cloud", "home").Spec.Share
		spot := share.Pools[0].Grows
		if want := []string{"spot", "on-demand", "system"}; !slices.Equal(shared, want) || !slices.Equal(borrowed, want) ||
			share.Resources.Cpu().Value() != cpu || spot.UpTo.Cpu().Value() != cpu || spot.NodeSize.Cpu().Value() != min(cpu, 57) {
			t.Errorf("with %d CPUs: pools %v and %v, limit %v, spot %+v", cpu, shared, borrowed, share.Resources, spot)
		}
	}

	for _, flags := range []string{"--up-to pods=3", "--up-to cpu=1 --share-resources cpu=2", "--up-to many"} {
		t.Run(flags, func(t *testing.T) {
			if code, _, errs := p.run(t, peerArgs(flags)...); code != exitUsage || !strings.Contains(errs, "--up-to") {
				t.Errorf("%s: exit code %d: %s", flags, code, errs)
			}
		})
	}
}

func TestPeer_AddsPoolsAndKeepsTheRest(t *testing.T) {
	p := newKarpenterPair(t)
	for _, run := range []struct{ flags, shared, borrowed string }{
		{"", "", ""},
		{"--pool a100 --pool-up-to a100:cpu=96,memory=1Ti,nvidia.com/gpu=8", "default a100", "default a100"},
		{"--pool graviton --pool-node-taints graviton: --pool spot", "default a100 graviton spot", "default a100 graviton spot"},
		{"--pool big:kubernetes.io/os=linux,kubernetes.io/arch=amd64,size=big",
			"big default a100 graviton spot", "default a100 graviton spot big"},
		{"--pool-up-to a100:nvidia.com/gpu=32 --pool-starts-within a100:20m --pool-node-labels a100:spillway.dev/price=9",
			"big default a100 graviton spot", "default a100 graviton spot big"},
	} {
		p.mustRun(t, peerArgs(run.flags)...)
		if shared, borrowed := p.poolNames(t); strings.Join(shared, " ") != run.shared || strings.Join(borrowed, " ") != run.borrowed {
			t.Fatalf("after %q: shared %v, borrowed %v", run.flags, shared, borrowed)
		}
	}

	shared := p.Peering(t, "cloud", "home").Spec.Share.Pools
	borrowed := p.Peering(t, "home", "cloud").Spec.Borrow.Pools
	got, _ := json.Marshal([]any{shared[2].Grows, shared[4].Grows, borrowed[1].Labels["gpu"],
		borrowed[1].Labels["spillway.dev/price"], borrowed[2].Taints})
	const want = `[{"upTo":{"cpu":"96","memory":"1Ti","nvidia.com/gpu":"32"},` +
		`"nodeSize":{"cpu":"86","memory":"345Gi","nvidia.com/gpu":"8"},"startsWithin":"20m0s"},null,"a100","9",null]`
	if string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestPeer_RefusesWrongPools(t *testing.T) {
	p := newKarpenterPair(t)
	var many string
	for i := range v1alpha1.MaxPools + 1 {
		many += fmt.Sprintf(" --pool p%d:n=%[1]d", i)
	}

	const grows = "--pool spot --pool-up-to spot:cpu=8,memory=8Gi "
	for flags, want := range map[string]string{
		"--pool sport":                            "use one of these: a100, graviton, on-demand, paused, spot, system",
		"--pool spot --pool-up-to sport:cpu=1":    "Correct the name, or add --pool sport",
		"--pool web:":                             "nodeSelector must not be empty",
		"--pool gpu=a100":                         "does not have the form NAME:VALUE",
		"--pool spot --pool-up-to cpu=8":          "as in --pool-up-to web:cpu=64",
		"--pool spot --pool spot":                 "given twice",
		"--pool Web:a=b":                          "the name must have 1 to 13 characters",
		"--pool spot --pool-up-to spot:cpu=8":     "list both cpu and memory",
		"--pool spot --pool-node-size spot:cpu=8": "Set its limit too",
		"--pool x:a=b --pool-up-to x:cpu=8":       "--pool-node-size x:cpu=N,memory=N",
		"--pool spot --pool-node-taints spot:a:b": "without an effect",
		grows + "--pool-node-size spot:cpu=9":     "lower nodeSize or raise upTo",
		grows + "--pool-starts-within spot:2h":    "from 1s to 1h",
		many:                                      "at most 16 pools",
		"--pool spot --pool system --node-name " + strings.Repeat("n", 60): "Give the pool a shorter name",
	} {
		t.Run(flags, func(t *testing.T) {
			if code, _, errs := p.run(t, peerArgs(flags)...); code == 0 || !strings.Contains(errs, want) {
				t.Errorf("%s: exit %d, want %q in:\n%s", flags, code, want, errs)
			}
		})
	}
	expectNoWrites(t, p)
}

func TestPeer_PoolsNeedCurrentCRDs(t *testing.T) {
	p := newKarpenterPair(t)
	serve := func(s *clustertest.Server, field string) {
		s.PutYAML(t, "/openapi/v3/apis/spillway.dev/v1alpha1", `{metadata: {}, components: {schemas: {
  dev.spillway.v1alpha1.Peering: {properties: {spec: {properties: {share: {properties: {`+field+`: {}}}}}}}}}}`)
	}
	for context, s := range map[string]*clustertest.Server{"home": p.Home, "cloud": p.Cloud} {
		serve(s, "percent")
		code, _, errs := p.run(t, peerArgs("--pool system")...)
		if code != exitFailed || !strings.Contains(errs, "spillway upgrade --context "+context) {
			t.Errorf("old CRD in %s: exit %d\n%s", context, code, errs)
		}
		p.mustRun(t, peerArgs("--dry-run")...)
		serve(s, "pools")
	}

	expectNoWrites(t, p)
	p.mustRun(t, peerArgs("--pool system")...)
}

func TestDoctor_AdvisesOnAutoscalerWithoutTunnel(t *testing.T) {
	p := newKarpenterPair(t)
	p.mustRun(t, peerArgs("")...)
	if _, out, _ := p.run(t, "doctor", "--remote-context", "cloud"); !strings.Contains(out, "cloud runs Karpenter and shares no pools") {
		t.Errorf("doctor output:\n%s", out)
	}
}
