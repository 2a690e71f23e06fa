//go:build linux

package pools

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// situation is a test that must end the same whether or not the provider has pools.
type situation struct {
	name string
	run  func(*scenario)
	// longWithoutPools leaves the variant without pools to the long form, because those run one at a time.
	longWithoutPools bool
}

func situations() []situation {
	return []situation{
		{"take-back", testTakeBack, true},
		{"refused-burst", testRefusedBurst, true},
		{"refused-allowed", testRefusedAllowed, true},
		{"migrate-one-per-host", testMigrateOnePerHost, true},
		{"too-large", testTooLarge, true},
		{"fragments", testFragments, false},
		{"fragments-always", testFragmentsAlways, true},
		{"one-per-host", testOnePerHost, true},
		{"zones", testZones, true},
		{"way-home", testWayHome, true},
		{"dra-claim", testResourceClaims, true},
		{"device-not-offered", testDeviceNotOffered, false},
		{"gang", testGang, true},
		{"gang-gaps", testGangGaps, true},
		{"together", testTogether, true},
		{"flavor", testFlavor, true},
	}
}

func TestWithPools(t *testing.T) {
	t.Parallel()
	for _, row := range append(situations(), poolSituations()...) {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			row.run(newScenario(t))
		})
	}
}

// TestWithoutPools has all tests that use the provider plain, because each needs its whole offer.
func TestWithoutPools(t *testing.T) {
	t.Parallel()
	f := shared.Get(t)
	for _, row := range append(situations(), situation{"three", testThreeConsumers, false}, situation{"add-pools", testAddPools, false}) {
		if framework.IsLong() || !row.longWithoutPools {
			t.Run(row.name, func(t *testing.T) { row.run(newScenarioOf(t, f.home, f.plain)) })
		}
	}
}

// testTakeBack has a policy patch that selects no node, so that a twin stays unschedulable although the pod fits.
func testTakeBack(s *scenario) {
	at := s.lend(nodes{count: 1, cpu: 8})
	s.policy("when: Burst, burst: {after: 1s}, peers: [{name: " + s.provider.Name() + ", patch: {nodeSelector: {disk: none}}}]")
	s.runJob(workload{name: "train", pods: 2, cpu: 2})
	s.await("train", counts{hanging: 2})

	s.addNodes(s.home, nodes{count: 1, cpu: 4})
	s.await("train", counts{atHome: 2})
	s.awaitEvent("train", "TakenBack", at.name)
	s.settles("the Job counts no failure, and no twin is left", func(ctx context.Context) error {
		job, err := s.home.Kube.BatchV1().Jobs(s.ns).Get(ctx, "train", metav1.GetOptions{})
		if err != nil {
			return err
		}
		twins, err := s.listPods(ctx, s.provider, "train")
		if job.Status.Failed > 0 || job.Status.Active != 2 || len(job.Status.Conditions) > 0 || len(twins) > 0 {
			return fmt.Errorf("there are %d twins, and the Job's status is %+v", len(twins), job.Status)
		}
		return err
	})
}

func testTooLarge(s *scenario) {
	at := s.lend(nodes{count: 6, cpu: 8})
	s.burst()
	history := s.record()
	s.runJob(workload{name: "train", pods: 1, cpu: 20})
	s.deploy(workload{name: "web", pods: 1, cpu: 20})
	for _, app := range []string{"train", "web"} {
		s.awaitEvent(app, "it needs cpu 20, and the largest node of "+at.name+" has 8")
		s.await(app, counts{unbound: 1})
	}

	s.addNodes(s.home, nodes{count: 1, cpu: 64})
	for _, app := range []string{"train", "web"} {
		s.await(app, counts{atHome: 1})
		s.expectNoneReplaced(history, app, 1)
	}
}

func testFragments(s *scenario)       { testFragmentsWith(s, func() { s.burst() }) }
func testFragmentsAlways(s *scenario) { testFragmentsWith(s, s.always) }

// testFragmentsWith leaves the provider 40 CPUs in pieces of 4. The large pods come first, and would use up that sum.
func testFragmentsWith(s *scenario, applyPolicy func()) {
	at := s.lend(nodes{count: 10, cpu: 10})
	s.createNamespace(s.provider)
	s.deployIn(s.provider, workload{name: "own", pods: 10, cpu: 6})
	s.awaitOffer(at, 40)
	applyPolicy()

	s.runJob(workload{name: "large", pods: 5, cpu: 8})
	s.awaitEvent("large", "it needs cpu 8, and the largest node of "+at.name+" has 4")
	s.deploy(workload{name: "small", pods: 10, cpu: 2})
	s.await("small", counts{at.node: 10})
	s.await("large", counts{unbound: 5})
}

