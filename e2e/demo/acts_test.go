//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// told lists the acts as "nodes: parts".
func told(acts []act) []string {
	var out []string
	for _, a := range acts {
		nodes := "simulated:"
		if a.real {
			nodes = "real:"
		}
		for _, p := range a.parts {
			nodes += " " + strings.ReplaceAll(p.name, " ", "-")
		}
		out = append(out, nodes)
	}
	return out
}

func TestActs(t *testing.T) {
	const (
		whole     = "clusters install peer deploy scale-up heal scale-down peak come-home migrate status unpeer proof"
		wholeReal = "clusters install peer deploy scale-up heal scale-down tunnel exchange peak come-home migrate status unpeer proof"
	)
	unbuilt := []string{"kubelet"}
	for name, row := range map[string]struct {
		found findings
		want  []string
		why   string // part of what is said
	}{
		"root, everything is built": {findings{root: true}, []string{"real: " + wholeReal}, "The nodes are real"},
		"root, nothing is built": {findings{root: true, unbuilt: unbuilt},
			[]string{
				"simulated: clusters install peer deploy scale-up heal scale-down",
				"real: clusters install peer deploy tunnel exchange peak come-home migrate status unpeer proof",
			}, "begins with simulated nodes"},
		"root, a package is missing": {findings{root: true, missing: []string{"real nodes need the program nft: apt-get install nftables"}, unbuilt: unbuilt},
			[]string{"simulated: " + whole}, "apt-get install nftables."},
		"not root": {findings{}, []string{"simulated: " + whole}, "sudo make demo"},
		"asked for simulated nodes": {findings{simulated: true, root: true},
			[]string{"simulated: " + whole}, "-simulated"},
	} {
		t.Run(name, func(t *testing.T) {
			acts, why := row.found.acts()
			if diff := cmp.Diff(row.want, told(acts)); diff != "" {
				t.Errorf("acts (-want +got):\n%s", diff)
			}
			if !strings.Contains(why, row.why) {
				t.Errorf("said %q, want %q", why, row.why)
			}
		})
	}
}

func TestNameOf_OnlyTheLastClustersAreKept(t *testing.T) {
	keeps, passes := &demo{keep: true}, &demo{}
	if got := keeps.nameOf(true); got != keptName {
		t.Errorf("the last clusters, with KEEP=1: %s", got)
	}
	for _, name := range []string{keeps.nameOf(false), passes.nameOf(true), passes.nameOf(false)} {
		if !strings.HasPrefix(name, "demo-") {
			t.Errorf("clusters that go are named %s", name)
		}
	}
}

func TestPick(t *testing.T) {
	tools := []string{
		"go.etcd.io/etcd/server/v3", "k8s.io/kubernetes/cmd/kube-apiserver", "k8s.io/kubernetes/cmd/kubectl", "k8s.io/kubernetes/cmd/kubelet",
		"sigs.k8s.io/kwok/cmd/kwok",
	}
	want := []string{tools[0], tools[2], tools[4]}
	if diff := cmp.Diff(want, pick(tools, []string{"kubectl", "etcd", "kwok"})); diff != "" {
		t.Errorf("packages (-want +got):\n%s", diff)
	}
}

// TestBackground_News: between two steps people hear the last word of the compiler, once.
func TestBackground_News(t *testing.T) {
	var none *background
	if got := none.news(); got != "" {
		t.Errorf("news of nothing: %q", got)
	}
	b := &background{}
	b.hear("building kubelet (once; the first time takes minutes)")
	b.hear("building kubelet: 15s so far")
	got := []string{b.news(), b.news()}
	b.hear("building runc (once; the first time takes minutes)")
	got = append(got, b.news())
	want := []string{"In the background: building kubelet: 15s so far", "", "In the background: building runc"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("news (-want +got):\n%s", diff)
	}
}

func TestBackground_WaitSaysWhatItWaitsFor(t *testing.T) {
	hurries := 0
	b := &background{ended: make(chan struct{}), hurry: func() { hurries++ }}
	b.hear("building runc: 15s so far")
	var heard []string
	err := b.wait(t.Context(), func(line string) {
		heard = append(heard, line)
		if strings.Contains(line, "runc") {
			close(b.ended)
		}
	})
	want := []string{"Waiting for the programs for real nodes, which are still being compiled …", "In the background: building runc: 15s so far"}
	if diff := cmp.Diff(want, heard); diff != "" || err != nil {
		t.Errorf("heard (-want +got):\n%s%v", diff, err)
	}
	if hurries != 1 {
		t.Errorf("the compiler was told %d times that somebody waits", hurries)
	}
	heard = nil
	if err := b.wait(t.Context(), func(line string) { heard = append(heard, line) }); err != nil || heard != nil {
		t.Errorf("everything is there, but %v, %v", heard, err)
	}
}
