//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestCapacityFollows verifies that the virtual node's allocatable tracks the provider's free capacity for this
// consumer, and that the provider enforces the share.
func TestCapacityFollows(t *testing.T) {
	s := newScenario(t)
	s.awaitAllocatable("128", "4 nodes of 32 CPUs are free")
	t.Run("ProviderPods", func(t *testing.T) { s.withT(t).testProviderPods() })
	t.Run("Cordon", func(t *testing.T) { s.withT(t).testCordon() })
	t.Run("TenantPodsDoNotReduceAllocatable", func(t *testing.T) { s.withT(t).testTenantPods() })
	t.Run("HalfShare", func(t *testing.T) { s.withT(t).testHalfShare() })
	t.Run("QuotaOverTwoNamespaces", func(t *testing.T) { s.withT(t).testQuotaOverTwoNamespaces() })
}

// awaitAllocatable waits until the virtual node has the given allocatable CPU.
func (s *scenario) awaitAllocatable(cpu, description string) {
	s.Helper()
	want := resource.MustParse(cpu)
	s.eventually(shortTimeout, description, func(ctx context.Context) error {
		node, err := s.getVirtualNode(ctx)
		if err != nil {
			return err
		}
		if got := node.Status.Allocatable[corev1.ResourceCPU]; got.Cmp(want) != 0 {
			return fmt.Errorf("node %s offers %s CPUs, want %s", nodeName, got.String(), cpu)
		}
		return nil
	})
}

func (s *scenario) testProviderPods() {
	pods := s.provider.Kube.CoreV1().Pods(metav1.NamespaceDefault)
	other := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "other"}, Spec: corev1.PodSpec{Containers: remoteSpec().Containers}}
	withCPURequest("5")(other)
	_, err := pods.Create(s.ctx, other, metav1.CreateOptions{})
	s.must(err)
	s.awaitAllocatable("123", "the provider's own pod requests 5 CPUs")
	s.must(pods.Delete(s.ctx, "other", forceDeleteOptions()))
	s.awaitAllocatable("128", "the provider's own pod is gone")
}

func (s *scenario) testCordon() {
	s.cordon(west+"-node-1", true)
	s.awaitAllocatable("96", "a node is cordoned")
	s.cordon(west+"-node-1", false)
	s.awaitAllocatable("128", "the node is uncordoned")
}

func (s *scenario) cordon(node string, unschedulable bool) {
	s.Helper()
	_, err := s.provider.Kube.CoreV1().Nodes().Patch(s.ctx, node, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, unschedulable), metav1.PatchOptions{})
	s.must(err)
}

func (s *scenario) testTenantPods() {
	s.createPod(s.remotePod("own", withCPURequest("3")))
	s.awaitRunning("own")
	framework.Consistently(s, 4*time.Second, "the node's allocatable includes what this consumer uses", func(ctx context.Context) error {
		node, err := s.getVirtualNode(ctx)
		if err != nil {
			return err
		}
		if got := node.Status.Allocatable[corev1.ResourceCPU]; got.Value() != 128 {
			return fmt.Errorf("it is %s CPUs, want 128", got.String())
		}
		return nil
	})
	s.deletePod("own", forceDeleteOptions())
}

func (s *scenario) testHalfShare() {
	if r := s.spillway(s.ctx, peerArgs("--share", "50")...); r.code != 0 {
		s.Fatalf("peer --share 50: %s", r)
	}
	s.awaitAllocatable("64", "half of 128 CPUs is shared")
	if r := s.spillway(s.ctx, peerArgs("--share", "100")...); r.code != 0 {
		s.Fatalf("peer --share 100: %s", r)
	}
	s.awaitAllocatable("128", "everything is shared")
}

// testQuotaOverTwoNamespaces bypasses the scheduler at home, like a consumer that ignores the advertised capacity.
func (s *scenario) testQuotaOverTwoNamespaces() {
	s.Cleanup(func() {
		if r := s.spillway(s.ctx, peerArgs("--share-resources", "")...); r.code != 0 {
			s.Errorf("peer --share-resources '': %s", r)
		}
	})
	if r := s.spillway(s.ctx, peerArgs("--share-resources", "cpu=4")...); r.code != 0 {
		s.Fatalf("peer --share-resources cpu=4: %s", r)
	}
	s.awaitAllocatable("4", "no more than 4 CPUs are shared")
	onNode := func(pod *corev1.Pod) { pod.Spec.NodeName = nodeName }
	s.createPod(s.remotePod("first", onNode, withCPURequest("3")))
	s.awaitRunning("first")

	other := *s
	other.ns = s.createNamespace(true)
	second := s.awaitTenantNamespace(other.ns)
	s.awaitQuota(second, "1", "the second namespace gets the unused quota")
	other.createPod(other.remotePod("second", onNode, withCPURequest("2")))
	s.eventually(shortTimeout, "the provider rejects a pod that exceeds the share", func(ctx context.Context) error {
		return other.checkNotOffloaded(ctx, "second", "RefusedByProvider")
	})
	s.deletePod("first", forceDeleteOptions())
	// TestForeignPod covers the retry
	s.awaitQuota(second, "4", "the second namespace gets the whole quota when the first is empty")
}

// awaitQuota waits until the provider enforces the given CPU quota in a namespace. It reads the status, because that is
// what the API server enforces.
func (s *scenario) awaitQuota(namespace, cpu, description string) {
	s.Helper()
	want := resource.MustParse(cpu)
	s.eventually(shortTimeout, description, func(ctx context.Context) error {
		quota, err := s.provider.Kube.CoreV1().ResourceQuotas(namespace).Get(ctx, "spillway", getOptions())
		if err != nil {
			return err
		}
		if hard := quota.Status.Hard["requests.cpu"]; hard.Cmp(want) != 0 {
			return fmt.Errorf("its quota is %s CPUs, want %s", hard.String(), cpu)
		}
		return nil
	})
}
