//go:build linux

package fidelity

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// difference is an intended difference between a local and an offloaded pod. Its value is the first cell of its row in
// docs/reference/differences.md.
type difference string

const (
	diffServiceAccountToken difference = "token of the ServiceAccount"
	diffHostIP              difference = "`status.hostIP` in environment variables"
	diffKubeletMessage      difference = "names in the kubelet's messages"
	diffZeroRequests        difference = "requests of zero in the status"
	diffMetadataFile        difference = "labels or annotations as one file"
	diffHostDomain          difference = "domain of the pod's own name"
	diffPodSecurity         difference = "Pod Security"
	diffSandboxCondition    difference = "condition `PodReadyToStartContainers` of a terminated pod"
	diffResolvConf          difference = "`/etc/resolv.conf`"
	diffAPIServerHost       difference = "`KUBERNETES_SERVICE_HOST`"
	diffPodIP               difference = "`status.podIP`"
)

func knownDifferences() []difference {
	return []difference{diffServiceAccountToken, diffHostIP, diffKubeletMessage, diffZeroRequests, diffMetadataFile,
		diffHostDomain, diffPodSecurity, diffSandboxCondition, diffResolvConf, diffAPIServerHost, diffPodIP}
}

// TestDifferences_MatchDocs checks that docs/reference/differences.md and the test cases list the same differences.
func TestDifferences_MatchDocs(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(moduleRoot, "docs", "reference", "differences.md"))
	if err != nil {
		t.Fatal(err)
	}

	_, section, ok := strings.Cut(string(page), "## Differences for the pod\n")
	if !ok {
		t.Fatal("docs/reference/differences.md has no section on differences for the pod")
	}

	section, _, _ = strings.Cut(section, "\n## ")
	for _, diff := range knownDifferences() {
		if !strings.Contains(section, "\n| "+string(diff)+" |") {
			t.Errorf("docs/reference/differences.md has no row %q", diff)
		}
	}

	if rows := strings.Count(section, "\n| ") - 1; rows != len(knownDifferences()) {
		t.Errorf("docs/reference/differences.md has %d rows, want %d: add a test case for each row, or remove the row", rows, len(knownDifferences()))
	}

	for _, s := range testCases() {
		for key, diff := range s.differs {
			if !slices.Contains(knownDifferences(), diff) {
				t.Errorf("case %s: %q differs because of %q, which is not in knownDifferences()", s.name, key, diff)
			}
		}
	}
}
