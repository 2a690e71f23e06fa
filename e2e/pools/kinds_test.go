//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	toleratesGPU = "tolerations: [{key: " + gpu + ", operator: Exists}]"
	// expendableCutoff is the default priority below which the cluster autoscaler adds no node for a pod.
	expendableCutoff = -10
)

// poolSituations returns the situations that need pools.
func poolSituations() []situation {
	all := []situation{
		{name: "grow", run: testGrow},
		{name: "gpu-taint", run: testGPUTaint},
		{name: "gpu-model", run: testGPUModel},
		{name: "arch", run: testArchitectures},
		{name: "price", run: testPrice},
		{name: "dra-extended", run: testExtendedResource},
	}

	if framework.IsLong() {
		all = append(all, situation{name: "slow-node", run: testSlowNode})
	}
	return all
}

// needsNode reports whether the cluster autoscaler, by its documented rules, would add a node for a pod.
func needsNode(pod corev1.Pod) bool {
	return isUnschedulable(pod) && *pod.Spec.Priority >= expendableCutoff
}

func isUnschedulable(pod corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
	})
}

// awaitTwin waits until a twin of a workload matches.
func (s *scenario) awaitTwin(app, description string, matches func(corev1.Pod) bool) {
	s.Helper()
	s.eventually("a twin of "+app+" "+description, func(ctx context.Context) error {
		twins, err := s.listPods(ctx, s.provider, app)
		if err == nil && !slices.ContainsFunc(twins, matches) {
			err = fmt.Errorf("none of %d does", len(twins))
		}
		return err
	})
}

// testGrow acts as the cluster autoscaler.
func testGrow(s *scenario) {
	s.addNodes(s.home, nodes{count: 1, cpu: 2})
	at := s.addPool(s.provider, pool{name: "web", nodes: nodes{count: 1, cpu: 4},
		grows: "upTo: {cpu: 12, memory: 256Gi}, nodeSize: {cpu: 4, memory: 16Gi}"})
	s.burst()
	s.deploy(workload{name: "web", pods: 15, cpu: 1})

	for _, running := range []int{4, 8} {
		s.await("web", counts{atHome: 2, at.node: running, hanging: 12 - running, unbound: 1})
		s.awaitTwin("web", "needs a node", needsNode)
		s.addPoolNodes(s.provider, "web", nodes{count: 1, cpu: 4})
	}

	s.awaitStable("web", counts{atHome: 2, at.node: 12, unbound: 1})
	for _, twin := range s.twins("web") {
		if *twin.Spec.Priority >= 0 {
			s.Errorf("twin %s has the priority %d, so the provider's own pods cannot preempt it", twin.Name, *twin.Spec.Priority)
		}
	}
}

// testSlowNode has a node that takes longer than a pod usually may take to start, and a second pool with capacity. The
// autoscaler's Event about one twin makes all pods wait for that node.
func testSlowNode(s *scenario) {
	at := s.addPool(s.provider, pool{name: "slow", grows: "upTo: {cpu: 8, memory: 64Gi}, nodeSize: {cpu: 4, memory: 16Gi}"})
	s.addPool(s.provider, pool{name: "warm", nodes: nodes{count: 1, cpu: 16}})
	s.burst()
	history := s.record()
	s.deploy(workload{name: "web", pods: 4, cpu: 1})
	s.awaitTwin("web", "needs a node", needsNode)
	s.reportScaleUp(s.twins("web")[0])
	s.await("web", counts{hanging: 4})
	framework.Consistently(s, 70*time.Second, "the pods wait for their node", s.placed("web", counts{hanging: 4}))
	s.addPoolNodes(s.provider, "slow", nodes{count: 1, cpu: 4})
	s.await("web", counts{at.node: 4})
	s.expectNoneReplaced(history, "web", 4)
}

// reportScaleUp creates the Event with which the cluster autoscaler says that it adds a node for a twin.
func (s *scenario) reportScaleUp(twin corev1.Pod) {
	s.Helper()
	_, err := s.provider.Kube.CoreV1().Events(twin.Namespace).Create(s.ctx, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{GenerateName: twin.Name + "-"},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: twin.Namespace, Name: twin.Name, UID: twin.UID},
		Source:         corev1.EventSource{Component: "cluster-autoscaler"},
		Type:           corev1.EventTypeNormal, Reason: "TriggeredScaleUp", Message: "pod triggered scale-up",
		FirstTimestamp: metav1.Now(), LastTimestamp: metav1.Now(), Count: 1,
	}, metav1.CreateOptions{})
	s.must(err)
}

