//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const capacityTypeLabel = "karpenter.sh/capacity-type"

// edge is a situation at the limits of a burst. Its workloads burst from home, or belong to a provider that also has
// home's nodes.
type edge struct {
	*scenario
	owner *cluster
}

func compareWithOneCluster(t *testing.T, test func(*edge)) {
	t.Parallel()
	t.Run("offloaded", func(t *testing.T) {
		s := newKarpenterScenario(t)
		test(&edge{s, s.home})
	})
	t.Run("control", func(t *testing.T) {
		s := newKarpenterScenario(t)
		s.createNamespace(s.cloud)
		test(&edge{s, s.cloud})
	})
}

func (e *edge) bursts() bool { return e.owner == e.home }

// share offers a NodePool of small nodes to home. more has additional fields for the pool's grows section.
func (e *edge) share(name string, upTo int, more string, labels map[string]string) (at place) {
	if e.bursts() {
		at = e.addPool(e.cloud, pool{name: name, labels: labels,
			grows: fmt.Sprintf("upTo: {cpu: %d, memory: 256Gi}, nodeSize: {cpu: 3900m, memory: 15Gi}, %s", upTo, more)})
	}
	return at
}

func (e *edge) allow(fields ...string) {
	if e.bursts() {
		e.burst(fields...)
	}
}

// awaitRunning waits until a workload has exactly the given numbers of pods: running counts those that are Running and
// not terminating, and pending all others.
func (e *edge) awaitRunning(app string, running, pending int) {
	e.Helper()
	e.settles(fmt.Sprintf("%d pods of %s run, and %d do not", running, app, pending), func(ctx context.Context) error {
		pods, err := e.listPods(ctx, e.owner, app)
		n := 0
		for _, pod := range pods {
			if pod.Status.Phase == corev1.PodRunning && pod.DeletionTimestamp == nil {
				n++
			}
		}
		if err == nil && (n != running || len(pods)-n != pending) {
			err = fmt.Errorf("%d of %d run", n, len(pods))
		}

		return err
	})
}

// fill runs three pods on each node that a NodePool with a limit of 8 CPUs allows. It adds them node by node, because
// Karpenter may exceed a limit while its nodes are starting.
func (e *edge) fill(app string) {
	e.Helper()
	for i := range 2 {
		e.deployIn(e.owner, workload{name: fmt.Sprint(app, i), pods: 3, cpu: 1})
		e.awaitRunning(fmt.Sprint(app, i), 3, 0)
	}
}

// TestKarpenterSpotLimit has a first pool that offers more than its NodePool delivers.
func TestKarpenterSpotLimit(t *testing.T) {
	compareWithOneCluster(t, func(e *edge) {
		e.addNodePoolOf("spot", "small", "spot", 8)
		e.share("spot", 64, "", nil)
		e.allow()
		e.fill("first")
		e.addNodePool("demand", "small", 200)
		e.share("demand", 200, "", nil)
		e.deployIn(e.owner, workload{name: "web", pods: 6, cpu: 1})
		e.awaitRunning("web", 6, 0)
		e.expectTwinsOn("web", capacityTypeLabel, "on-demand")
	})
}

// TestKarpenterRoomAtHome has pods that wait at the NodePool's limit when home gets a node.
func TestKarpenterRoomAtHome(t *testing.T) {
	compareWithOneCluster(t, func(e *edge) {
		e.addNodePool("web", "small", 8)
		e.share("web", 64, "", nil)
		e.allow()
		e.fill("first")
		e.deployIn(e.owner, workload{name: "web", pods: 5, cpu: 1})
		e.awaitRunning("web", 0, 5)
		if e.bursts() {
			e.awaitTwin("web", "is unschedulable", isUnschedulable)
			e.expectOutput([]string{"explain", "pod/" + e.twins("web")[0].Name, "-n", e.ns}, "whose autoscaler cannot add one", "--up-to")
		}

		e.addNodes(e.owner, nodes{count: 1, cpu: 6})
		e.awaitRunning("web", 5, 0)
	})
}

// TestKarpenterOneMisfit has a pod that fits the pool's nodeSize, but no real node beside the DaemonSet's pod. Smaller
// pods that come later must still run.
func TestKarpenterOneMisfit(t *testing.T) {
	compareWithOneCluster(t, func(e *edge) {
		if e.bursts() {
			e.createNamespace(e.cloud)
		}

		// Without its priority, the DaemonSet loses a new node to the pod if that is scheduled first.
		e.apply(e.cloud, `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent, namespace: %[1]s}, spec: {selector: {matchLabels: {app: agent}},
			template: {metadata: {labels: {app: agent}}, spec: {nodeSelector: {case: %[1]s, pool: web}, priorityClassName: system-node-critical,
			containers: [{name: app, image: app, resources: {requests: {cpu: 1200m}}}]}}}}`, e.ns)
		e.addNodePool("web", "small", 200)

		at := e.share("web", 200, "startsWithin: 20s", nil)
		e.allow()
		e.deployIn(e.owner, workload{name: "report", pods: 1, cpu: 3})
		if e.bursts() {
			e.eventually("the pool is exhausted by that pod", func(ctx context.Context) error {
				node, err := e.home.Kube.CoreV1().Nodes().Get(ctx, at.node, metav1.GetOptions{})
				if err != nil {
					return err
				}
				if info := nodepool.InfoOf(node); info == nil || !containsAll(info.ExhaustedBy, e.ns+"/report-") ||
					!containsAll(fmt.Sprint(node.Spec.Taints), v1alpha1.TaintExhausted) {
					return fmt.Errorf("its capacity is %+v, and its taints are %v", info, node.Spec.Taints)
				}
				return nil
			})
		}

		// A node fits one pod of web with or without the DaemonSet's pod, so the DaemonSet preempts none of them.
		e.deployIn(e.owner, workload{name: "web", pods: 3, cpu: 2})
		e.awaitRunning("web", 3, 0)
		e.awaitRunning("report", 0, 1)
	})
}

