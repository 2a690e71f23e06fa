package doctor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// startFailureGrace is how long a refusal or a failed start must last. Both can be transient in a new namespace.
	startFailureGrace = 20 * time.Second
	// schedulingGrace is how long a canary waits for capacity, and for the guard to admit its namespace.
	schedulingGrace = time.Minute
)

// canaryState holds the canaries, and what their verdicts depend on.
type canaryState struct {
	pools      []*poolTest
	peering    *v1alpha1.Peering // the consumer's
	serverNode string            // of the pod that the canaries call
	nodeNames  map[string]string // the provider's nodes by address; empty if it was not inspected
}

// verdict is the result of a canary if it stays in its current state.
type verdict struct {
	finding
	final bool
	grace time.Duration // the verdict is final once it has lasted this long; if zero, at the timeout
	// unusable means that the pool cannot run the pods of the hop "pod to pod", although nothing has failed.
	unusable    bool
	node        string // of a canary that passed
	packetsLost bool
}

// judge returns the verdict of a canary. It ignores readiness, because a twin without a network is not Ready.
func (s *canaryState) judge(test *poolTest, pod *corev1.Pod) verdict {
	if podview.IsSimulated(pod) {
		return verdict{finding: skipped("the twin was admitted and scheduled, but its node is simulated and runs no containers"),
			final: true, unusable: true}
	}

	var container corev1.ContainerState
	if len(pod.Status.ContainerStatuses) > 0 {
		container = pod.Status.ContainerStatuses[0].State
	}
	if container.Terminated != nil || podstatus.IsTerminal(pod) {
		v := s.judgeTerminated(pod, cmp.Or(container.Terminated, &corev1.ContainerStateTerminated{}))
		v.final = true
		return v
	}

	waiting := cmp.Or(container.Waiting, &corev1.ContainerStateWaiting{})
	if strings.Contains(waiting.Reason, "Image") { // ErrImagePull, ImagePullBackOff, InvalidImageName and others
		return verdict{grace: startFailureGrace, finding: failed(
			"Let the pool's nodes pull that image, for their architecture and without a pull secret, or choose another with --image.",
			"the node cannot pull the image %s: %s", pod.Spec.Containers[0].Image, cmp.Or(waiting.Message, waiting.Reason))}
	}

	if c := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded); c != nil && c.Status == corev1.ConditionFalse {
		return judgeNotOffloaded(test, c)
	}
	if c := podstatus.Condition(pod, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		return verdict{grace: schedulingGrace, unusable: test.canGrow,
			finding: skipped("the virtual node does not take the canary: %s", c.Message)}
	}
	return verdict{finding: failed("Increase --timeout. Meanwhile, the pod's Events show what it waits for.",
		"the canary did not finish: it was %s", cmp.Or(waiting.Reason, string(pod.Status.Phase), string(corev1.PodPending)))}
}

func judgeNotOffloaded(test *poolTest, c *corev1.PodCondition) verdict {
	const solve = "Solve the problem in the message."
	switch {
	case c.Reason == v1alpha1.ReasonTwinRefused:
		return verdict{grace: startFailureGrace, finding: failed("Ask the provider's administrator to change the rule or quota in the message.",
			"the provider refuses the twin: %s", c.Message)}
	case c.Reason == v1alpha1.ReasonTwinCannotStart:
		return verdict{grace: startFailureGrace, finding: failed(solve, "the twin cannot start: %s", c.Message)}
	case c.Reason != v1alpha1.ReasonTwinUnschedulable:
		return verdict{finding: failed(solve, "the canary has no twin (%s): %s", c.Reason, c.Message)}
	case test.growthTimeout > 0:
		return verdict{finding: failed("Check the provider's autoscaler, its limits and the cloud's quota.",
			"no node was added for the twin: %s", c.Message)}
	case test.canGrow:
		return verdict{final: true, unusable: true, finding: skipped("the twin fits none of its nodes; --yes lets it add one")}
	}
	return verdict{grace: schedulingGrace, finding: skipped("the twin fits none of its nodes: %s", c.Message)}
}

func (s *canaryState) judgeTerminated(pod *corev1.Pod, end *corev1.ContainerStateTerminated) verdict {
	image := pod.Spec.Containers[0].Image
	var result netbench.CanaryResult
	switch {
	case json.Unmarshal([]byte(end.Message), &result) == nil:
		return s.judgeResult(result)
	case strings.Contains(end.Message, `unknown command "canary"`): // older images give no other sign
		return verdict{finding: skipped("the twin started, but the image %s is too old to have the canary", image)}
	}

	return verdict{finding: failed("Solve the problem in the message. The image must be spillwayd's, for the pool's architecture.",
		"the canary, with the image %s, terminated without a result: %s", image,
		console.OrDash(cmp.Or(pod.Status.Message, strings.TrimSpace(end.Message), end.Reason)))}
}

