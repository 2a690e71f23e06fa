//go:build linux

package agent

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/view"
)

// TestLoadState_FirstFormat reads a state file that was written by an agent of the first release.
func TestLoadState_FirstFormat(t *testing.T) {
	const content = `{"ClusterID":"home","Slots":1,"Pods":["10.244.0.0/16"],"Peers":[{"Name":"cloud","ClusterID":"cloud",
		"Remote":[{"Real":"10.244.0.0/16","As":"100.64.0.0/16"}],"Local":[{"Real":"10.244.0.0/16","As":"100.65.0.0/16"}]}]}`
	file := filepath.Join(t.TempDir(), "snapshot.json")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, when := range []string{"original", "saved again"} {
		s, ok, err := loadState(file)
		if err != nil || !ok || len(s.Peers) != 1 {
			t.Fatalf("%s: %+v, %v, %v", when, s, ok, err)
		}

		pods := netip.MustParsePrefix("10.244.0.0/16")
		got := [][]address.Alias{s.Peers[0].Remote, s.Peers[0].Local}
		want := [][]address.Alias{{{Range: pods, As: netip.MustParsePrefix("100.64.0.0/16")}},
			{{Range: pods, As: netip.MustParsePrefix("100.65.0.0/16")}}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: aliases %v, want %v", when, got, want)
		}
		if err := saveState(file, s); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPreviousSnapshot checks that the keys in the state file are available to a new process until it has its own
// snapshot.
func TestPreviousSnapshot(t *testing.T) {
	a := &Agent{cfg: Config{StateFile: filepath.Join(t.TempDir(), "node.json")}, problems: map[string]error{}}
	if s := a.previousSnapshot(); s.Keys != nil || len(a.problems) > 0 {
		t.Errorf("without a state file: got %v and problems %v", s, a.problems)
	}
	if err := saveState(a.cfg.StateFile, view.Snapshot{Nodes: []view.Node{{Name: "one"}}, Keys: []string{"old"}}); err != nil {
		t.Fatal(err)
	}
	if s := a.previousSnapshot(); len(s.Keys) != 1 {
		t.Errorf("with a state file: got %v, want its key", s)
	}

	a.saved = view.Snapshot{Nodes: []view.Node{{Name: "one"}}}
	if s := a.previousSnapshot(); s.Keys != nil {
		t.Errorf("with a snapshot without keys: got %v, want no keys", s)
	}
}
