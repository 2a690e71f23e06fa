//go:build linux

package install

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/footprint"
	"github.com/spillway-dev/spillway/e2e/framework"
)

// footprints holds the footprint of each real node by name, and that of the cluster's objects under the key "cluster".
type footprints map[string]footprint.Footprint

// size returns the total number of entries.
func (t footprints) size() (n int) {
	for _, f := range t {
		n += len(f)
	}
	return n
}

// snapshot records the footprints of a cluster and its nodes.
func (env *testEnv) snapshot(ctx context.Context, s *testCluster) (footprints, error) {
	out := footprints{}
	f, err := footprint.SnapshotCluster(ctx, s.Config())
	if err != nil {
		return nil, err
	}

	out["cluster"] = f
	for _, node := range s.Nodes {
		f, err := footprint.SnapshotNode(ctx, func(ctx context.Context, args ...string) (*exec.Cmd, error) {
			return env.lab.RealNodes().Command(ctx, node, args...)
		})
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", node, err)
		}
		out[node] = f.Without(isUnrelated)
	}

	return out, nil
}

// differences describes each difference between two snapshots.
func differences(before, now footprints) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(before)) {
		for _, diff := range footprint.Diff(before[name], now[name]) {
			out = append(out, name+": "+diff)
		}
	}
	return out
}

// awaitBaseline waits until a cluster and its nodes match the snapshot before. Kubelets and kube-proxies take a while
// to clean up after pods.
func (env *testEnv) awaitBaseline(t *testing.T, s *testCluster, before footprints) {
	t.Helper()
	var now footprints
	framework.Eventually(t, 5*time.Minute, s.Name()+" is as it was before the installation", func(ctx context.Context) (err error) {
		if now, err = env.snapshot(ctx, s); err != nil {
			return err
		}
		if d := differences(before, now); len(d) > 0 {
			return fmt.Errorf("%d differences:\n%s", len(d), strings.Join(d[:min(len(d), 60)], "\n"))
		}
		return nil
	})

	t.Logf("%s: %d objects in the cluster, %d entries on %d nodes: all as before the installation",
		s.Name(), len(now["cluster"]), now.size()-len(now["cluster"]), len(s.Nodes))
}

// snapshotAll returns a snapshot of each cluster, by name.
func (env *testEnv) snapshotAll(ctx context.Context) (map[string]footprints, error) {
	out := map[string]footprints{}
	for _, s := range env.clusters() {
		now, err := env.snapshot(ctx, s)
		if err != nil {
			return nil, err
		}
		out[s.Name()] = now
	}
	return out, nil
}

// isUnrelated reports whether an entry does not belong to Spillway: it is created by a node's first pod, or is a
// kube-proxy chain. Those chains derive from Services, which are compared, and their endpoints.
func isUnrelated(name string) bool {
	return isCreatedByFirstPod(name) || strings.Contains(name, " nat chain KUBE-SVC-") || strings.Contains(name, " nat chain KUBE-SEP-")
}

// isCreatedByFirstPod reports whether an entry appears with the first pod on a node and then stays, such as the CNI
// bridge and containerd's directories.
func isCreatedByFirstPod(name string) bool {
	const containerd = "file /run/containerd/"
	for _, part := range []string{
		" cni0", "/var/lib/cni", "/var/lib/cni/results", "file /run/netns", "mount /run/netns",
		containerd + "io.containerd.grpc.v1.cri/containers", containerd + "io.containerd.grpc.v1.cri/sandboxes",
		containerd + "io.containerd.runtime.v2.task/k8s.io", containerd + "runc", containerd + "runc/k8s.io", containerd + "s",
	} {
		if strings.HasSuffix(name, part) || strings.Contains(name, part+" ") || strings.Contains(name, part+"/networks") {
			return true
		}
	}

	return false
}
