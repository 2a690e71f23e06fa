//go:build linux

package fidelity

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// portableCases names the test cases that also run on a user's clusters. Their results do not depend on the version of
// Kubernetes, the runtime or the node, and their pods take no host port and preempt nothing.
func portableCases() []string {
	return []string{
		"exit-1", "two-containers-one-fails", "on-failure-second-try-succeeds", "message-from-log", "command-and-args-expand",
		"two-inits-in-order", "init-fails", "sidecar-ends-with-the-pod", "ready-by-http", "ready-by-exec", "post-start-hook",
		"env-of-config-maps-and-secrets", "env-of-fields", "env-of-resources", "env-from",
		"volume-of-config-map-items", "volume-of-fields", "volume-projected", "fs-group-of-secret", "containers-talk",
	}
}

// dropPlatformKeys removes the status fields that differ between versions of the kubelet, runtimes and CNIs.
func (v view) dropPlatformKeys() {
	parts := []string{"generation", "host IP", ": image", ": resources", ": allocated", ": user", ": stop signal", ": mount "}
	maps.DeleteFunc(v, func(key, _ string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(key, part) })
	})
}

func TestCases_PortableOnesExist(t *testing.T) {
	for _, name := range portableCases() {
		if !slices.ContainsFunc(testCases(), func(c testCase) bool { return c.name == name && !c.longOnly }) {
			t.Errorf("the short form has no case %s", name)
		}
	}
}
