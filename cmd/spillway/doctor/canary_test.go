package doctor

import (
	"math/rand/v2"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func poolNode(nodes int32, grows bool) *corev1.Node {
	info := &nodepool.Info{PoolCapacity: v1alpha1.PoolCapacity{Nodes: nodes}}
	if grows {
		info.Grows = &v1alpha1.PoolGrowth{}
	}
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: "cloud"},
			Annotations: map[string]string{v1alpha1.AnnotationCapacity: info.Encode()}},
		Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	}
}

func canaryWithStatus(t *testing.T, status string) *corev1.Pod {
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Image: "spillwayd:v1"}}}}
	if err := yaml.UnmarshalStrict([]byte(status), &pod.Status); err != nil {
		t.Fatal(err)
	}
	return pod
}

func terminatedWith(message string) string {
	return "containerStatuses: [{state: {terminated: {message: '" + message + "'}}}]"
}

func notOffloaded(reason string) string {
	return "conditions: [{type: " + v1alpha1.PodConditionOffloaded + ", status: 'False', reason: " + reason + ", message: details}]"
}

func TestCanary_NamesTheCause(t *testing.T) {
	result := func(fields string) string { return terminatedWith(`{"hostIP":"10.0.0.2"` + fields + "}") }
	lost := result(`,"podError":"x","apiError":"x","dnsError":"x"`)
	for name, test := range map[string]struct {
		status, outcome, want string
		tunnelDown            bool
	}{
		"healthy":        {status: result(""), outcome: hopOK, want: "home's API server work on worker"},
		"unknown node":   {status: terminatedWith(`{"hostIP":"10.0.0.3"}`), outcome: hopOK, want: "on 10.0.0.3"},
		"no token":       {status: result(`,"noToken":true`), outcome: hopOK, want: "twins get no token"},
		"closed port":    {status: lost, outcome: hopFailed, want: "node worker reaches nothing at home; that node needs UDP 5380"},
		"tunnel down":    {status: lost, tunnelDown: true, outcome: hopFailed, want: "the tunnel is down"},
		"closed at home": {status: result(`,"podError":"x"`), outcome: hopFailed, want: "not a pod on home's node home-1"},
		"DNS":            {status: result(`,"dnsError":"x"`), outcome: hopFailed, want: "DNS fails on node worker"},
		"Service":        {status: result(`,"serviceError":"x"`), outcome: hopFailed, want: "not its Service"},
		"API server":     {status: result(`,"apiError":"401"`), outcome: hopFailed, want: "API server fails: 401"},
		"refusal":        {status: notOffloaded(v1alpha1.ReasonTwinRefused), outcome: hopFailed, want: "refuses the twin: details"},
		"no new node":    {status: notOffloaded(v1alpha1.ReasonTwinUnschedulable), outcome: hopFailed, want: "no node was added"},
		"image":          {status: "containerStatuses: [{state: {waiting: {reason: ErrImagePull}}}]", outcome: hopFailed, want: "pull the image spillwayd:v1"},
		"architecture":   {status: terminatedWith("exec format error"), outcome: hopFailed, want: "exec format error"},
		"timeout":        {status: "{phase: Running, containerStatuses: [{containerID: a, state: {running: {}}}]}", outcome: hopFailed, want: "it was Running"},
		"older image":    {status: terminatedWith(`spillwayd: unknown command "canary" for "spillwayd"`), outcome: hopSkipped, want: "too old"},
		"simulated":      {status: "containerStatuses: [{state: {running: {}}}]", outcome: hopSkipped, want: "simulated"},
		"full pool":      {status: "conditions: [{type: PodScheduled, status: 'False', message: Too many pods}]", outcome: hopSkipped, want: "Too many pods"},
	} {
		t.Run(name, func(t *testing.T) {
			pool := planPool(poolNode(2, true), true)
			pool.pods = []*corev1.Pod{canaryWithStatus(t, test.status), canaryWithStatus(t, test.status)}
			snap := healthySnapshot()
			snap.clusters[1].nodes[0].report = nil // TCP 9640 is closed
			snap.canaries = canaryState{pools: []*poolTest{pool}, peering: snap.clusters[0].peering, serverNode: "home-1",
				nodeNames: map[string]string{"10.0.0.2": "worker"}}
			if test.tunnelDown {
				snap.canaries.peering.Status.Conditions[0].Status = metav1.ConditionFalse
			}

			hops, first := runChecks(snap)
			got := hops[len(checks()):]
			if len(got) != 1 || got[0].Outcome != test.outcome || !strings.Contains(got[0].Message, test.want) {
				t.Errorf("got %+v, want one hop that is %s with %q", got, test.outcome, test.want)
			}
			if (first.Name == "canary") != (test.outcome == hopFailed) {
				t.Errorf("the reported cause is %+v", first)
			}
		})
	}
}

// Without consent, no pod is sent to a pool without nodes, none waits for a new node, and neither is a failure.
func TestCanary_NoGrowthWithoutConsent(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	waiting := canaryWithStatus(t, notOffloaded(v1alpha1.ReasonTwinUnschedulable))
	for range 200 {
		nodes := random.Int32N(2 * maxCanaries)
		grows := random.IntN(2) == 0
		test := planPool(poolNode(nodes, grows), false)
		if test.canaries != min(int(nodes), maxCanaries) {
			t.Fatalf("%d canaries for %d nodes", test.canaries, nodes)
		}

		test.pods = []*corev1.Pod{waiting}
		state := canaryState{pools: []*poolTest{test}}
		if hop := state.hops()[0]; hop.Outcome != hopSkipped {
			t.Fatalf("%d nodes, grows %t: %+v", nodes, grows, hop)
		}
		if grows && (!state.judge(test, waiting).final || state.usablePool() != nil) {
			t.Fatalf("a pod waits in a pool of %d nodes that grows", nodes)
		}
	}
}

func TestRunChecks_IgnoresSimulatedNodes(t *testing.T) {
	snap := healthySnapshot()
	snap.clusters[1].nodes = append(snap.clusters[1].nodes,
		nodeState{name: "kwok", ready: true, simulated: true, addresses: []corev1.NodeAddress{{Address: "10.244.9.9"}}})
	sample := &snap.clusters[0].nodes[1].report.Samples[0]
	sample.Remote = "100.64.9.9"
	sample.Up = false

	if _, first := runChecks(snap); first != nil {
		t.Errorf("got %+v, want no failure", first)
	}
}