// TestKarpenterPriority fills a pool up to its offer, or up to its NodePool's limit. Then pods of a higher priority come.
func TestKarpenterPriority(t *testing.T) {
	t.Parallel()
	for name, upTo := range map[string]int{"offer": 6, "limit": 64} {
		t.Run(name, func(t *testing.T) {
			compareWithOneCluster(t, func(e *edge) {
				e.apply(e.owner, "{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 1000}")
				e.addNodePool("web", "small", 8)
				e.share("web", upTo, "", nil)
				e.allow()
				e.fill("batch")
				e.deployIn(e.owner, workload{name: "pay", pods: 3, cpu: 1, spec: "priorityClassName: high"})
				e.awaitRunning("pay", 3, 0)

				e.settles("three pods of batch still run", func(ctx context.Context) error {
					pods, err := e.owner.Kube.CoreV1().Pods(e.ns).List(ctx, metav1.ListOptions{LabelSelector: "app!=pay", FieldSelector: "status.phase=Running"})
					if err == nil && len(pods.Items) != 3 {
						err = fmt.Errorf("%d do", len(pods.Items))
					}
					return err
				})

				if e.bursts() && name == "offer" {
					e.deploy(workload{name: "late", pods: 1, cpu: 1})
					e.awaitEvent("late", "NoPeerHasRoom")
					e.expectOutput([]string{"explain", "pod/" + e.podOf("late"), "-n", e.ns}, "cloud is at its limit", "--up-to")
				}
			})
		})
	}
}

// TestKarpenterNodeRequirements has a NodePool whose cheapest nodes are small spot nodes.
func TestKarpenterNodeRequirements(t *testing.T) {
	compareWithOneCluster(t, func(e *edge) {
		e.addNodePoolOf("web", "small, large", "spot, on-demand", 200)
		e.share("web", 200, "", map[string]string{corev1.LabelInstanceTypeStable: "large"})
		e.allow()
		for _, w := range []struct{ name, spec, key, value string }{
			{"any", "", capacityTypeLabel, "spot"},
			{"pay", "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [" +
				"{key: " + capacityTypeLabel + ", operator: NotIn, values: [spot]}]}]}}}", capacityTypeLabel, "on-demand"},
			{"big", "nodeSelector: {" + corev1.LabelInstanceTypeStable + ": large}", corev1.LabelInstanceTypeStable, "large"},
		} {
			e.deployIn(e.owner, workload{name: w.name, pods: 2, cpu: 1, spec: w.spec})
			e.awaitRunning(w.name, 2, 0)
			e.expectTwinsOn(w.name, w.key, w.value)
		}
	})
}

// TestKarpenterLastNode has a pod that fits at home only if home is then full. Karpenter at one cluster would move it
// there, and remove its node.
func TestKarpenterLastNode(t *testing.T) {
	s := newKarpenterScenario(t)
	s.addNodes(s.home, nodes{count: 1, cpu: 10})
	nodePool := s.addNodePool("web", "small", 200)
	at := s.addPool(s.cloud, pool{name: "web", grows: "upTo: {cpu: 64, memory: 256Gi}, nodeSize: {cpu: 3900m, memory: 15Gi}"})
	s.burst("comeHome: {stabilization: 2s}")
	s.deploy(workload{name: "filler", pods: 5, cpu: 2})
	s.await("filler", counts{atHome: 5})
	s.deploy(workload{name: "web", pods: 1, cpu: 2})
	s.await("web", counts{at.node: 1})
	s.scale("filler", 4)
	s.await("web", counts{atHome: 1})
	s.awaitShrunk(nodePool, 0)

	s.eventually("home has sent a heartbeat", func(ctx context.Context) error {
		requests, err := s.cloud.Kube.CoreV1().ConfigMaps("spillway-tenant-home").Get(ctx, v1alpha1.RequestsConfigMap, metav1.GetOptions{})
		if err == nil && requests.Annotations[v1alpha1.AnnotationHeartbeat] == "" {
			err = fmt.Errorf("the requests have the annotations %v", requests.Annotations)
		}
		return err
	})
}

// TestKarpenterNoIdleWait checks that the policy of `spillway offload` bursts without waiting for its delay, the field
// after, which is longer than the test. It logs how long the NodeClaim takes.
func TestKarpenterNoIdleWait(t *testing.T) {
	f := shared.Get(t)
	for _, owner := range []*cluster{f.cloud, f.home} {
		t.Run(owner.Name(), func(t *testing.T) {
			e := &edge{newScenarioOf(t, f.home, f.cloud), owner}
			nodePool := e.addNodePool("web", "small", 200)
			e.share("web", 64, "", nil)
			if e.bursts() {
				e.expectOutput([]string{"offload", e.ns, "--when", "Burst", "--to", "cloud", "--name", "all"}, "it is Ready", "in peers while home is full")
				e.policy("burst: {after: 1h}")
			} else {
				e.createNamespace(e.cloud)
			}

			began := time.Now()
			e.deployIn(owner, workload{name: "web", pods: 3, cpu: 1})
			e.eventually("Karpenter creates a NodeClaim", func(context.Context) error {
				if e.bought(nodePool) == 0 {
					return errors.New("there is none")
				}
				return nil
			})

			t.Logf("from the Deployment to the NodeClaim: %.1f s", time.Since(began).Seconds())
			e.awaitRunning("web", 3, 0)
		})
	}
}