// judgeResult finds the cause in the combination of failed tests. It needs no report of an agent, because a firewall that
// blocks the tunnel often blocks those too.
func (s *canaryState) judgeResult(r netbench.CanaryResult) verdict {
	node := cmp.Or(s.nodeNames[r.HostIP], r.HostIP)
	switch {
	case r.PodError != "":
		return verdict{packetsLost: true, finding: s.judgeLostPackets(node, r)}
	case r.DNSError != "":
		return verdict{finding: failed("Check the provider's DNS and the agent of that node, and that no firewall or network policy "+
			"keeps pods from UDP and TCP 53 of their nameserver.", "DNS fails on node %s: %s", node, r.DNSError)}
	case r.ServiceError != "":
		return verdict{finding: failed("Check kube-proxy, or its replacement, on that node.",
			"a twin on node %s reaches a pod at home, but not its Service: %s", node, r.ServiceError)}
	case r.APIError != "":
		return verdict{finding: failed("Check that home's gateways reach the endpoints of the Service default/kubernetes, and the "+
			"firewall of the control plane.", "a twin on node %s reaches a pod at home, but its call of home's API server fails: %s", node, r.APIError)}
	case r.NoToken:
		return verdict{node: node, finding: passed("twins get no token for home's API server; DNS and a Service at home work")}
	}
	return verdict{node: node, finding: passed("DNS, a Service at home and home's API server work")}
}

func (s *canaryState) judgeLostPackets(node string, r netbench.CanaryResult) finding {
	up := meta.FindStatusCondition(s.peering.Status.Conditions, v1alpha1.ConditionTunnelUp)
	tunnelDown := up != nil && up.Status == metav1.ConditionFalse && up.Reason != v1alpha1.ReasonPodsUnreached

	switch {
	case peerings.ModeOf(s.peering) == v1alpha1.TunnelModeExternal:
		return failed("Check the routes and firewalls between the pod networks.",
			"a twin on node %s does not reach a pod at home: %s", node, r.PodError)
	case r.APIError == "" && !r.NoToken:
		return failed("Allow UDP 5380 (vxlan) between the nodes of home, and check its network policies.",
			"a twin on node %s reaches home's API server, but not a pod on home's node %s: %s", node, s.serverNode, r.PodError)
	case tunnelDown:
		return failed("Solve the problem in the message.",
			"a twin on node %s reaches nothing at home, because the tunnel is down (%s): %s", node, up.Reason, up.Message)
	}

	return failed(fmt.Sprintf("Allow UDP 5380 (vxlan) between the provider's nodes: security group, host firewall. If it is open, check the "+
		"agent of that node in namespace %s, and the provider's network policies.", cluster.NodeNamespace),
		"a twin on node %s reaches nothing at home; that node needs UDP 5380 to and from its gateway: %s", node, r.PodError)
}

func (s *canaryState) verdicts(test *poolTest) []verdict {
	if test.skip != "" {
		return []verdict{{finding: skipped("%s", test.skip), unusable: true}}
	}

	var all []verdict
	for _, message := range test.errors {
		all = append(all, verdict{finding: failed("Solve the problem in the message, or omit --pods.", "%s", message)})
	}
	for _, pod := range test.pods {
		all = append(all, s.judge(test, pod))
	}
	return all
}

// hops returns one hop for each distinct result in each pool.
func (s *canaryState) hops() []hop {
	var hops []hop
	for _, test := range s.pools {
		var distinct []finding
		nodes := map[finding][]string{}
		for _, v := range s.verdicts(test) {
			if nodes[v.finding] == nil {
				distinct = append(distinct, v.finding)
			}
			nodes[v.finding] = append(nodes[v.finding], v.node)
		}

		for _, f := range distinct {
			message := nodepool.PlaceName(test.node) + ": " + f.message
			if f.outcome == hopOK {
				slices.Sort(nodes[f])
				message += " on " + strings.Join(slices.Compact(nodes[f]), ", ")
			}
			hops = append(hops, hop{"canary", f.outcome, message, f.fix})
		}
	}
	return hops
}

// usablePool returns the virtual node for the hop "pod to pod", or nil. It prefers a pool in which a canary has passed.
func (s *canaryState) usablePool() *corev1.Node {
	var fallback *corev1.Node
	for _, test := range s.pools {
		verdicts := s.verdicts(test)
		if slices.ContainsFunc(verdicts, func(v verdict) bool { return v.unusable || v.outcome == hopFailed }) {
			continue
		}
		if slices.ContainsFunc(verdicts, func(v verdict) bool { return v.outcome == hopOK }) {
			return test.node
		}
		if fallback == nil || slices.ContainsFunc(verdicts, func(v verdict) bool { return v.final }) {
			fallback = test.node
		}
	}
	return fallback
}

// losesPackets reports whether a canary does not reach the pod at home.
func (s *canaryState) losesPackets() bool {
	return slices.ContainsFunc(s.pools, func(test *poolTest) bool {
		return slices.ContainsFunc(s.verdicts(test), func(v verdict) bool { return v.packetsLost })
	})
}
