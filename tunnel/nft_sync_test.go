//go:build linux && privileged

package tunnel

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTableIsRefilled checks that a change of the topology keeps the table's hooks, and leaves nothing of the old rules.
func TestTableIsRefilled(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	gateway := w.clusters[0].nodes[0]
	list := func(pattern string) []string {
		out := gateway.command("sh", "-c", "for kind in chains sets maps; do nft --handle --terse list $kind inet; done")
		found := regexp.MustCompile(pattern).FindAllString(out, -1)
		if len(found) == 0 {
			t.Fatalf("nothing matches %s in:\n%s", pattern, out)
		}
		return slices.Sorted(slices.Values(found))
	}
	const names, hooks = `(chain|set|map) \S+ \{`, `chain \S+ \{ # handle \d+\s+type .*`

	w.join(aliasAll, 1)
	wantNames, wantHooks := list(names), list(hooks)
	w.join(aliasAll, 2)
	if got := list(names); slices.Equal(got, wantNames) {
		t.Fatalf("a second slot has not changed the table: %q", got)
	}
	w.join(aliasAll, 1)
	if got := list(names); !slices.Equal(got, wantNames) {
		t.Errorf("the table has %q, want %q", got, wantNames)
	}
	if got := list(hooks); !slices.Equal(got, wantHooks) {
		t.Errorf("the base chains are %q, want %q", got, wantHooks)
	}

	if out := gateway.command("nft", "add chain inet "+tableName+" flows-own { type filter hook output priority 7; }"); out != "" {
		t.Fatal(out)
	}
	w.join(aliasAll, 2)
	if got := strings.Join(list(hooks), "\n"); strings.Contains(got, "priority filter + 7") {
		t.Errorf("a chain with another priority was kept:\n%s", got)
	}
}
