//go:build linux

package pools

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestCommands sets up pools with the CLI alone, from what it proposes.
func TestCommands(t *testing.T) {
	t.Parallel()
	f := shared.Get(t)
	s := newScenarioOf(t, f.mixed, f.cloud)
	name := s.addNodePool("web", "small", 8)
	s.addPoolNodes(s.cloud, "fixed", nodes{count: 1, cpu: 2})

	var dryRun struct {
		Autoscalers []string
		Proposal    struct{ Pools []v1alpha1.SharedPool }
	}
	s.readJSON(&dryRun, "peer", "--remote-context", "cloud", "--tunnel", "Off", "--dry-run")
	if !slices.ContainsFunc(dryRun.Proposal.Pools, func(p v1alpha1.SharedPool) bool {
		return p.Name == name && p.Grows != nil && p.Grows.UpTo.Cpu().Value() == 7
	}) || len(dryRun.Autoscalers) != 1 {
		t.Fatalf("peer does not find Karpenter, or does not propose the NodePool %s up to its limit, less DaemonSets: %+v", name, dryRun)
	}
	if err := s.consumer.peer(s.ctx, s.cloud, "--pool", "absent"); !containsAll(fmt.Sprint(err), "absent", name) {
		t.Errorf("peer with an unknown pool does not name it and the known ones: %v", err)
	}

	s.must(s.consumer.peer(s.ctx, s.cloud,
		"--pool", name, "--pool-up-to", name+":cpu=8,memory=32Gi", "--pool-node-size", name+":cpu=3900m,memory=15Gi",
		"--pool", "fixed:case="+s.ns+",pool=fixed", "--pool-node-labels", "fixed:case="+s.ns))
	grows := place{node: "spillway-cloud", name: "pool " + name + " of cloud"}
	if node := s.awaitOffer(grows, 8); node.Labels["lab.spillway.dev/simulated"] != "" {
		t.Errorf("the virtual node has a label in Spillway's domain from the NodePool: %v", node.Labels)
	}
	s.awaitOffer(place{node: "spillway-cloud.fixed", name: "pool fixed of cloud"}, 2)
	s.burst()
	s.deploy(workload{name: "web", pods: 1, cpu: 3})
	s.deploy(workload{name: "huge", pods: 1, cpu: 5})
	s.await("web", counts{grows.node: 1})

	s.expectOutput([]string{"explain", "pod/" + s.podOf("web"), "-n", s.ns}, name+": no other pool", "cloud/fixed",
		"the pod needs cpu 3, and the pool's largest node has 2")
	s.expectOutput([]string{"explain", "pod/" + s.podOf("huge"), "-n", s.ns}, "cloud/"+name,
		"the pod needs cpu 5, and the pool's largest node has 3900m")
	s.expectOutput([]string{"status", "cloud"}, "CAN GROW TO", "cloud/"+name, "grows", "cloud/fixed")
	s.expectOutput([]string{"doctor", "cloud", "--remote-context", "cloud"}, "spillway-cloud.fixed (pool fixed of cloud) is Ready")
	s.expectPoolStatus()

	s.scale("web", 0)
	s.await("web", counts{})
	_, err := s.consumer.spillway(s.ctx, "unpeer", "cloud", "--remote-context", "cloud", "--timeout", timeout.String())
	s.must(err)
	if left := s.virtualNodes(); len(left) > 0 {
		t.Errorf("unpeer leaves %d virtual nodes, such as %s", len(left), left[0].Name)
	}
}

// expectPoolStatus checks the first pool of TestCommands in the output of status.
func (s *scenario) expectPoolStatus() {
	s.Helper()
	var status struct {
		Peerings []struct {
			BorrowedPools []struct {
				State                 string
				Used, Free, CanGrowTo corev1.ResourceList
			}
		}
	}

	s.readJSON(&status, "status", "cloud")
	if len(status.Peerings) != 1 || len(status.Peerings[0].BorrowedPools) != 2 {
		s.Fatalf("status shows %+v, want two pools", status)
	}

	p := status.Peerings[0].BorrowedPools[0]
	got := fmt.Sprintf("%s: %s used, %s free, up to %s", p.State, p.Used.Cpu(), p.Free.Cpu(), p.CanGrowTo.Cpu())
	if want := "grows: 3 used, 5 free, up to 8"; got != want {
		s.Errorf("status shows %q, want %q", got, want)
	}
}

func (s *scenario) readJSON(into any, args ...string) {
	s.Helper()
	out, err := s.consumer.command(s.ctx, append(args, "-o", "json")...).Output()
	if err != nil {
		s.Fatalf("spillway %s: %v\n%s", args[0], err, out)
	}
	s.must(json.Unmarshal(out, into))
}

// expectOutput waits until a command prints all parts. It ignores the exit code, which is a verdict for some commands.
func (s *scenario) expectOutput(args []string, parts ...string) {
	s.Helper()
	s.eventually(fmt.Sprintf("spillway %s prints %q", args[0], parts), func(ctx context.Context) error {
		out, _ := s.consumer.spillway(ctx, args...)
		if !containsAll(out, parts...) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

func (s *scenario) podOf(app string) string {
	s.Helper()
	pods, err := s.listPods(s.ctx, s.consumer, app)
	if err != nil || len(pods) != 1 {
		s.Fatalf("%s has %d pods, want one: %v", app, len(pods), err)
	}
	return pods[0].Name
}