// testOnePerHost has one pod more than there are hosts.
func testOnePerHost(s *scenario) {
	s.addNodes(s.home, nodes{count: 2, cpu: 8})
	at := s.lend(nodes{count: 6, cpu: 8})
	s.burst()
	s.deploy(workload{name: "web", pods: 9, cpu: 1, spec: `affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
		{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}]}}`})
	s.awaitStable("web", counts{atHome: 2, at.node: 6, unbound: 1})

	hosts := map[string]bool{}
	for _, twin := range s.twins("web") {
		hosts[twin.Spec.NodeName] = true
	}

	if len(hosts) != 6 {
		s.Errorf("the twins run on %v, want one on each of 6 hosts", hosts)
	}
}

func spread(app, key string, when corev1.UnsatisfiableConstraintAction) string {
	return fmt.Sprintf("{maxSkew: 1, topologyKey: %s, whenUnsatisfiable: %s, nodeTaintsPolicy: Honor, "+
		"labelSelector: {matchLabels: {app: %s}}}",
		key, when, app)
}

func testZones(s *scenario) {
	for _, zone := range []string{"a", "b", "c"} {
		s.addNodes(s.home, nodes{count: 1, cpu: 2, labels: map[string]string{corev1.LabelTopologyZone: "home-" + zone}})
	}
	at := s.lend(nodes{count: 3, cpu: 8})
	spreadOut := func(app string) workload {
		return workload{name: app, pods: 12, cpu: 1,
			spec: "topologySpreadConstraints: [" + spread(app, corev1.LabelTopologyZone, corev1.DoNotSchedule) + "]"}
	}
	s.burst()
	s.deploy(spreadOut("kept"))
	s.awaitEvent("kept", at.name+" lacks the label "+corev1.LabelTopologyZone, "burst.zoneSpread: Prefer")
	s.await("kept", counts{atHome: 6, unbound: 6})
	s.expectNotSent("kept")
	s.scale("kept", 0)
	s.await("kept", counts{})

	s.burst("zoneSpread: Prefer")
	web := spreadOut("web")
	s.eventually("the webhook softens the spread", func(ctx context.Context) error {
		template := s.template(web)
		template.Name = "probe"
		pod, err := s.home.Kube.CoreV1().Pods(s.ns).Create(ctx, &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec},
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && pod.Spec.TopologySpreadConstraints[0].WhenUnsatisfiable != corev1.ScheduleAnyway {
			err = fmt.Errorf("a new pod has %v", pod.Spec.TopologySpreadConstraints)
		}
		return err
	})
	s.deploy(web)
	s.await("web", counts{atHome: 6, at.node: 6})
}

func testWayHome(s *scenario) {
	s.addNodes(s.home, nodes{count: 2, cpu: 2})
	at := s.lend(nodes{count: 4, cpu: 4})
	s.burst("comeHome: {stabilization: 3s}")
	history := s.record()
	s.deploy(workload{name: "web", pods: 12, cpu: 1, spec: fmt.Sprintf("topologySpreadConstraints: [%s, %s]",
		spread("web", corev1.LabelHostname, corev1.DoNotSchedule), spread("web", corev1.LabelTopologyZone, corev1.ScheduleAnyway))})
	s.await("web", counts{atHome: 4, at.node: 8})
	s.eventually("the history has all pods", func(context.Context) error {
		history.TrackMinReady("web")
		if history.MinReady("web") < 12 {
			return fmt.Errorf("%d are Ready", history.MinReady("web"))
		}
		return nil
	})

	s.addNodes(s.home, nodes{count: 4, cpu: 4})
	s.await("web", counts{atHome: 12})
	if fewest := history.MinReady("web"); fewest < 12 {
		s.Errorf("only %d of 12 pods were Ready on the way home:\n%s", fewest, history)
	}
}

// addDevices gives the scenario's first node in the provider four devices that only DRA knows. It returns the name of
// their DeviceClass, which both clusters have, and of its extended resource.
func (s *scenario) addDevices() (class, extendedResource string) {
	s.Helper()
	class = s.ns + ".example.com"
	extendedResource = "example.com/" + s.ns
	for _, c := range []*cluster{s.consumer, s.provider} {
		s.apply(c, `{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: %[1]s},
			spec: {extendedResourceName: %[2]s, selectors: [{cel: {expression: "device.driver == '%[1]s'"}}]}}`, class, extendedResource)
		s.Cleanup(func() { s.must(c.Kube.ResourceV1().DeviceClasses().Delete(s.ctx, class, metav1.DeleteOptions{})) })
	}

	nodes, err := s.listNodes(s.ctx, s.provider)
	s.must(err)
	s.apply(s.provider, `{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: %[1]s}, spec: {driver: %[1]s, nodeName: %[2]s,
		pool: {name: %[2]s, generation: 1, resourceSliceCount: 1}, devices: [{name: a}, {name: b}, {name: c}, {name: d}]}}`, class, nodes[0].Name)
	s.Cleanup(func() {
		s.must(s.provider.Kube.ResourceV1().ResourceSlices().Delete(s.ctx, class, metav1.DeleteOptions{}))
	})
	return class, extendedResource
}

