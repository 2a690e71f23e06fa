//go:build linux

package fidelity

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// reason is why something differs by design: the beginning of its row in docs/differences.md.
type reason string

const (
	serviceAccount reason = "token of the ServiceAccount"
	hostAddress    reason = "`status.hostIP` in environment variables"
	kubeletWords   reason = "names in the kubelet's messages"
	zeroRequests   reason = "requests of zero in the status"
	ownMarks       reason = "labels or annotations as one file"
	hostDomain     reason = "domain of the pod's own name"
	podSecurity    reason = "Pod Security"
	sandboxAtEnd   reason = "condition `PodReadyToStartContainers` after the end"
	resolverFile   reason = "`/etc/resolv.conf`"
	apiServer      reason = "`KUBERNETES_SERVICE_HOST`"
	noAddress      reason = "`status.podIP`"
)

// reasons are all of them.
func reasons() []reason {
	return []reason{serviceAccount, hostAddress, kubeletWords, zeroRequests, ownMarks, hostDomain, podSecurity, sandboxAtEnd, resolverFile, apiServer, noAddress}
}

// TestDifferences_ListsWhatDiffersByDesign holds that docs/differences.md and the table tell the same.
func TestDifferences_ListsWhatDiffersByDesign(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "differences.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(page), "## Differences for the pod\n")
	if !ok {
		t.Fatal("docs/differences.md has no section of what differs")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	for _, why := range reasons() {
		if !strings.Contains(section, "\n| "+string(why)+" |") {
			t.Errorf("docs/differences.md has no row %q", why)
		}
	}
	if rows := strings.Count(section, "\n| ") - 1; rows != len(reasons()) {
		t.Errorf("docs/differences.md has %d rows, the table %d reasons: show each by a shape, or take it away", rows, len(reasons()))
	}
	for _, s := range shapes() {
		for key, why := range s.differs {
			if !slices.Contains(reasons(), why) {
				t.Errorf("shape %s: %q differs because of %q, which is not among reasons()", s.name, key, why)
			}
		}
	}
}
