//go:build linux

package agent

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/view"
)

// TestLoad_FirstFormat reads what an agent of the first version has kept on its node.
func TestLoad_FirstFormat(t *testing.T) {
	const kept = `{"ClusterID":"home","Slots":1,"Pods":["10.244.0.0/16"],"Peers":[{"Name":"cloud","ClusterID":"cloud",
		"Remote":[{"Real":"10.244.0.0/16","As":"100.64.0.0/16"}],"Local":[{"Real":"10.244.0.0/16","As":"100.65.0.0/16"}]}]}`
	file := filepath.Join(t.TempDir(), "snapshot.json")
	if err := os.WriteFile(file, []byte(kept), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"as it was", "kept again"} {
		s, ok, err := load(file)
		if err != nil || !ok || len(s.Peers) != 1 {
			t.Fatalf("%s: %+v, %v, %v", when, s, ok, err)
		}
		pods := netip.MustParsePrefix("10.244.0.0/16")
		seen := [][]address.Alias{s.Peers[0].Remote, s.Peers[0].Local}
		want := [][]address.Alias{{{Range: pods, As: netip.MustParsePrefix("100.64.0.0/16")}}, {{Range: pods, As: netip.MustParsePrefix("100.65.0.0/16")}}}
		if !reflect.DeepEqual(seen, want) {
			t.Errorf("%s: seen as %v, want %v", when, seen, want)
		}
		if err := save(file, s); err != nil {
			t.Fatal(err)
		}
	}
}

// TestKept: a gateway whose API server answers at once has the keys of its last process until it has read them.
func TestKept(t *testing.T) {
	a := &Agent{cfg: Config{StateFile: filepath.Join(t.TempDir(), "node.json")}, problems: map[string]error{}}
	if s := a.kept(); s.Keys != nil || len(a.problems) > 0 {
		t.Errorf("nothing was kept, and it gives %v, %v", s, a.problems)
	}
	if err := save(a.cfg.StateFile, view.Snapshot{Nodes: []view.Node{{Name: "one"}}, Keys: []string{"old"}}); err != nil {
		t.Fatal(err)
	}
	if s := a.kept(); len(s.Keys) != 1 {
		t.Errorf("of the last process there is %v", s)
	}
	a.saved = view.Snapshot{Nodes: []view.Node{{Name: "one"}}}
	if s := a.kept(); s.Keys != nil {
		t.Errorf("this process has no keys, and it gives %v", s)
	}
}
