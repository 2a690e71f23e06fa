//go:build linux

package fidelity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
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

// checkImagePulls reports a registry that a user's nodes cannot use, for which the test would wait until suiteTimeout.
func checkImagePulls(pods []corev1.Pod) error {
	for _, pod := range pods {
		for _, c := range pod.Status.ContainerStatuses {
			// The kubelet also backs off if many pods start at once, which passes.
			if w := c.State.Waiting; w != nil && w.Reason == "ImagePullBackOff" && time.Since(pod.CreationTimestamp.Time) > time.Minute {
				return fmt.Errorf("pod %s on %s: %s", pod.Name, pod.Spec.NodeName, w.Message)
			}
		}
	}
	return nil
}

func TestCases_PortableOnesExist(t *testing.T) {
	for _, name := range portableCases() {
		if !slices.ContainsFunc(testCases(), func(c testCase) bool { return c.name == name && !c.longOnly }) {
			t.Errorf("the short form has no case %s", name)
		}
	}
}
