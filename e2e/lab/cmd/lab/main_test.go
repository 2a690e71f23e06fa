//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// TestMain lets the test binary act as the `lab serve` process that `lab up` starts.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Exit(run())
	}
	os.Exit(m.Run())
}

// runLab runs the lab command and returns its output.
func runLab(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	root := newRootCommand()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}

	t.Setenv("TMPDIR", "/var/tmp")            // the user's own can be too long for the lab's Unix sockets
	t.Setenv("SPILLWAY_LAB_DIR", t.TempDir()) // hides the user's other labs
	mustRun := func(args ...string) string {
		t.Helper()
		out, err := runLab(t, args...)
		if err != nil {
			t.Fatalf("lab %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}

	expectError := func(want string, args ...string) {
		t.Helper()
		if out, err := runLab(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("lab %s: got %v, want %q\n%s", strings.Join(args, " "), err, want, out)
		}
	}

	expectError("lab up", "down")
	expectError(`unknown kube-proxy mode "ipvs"`, "up", "--name", "one", "--kube-proxy", "ipvs")
	out := mustRun("up", "--name", "one", "--clusters", "c", "--nodes", "1")
	t.Cleanup(func() { _, _ = runLab(t, "down", "one") })

	if !strings.Contains(out, "export KUBECONFIG=") || !strings.Contains(out, "ready after") {
		t.Errorf("up says:\n%s", out)
	}

	expectError("already running", "up", "--name", "one")
	expectError("no cluster", "cut", "d")
	expectError("unknown cut mode", "cut", "c", "--mode", "half")
	expectError("no component or node", "kill", "c", "nonesuch")
	mustRun("cut", "c", "--mode", "blackhole")
	if out := mustRun("status"); !strings.Contains(out, "cut (blackhole)") {
		t.Errorf("status says:\n%s", out)
	}

	mustRun("restore", "c")
	mustRun("slow", "c", "--rtt", "10ms")
	mustRun("restart", "c", "kube-scheduler")
	var status []labStatus
	if err := json.Unmarshal([]byte(mustRun("status", "-o", "json")), &status); err != nil {
		t.Fatal(err)
	}
	if len(status) != 1 || !status[0].Alive || len(status[0].Live) != 1 || len(status[0].Live[0].Components) != 5 {
		t.Errorf("status: %+v", status)
	}
	if out := mustRun("requests", "c"); !strings.Contains(out, "nodes") {
		t.Errorf("requests says:\n%s", out)
	}

	mustRun("down")
	expectError("no such lab", "down", "one")
}

func TestUpOptions(t *testing.T) {
	o := upOptions{name: "demo", clusters: []string{"a"}, nodes: 1, real: 2, cpu: "8", memory: "32Gi", pods: "10",
		labels: []string{"pool=gpu"}, taints: []string{"gpu=yes:NoSchedule", "alone:NoExecute"}}
	opts, warning, err := o.labOptions(false)
	if err != nil {
		t.Fatal(err)
	}

	c := opts.Clusters[0]
	if c.Real != 0 || c.Simulated[0].Count != 3 || !strings.Contains(warning, "need root") {
		t.Errorf("without root: %+v, output %q", c, warning)
	}

	want := []corev1.Taint{
		{Key: "gpu", Value: "yes", Effect: corev1.TaintEffectNoSchedule},
		{Key: "alone", Effect: corev1.TaintEffectNoExecute},
	}
	if diff := cmp.Diff(want, c.Simulated[0].Taints); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if opts, warning, _ := o.labOptions(true); opts.Clusters[0].Real != 2 || warning != "" {
		t.Errorf("as root: %+v, output %q", opts, warning)
	}

	o.clusters = []string{"a", "b"}
	o.networks = []string{"blocks", "flat"}
	o.policies = true
	if opts, _, _ := o.labOptions(true); opts.Clusters[0].Network != realnode.Blocks ||
		opts.Clusters[1].Network != realnode.Flat || !opts.Clusters[1].Policies {
		t.Errorf("one network per cluster: %+v", opts.Clusters)
	}
	if opts, _, _ := o.labOptions(false); opts.Clusters[1].Network != "" || opts.Clusters[1].Policies {
		t.Errorf("simulated nodes with a network: %+v", opts.Clusters)
	}

	o.storage = true
	for _, root := range []bool{true, false} {
		if opts, _, _ := o.labOptions(root); opts.Clusters[1].Storage != root {
			t.Errorf("--storage with root = %t: %+v", root, opts.Clusters)
		}
	}

	for flag, want := range map[string][]bool{"b": {false, true}, allClusters: {true, true}} {
		t.Run(flag, func(t *testing.T) {
			o.karpenter = []string{flag}
			if opts, _, _ := o.labOptions(true); opts.Clusters[0].Karpenter != want[0] || opts.Clusters[1].Karpenter != want[1] {
				t.Errorf("--karpenter=%s: %+v", flag, opts.Clusters)
			}
		})
	}

	o.proxy = "nftables"
	if opts, _, _ := o.labOptions(true); opts.Clusters[1].KubeProxy != realnode.NFTables {
		t.Errorf("--kube-proxy nftables: %+v", opts.Clusters)
	}

	o.networks = []string{"pools"}
	if opts, _, _ := o.labOptions(true); opts.Clusters[1].Network != realnode.Pools {
		t.Errorf("one network for all: %+v", opts.Clusters)
	}

	for name, mutate := range map[string]func(*upOptions){
		"--network": func(o *upOptions) { o.networks = []string{"pools", "flat", "flat"} },
		"--cpu":     func(o *upOptions) { o.cpu = "lots" },
		"--label":   func(o *upOptions) { o.labels = []string{"x"} },
		"--taint":   func(o *upOptions) { o.taints = []string{"x=y:Sometimes"} },
		// a cluster that does not exist
		"--karpenter": func(o *upOptions) { o.karpenter = []string{"c"} },
		"--database": func(o *upOptions) {
			o.database = true
			o.real = 0
		},
		// Spillway's pods could be scheduled to simulated nodes
		"--nodes": func(o *upOptions) {
			o.inCluster = true
			o.spillway = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			bad := o
			mutate(&bad)
			if _, _, err := bad.labOptions(true); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestCutLabFlag(t *testing.T) {
	for _, row := range []struct{ args, name, rest string }{
		{"--lab x get nodes", "x", "get nodes"},
		{"--lab=x get", "x", "get"},
		{"get --lab=x", "", "get --lab=x"},
		{"", "", ""},
	} {
		t.Run(row.args, func(t *testing.T) {
			name, rest := cutLabFlag(strings.Fields(row.args))
			if name != row.name || strings.Join(rest, " ") != row.rest {
				t.Errorf("%q: %q %q", row.args, name, rest)
			}
		})
	}
}