func testResourceClaims(s *scenario) {
	s.lend(nodes{count: 1, cpu: 8})
	class, _ := s.addDevices()
	s.apply(s.home, `{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: gpu, namespace: %s},
		spec: {spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: %s}}]}}}}`, s.ns, class)
	s.burst()
	s.deploy(workload{name: "infer", pods: 2, cpu: 1, spec: "resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]"})
	s.awaitEvent("infer", "no devices for its resource claims", "extended resource")
	s.await("infer", counts{unbound: 2})
	s.expectNotSent("infer")
}

// testDeviceNotOffered has a pod that names its virtual node, so that only the provider can refuse it.
func testDeviceNotOffered(s *scenario) {
	at := s.lend(nodes{count: 1, cpu: 8})
	_, device := s.addDevices()
	s.always()
	s.deploy(workload{name: "web", pods: 1, cpu: 1})
	s.await("web", counts{at.node: 1})

	s.deploy(workload{name: "pinned", pods: 1, cpu: 1, limits: device + ": 1", spec: "nodeName: " + at.node})
	s.settles("the provider refuses the pod", func(ctx context.Context) error {
		pods, err := s.listPods(ctx, s.home, "pinned")
		if err != nil || len(pods) != 1 {
			return fmt.Errorf("there are %d pods: %w", len(pods), err)
		}
		for _, c := range pods[0].Status.Conditions {
			if c.Type == v1alpha1.PodConditionOffloaded && c.Reason == v1alpha1.ReasonTwinRefused && strings.Contains(c.Message, device) {
				return nil
			}
		}
		return fmt.Errorf("its conditions are %v", pods[0].Status.Conditions)
	})
	if twins, err := s.listPods(s.ctx, s.provider, "pinned"); err != nil || len(twins) > 0 {
		s.Errorf("the pod has %d twins: %v", len(twins), err)
	}
}

func (s *scenario) runGang(name string, pods, cpu int) {
	s.Helper()
	s.apply(s.home, `{apiVersion: scheduling.k8s.io/v1beta1, kind: PodGroup, metadata: {name: %s, namespace: %s},
		spec: {schedulingPolicy: {gang: {minCount: %d}}}}`, name, s.ns, pods)
	s.runJob(workload{name: name, pods: pods, cpu: cpu, spec: "schedulingGroup: {podGroupName: " + name + "}"})
}

func testGang(s *scenario) {
	s.addNodes(s.home, nodes{count: 1, cpu: 6})
	at := s.lend(nodes{count: 2, cpu: 6})
	s.burst()
	s.runGang("large", 8, 1)
	s.await("large", counts{at.node: 8})
	s.runGang("small", 4, 1)
	s.await("small", counts{atHome: 4})
}

// testGangGaps has a gang that fits the provider's sum, but not its nodes until there is one more.
func testGangGaps(s *scenario) {
	at := s.lend(nodes{count: 5, cpu: 3})
	s.burst()
	s.runGang("train", 6, 2)
	s.awaitEvent("train", at.name+" has no nodes that fit all 6 pods")
	s.awaitStable("train", counts{unbound: 6})

	s.addPoolNodes(s.provider, "nodes", nodes{count: 1, cpu: 3})
	s.await("train", counts{at.node: 6})
}

func testTogether(s *scenario) {
	s.addNodes(s.home, nodes{count: 1, cpu: 6})
	at := s.lend(nodes{count: 2, cpu: 6})
	s.burst("together: {label: batch.kubernetes.io/job-name}")
	s.runJob(workload{name: "train", pods: 8, cpu: 1})
	s.await("train", counts{at.node: 8})
}

// testFlavor has a Job as Kueue leaves it after admitting it to a flavor that stands for the peer.
func testFlavor(s *scenario) {
	const queue = "kueue.x-k8s.io/queue-name"
	s.addNodes(s.home, nodes{count: 1, cpu: 6})
	at := s.lend(nodes{count: 2, cpu: 6})
	s.policy("when: Allowed")
	s.runJob(workload{name: "train", pods: 8, cpu: 1, labels: map[string]string{queue: "team"},
		spec: "nodeSelector: {" + v1alpha1.LabelPeer + ": " + s.provider.Name() + "}"})
	s.await("train", counts{at.node: 8})

	for _, twin := range s.twins("train") {
		if twin.Labels[v1alpha1.LabelPool] != "" && twin.Labels[queue] != "" {
			s.Errorf("twin %s names a queue of home, for which a Kueue in the provider would hold it", twin.Name)
		}
	}
}
