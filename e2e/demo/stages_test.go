//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// formatStages formats each stage as "nodes: steps".
func formatStages(stages []stage) []string {
	var out []string
	for _, a := range stages {
		nodes := "simulated:"
		if a.realNodes {
			nodes = "real:"
		}
		for _, p := range a.steps {
			nodes += " " + strings.ReplaceAll(p.name, " ", "-")
		}
		out = append(out, nodes)
	}

	return out
}

func TestStages(t *testing.T) {
	const (
		whole     = "clusters install peer deploy scale-up heal scale-down peak come-home migrate status unpeer proof"
		wholeReal = "clusters install peer deploy scale-up heal scale-down tunnel exchange peak come-home migrate database status unpeer proof"
	)
	unbuilt := []string{"kubelet"}
	for name, row := range map[string]struct {
		found hostInfo
		want  []string
		why   string // substring of the explanation
	}{
		"root, everything is built": {hostInfo{root: true}, []string{"real: " + wholeReal}, "The nodes are real"},
		"root, nothing is built": {hostInfo{root: true, unbuilt: unbuilt},
			[]string{
				"simulated: clusters install peer deploy scale-up heal scale-down",
				"real: clusters install peer deploy tunnel exchange peak come-home migrate database status unpeer proof",
			}, "begins with simulated nodes"},
		"root, a package is missing": {hostInfo{root: true,
			missing: []string{"real nodes need the program nft: apt-get install nftables"}, unbuilt: unbuilt},
			[]string{"simulated: " + whole}, "apt-get install nftables."},
		"not root": {hostInfo{}, []string{"simulated: " + whole}, "sudo make demo"},
		"asked for simulated nodes": {hostInfo{simulated: true, root: true},
			[]string{"simulated: " + whole}, "-simulated"},
	} {
		t.Run(name, func(t *testing.T) {
			stages, why := row.found.stages()
			if diff := cmp.Diff(row.want, formatStages(stages)); diff != "" {
				t.Errorf("acts (-want +got):\n%s", diff)
			}
			if !strings.Contains(why, row.why) {
				t.Errorf("output %q, want %q", why, row.why)
			}
		})
	}
}

func TestLabName_KeepsOnlyLastLab(t *testing.T) {
	keeps := &demo{keep: true}
	passes := &demo{}
	if got := keeps.labName(true); got != keptLabName {
		t.Errorf("the last clusters, with KEEP=1: %s", got)
	}
	for _, name := range []string{keeps.labName(false), passes.labName(true), passes.labName(false)} {
		if !strings.HasPrefix(name, "demo-") {
			t.Errorf("temporary clusters are named %s", name)
		}
	}
}

func TestSelectPackages(t *testing.T) {
	tools := []string{
		"go.etcd.io/etcd/server/v3", "k8s.io/kubernetes/cmd/kube-apiserver", "k8s.io/kubernetes/cmd/kubectl",
		"k8s.io/kubernetes/cmd/kubelet",
		"sigs.k8s.io/kwok/cmd/kwok",
	}
	want := []string{tools[0], tools[2], tools[4]}
	if diff := cmp.Diff(want, selectPackages(tools, []string{"kubectl", "etcd", "kwok"})); diff != "" {
		t.Errorf("packages (-want +got):\n%s", diff)
	}
}

// Between steps, only the latest line of build output is reported, and only once.
func TestBackgroundBuild_TakeProgress(t *testing.T) {
	var none *backgroundBuild
	if got := none.takeProgress(); got != "" {
		t.Errorf("progress of a nil build: %q", got)
	}

	b := &backgroundBuild{}
	b.handleLine("building kubelet (once; the first time takes minutes)")
	b.handleLine("building kubelet: 15s so far")
	got := []string{b.takeProgress(), b.takeProgress()}
	b.handleLine("building runc (once; the first time takes minutes)")

	got = append(got, b.takeProgress())
	want := []string{"In the background: building kubelet: 15s so far", "", "In the background: building runc"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("news (-want +got):\n%s", diff)
	}
}

func TestBackgroundBuild_WaitReportsProgress(t *testing.T) {
	hurries := 0
	b := &backgroundBuild{done: make(chan struct{}), raisePriority: func() { hurries++ }}
	b.handleLine("building runc: 15s so far")
	var reported []string
	err := b.wait(t.Context(), func(line string) {
		reported = append(reported, line)
		if strings.Contains(line, "runc") {
			close(b.done)
		}
	})

	want := []string{"Waiting for the programs for real nodes, which are still being compiled …",
		"In the background: building runc: 15s so far"}
	if diff := cmp.Diff(want, reported); diff != "" || err != nil {
		t.Errorf("heard (-want +got):\n%s%v", diff, err)
	}
	if hurries != 1 {
		t.Errorf("the build's priority was restored %d times", hurries)
	}

	reported = nil
	if err := b.wait(t.Context(), func(line string) { reported = append(reported, line) }); err != nil || reported != nil {
		t.Errorf("everything is built, but got %v, %v", reported, err)
	}
}
