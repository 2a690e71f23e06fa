//go:build linux

package realnode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// top checks that kubectl top shows metrics for the nodes and the pods.
func (c *testLab) top() {
	kubectl, err := lab.Binary(c.Context(), "kubectl", logWriter{c.T})
	if err != nil {
		c.Fatal(err)
	}

	var pods, nodes []string
	for _, p := range c.pods["east"] {
		pods = append(pods, p.Name)
		nodes = append(nodes, p.Spec.NodeName)
	}

	// A rate needs two scrapes, and the kubelet's metrics are up to 15s old.
	var last error
	err = wait.PollUntilContextTimeout(c.Context(), time.Second, 5*time.Minute, true, func(ctx context.Context) (bool, error) {
		last = errors.Join(
			c.checkTopOutput(ctx, pods, kubectl, "top", "pods", "--no-headers"),
			c.checkTopOutput(ctx, nodes, kubectl, "top", "nodes", "--no-headers"),
		)
		return last == nil, nil
	})
	if err != nil {
		c.Fatal(err, last)
	}
}

// checkTopOutput checks that kubectl prints a line `NAME CPU MEMORY` for each name.
func (c *testLab) checkTopOutput(ctx context.Context, names []string, kubectl string, args ...string) error {
	cmd := exec.CommandContext(ctx, kubectl, append([]string{"--context", "east"}, args...)...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+c.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}

	found := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		if f := strings.Fields(line); len(f) >= 3 && strings.HasSuffix(f[1], "m") {
			found[f[0]] = true
		}
	}

	for _, name := range names {
		if !found[name] {
			return fmt.Errorf("%s is not shown:\n%s", name, out)
		}
	}
	return nil
}