func testGPUTaint(s *scenario) {
	gpus := s.addPool(s.provider, pool{name: "a100", nodes: nodes{count: 2, cpu: 8, gpus: 4, tainted: true},
		labels: map[string]string{"gpu": "a100"}})
	cpus := s.addPool(s.provider, pool{name: "cpu", nodes: nodes{count: 1, cpu: 8}})
	s.burst()
	s.deploy(workload{name: "infer", pods: 4, cpu: 1, limits: gpu + ": 1", spec: "nodeSelector: {gpu: a100}, " + toleratesGPU})
	s.deploy(workload{name: "web", pods: 2, cpu: 1})
	s.await("infer", counts{gpus.node: 4})
	s.await("web", counts{cpus.node: 2})
	s.expectTwinsOn("infer", poolLabel, "a100")
	s.expectTwinsOn("web", poolLabel, "cpu")

	for _, twin := range s.twins("web") {
		if *twin.Spec.Priority >= expendableCutoff {
			s.Errorf("twin %s of a pool that does not grow has the priority %d, for which the cluster autoscaler adds nodes",
				twin.Name, *twin.Spec.Priority)
		}
	}
}

func testGPUModel(s *scenario) {
	at := map[string]place{}
	for _, model := range []string{"t4", "a100"} {
		at[model] = s.addPool(s.provider, pool{name: model, nodes: nodes{count: 2, cpu: 8, gpus: 4}, labels: map[string]string{"gpu": model}})
	}
	s.burst()
	s.deploy(workload{name: "infer", pods: 9, cpu: 1, limits: gpu + ": 1", spec: "nodeSelector: {gpu: a100}"})
	s.awaitEvent("infer", at["a100"].name+" has no capacity for "+gpu)
	s.awaitStable("infer", counts{at["a100"].node: 8, unbound: 1})
	s.expectTwinsOn("infer", poolLabel, "a100")
}

func testArchitectures(s *scenario) {
	at := map[string]place{}
	for _, arch := range []string{"amd64", "arm64"} {
		at[arch] = s.addPool(s.provider, pool{name: arch,
			nodes: nodes{count: 2, cpu: 8, labels: map[string]string{corev1.LabelArchStable: arch}}})
	}

	s.burst()
	for arch := range at {
		s.deploy(workload{name: arch, pods: 6, cpu: 1, spec: "nodeSelector: {" + corev1.LabelArchStable + ": " + arch + "}"})
	}

	s.deploy(workload{name: "silent", pods: 6, cpu: 1})
	for arch := range at {
		s.await(arch, counts{at[arch].node: 6})
		s.expectTwinsOn(arch, corev1.LabelArchStable, arch)
	}
	s.await("silent", counts{at["amd64"].node: 6})
}

// testPrice lists the expensive pool first.
func testPrice(s *scenario) {
	onDemand := s.addPool(s.provider, pool{name: "dear", nodes: nodes{count: 2, cpu: 8},
		labels: map[string]string{"capacity": "on-demand", v1alpha1.LabelPrice: "1"}})
	spot := s.addPool(s.provider, pool{name: "spot", nodes: nodes{count: 2, cpu: 8},
		labels: map[string]string{"capacity": "spot", v1alpha1.LabelPrice: "0.3"}})
	s.burst()
	s.runJob(workload{name: "prefers", pods: 8, cpu: 1, spec: `affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [
		{weight: 100, preference: {matchExpressions: [{key: capacity, operator: In, values: [spot]}]}}]}}`})
	s.await("prefers", counts{spot.node: 8})
	s.expectTwinsOn("prefers", poolLabel, "spot")

	s.burst("choose: Cheapest")
	s.runJob(workload{name: "cheapest", pods: 10, cpu: 1})
	s.await("cheapest", counts{spot.node: 8, onDemand.node: 2})
}

// testExtendedResource offers two of four devices that only DRA knows.
func testExtendedResource(s *scenario) {
	s.addPoolNodes(s.provider, "dra", nodes{count: 1, cpu: 8})
	_, device := s.addDevices()
	at := s.addPool(s.provider, pool{name: "dra", grows: "upTo: {cpu: 8, memory: 64Gi, " + device + ": 2}, nodeSize: {cpu: 8, memory: 64Gi}"})
	s.burst()
	s.deploy(workload{name: "infer", pods: 3, cpu: 1, limits: device + ": 1"})
	s.awaitStable("infer", counts{at.node: 2, unbound: 1})

	for _, twin := range s.twins("infer") {
		if twin.Status.ExtendedResourceClaimStatus == nil {
			s.must(errors.New("twin " + twin.Name + " has no claim for its device"))
		}
	}
}
