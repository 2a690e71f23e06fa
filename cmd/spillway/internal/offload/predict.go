package offload

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxReasons is how many different reasons are listed for one workload.
const maxReasons = 3

// Workload is a controller of pods, as KIND/NAME.
type Workload struct {
	Name string `json:"name"`
	// StaysBecause is why no peer can run its new pods. It is empty if one can.
	StaysBecause string `json:"staysBecause,omitempty"`
	// Warnings name the network policies that its pods lose in a peer, or that keep them out of some peers.
	Warnings []string `json:"warnings,omitempty"`
}

// withPolicy reads a cluster as if it had one more policy, or another version of it.
type withPolicy struct {
	state.Reader
	policy *v1alpha1.OffloadPolicy
}

func (w withPolicy) Policies(namespace string) ([]*v1alpha1.OffloadPolicy, bool) {
	policies, known := w.Reader.Policies(namespace)
	policies = slices.DeleteFunc(slices.Clone(policies), func(p *v1alpha1.OffloadPolicy) bool { return p.Name == w.policy.Name })
	return append(policies, w.policy), known
}

// predict checks the workloads that p selects against all virtual nodes. unknown says why it could not.
func predict(live *state.Live, p *v1alpha1.OffloadPolicy) (workloads []Workload, unknown string) {
	if p.Spec.When == v1alpha1.OffloadNever {
		return nil, ""
	}

	nodes, nodesKnown := live.VirtualNodes()
	pods, podsKnown := live.PodTemplates(p.Namespace)
	if !nodesKnown || !podsKnown {
		return nil, "you may not list them, or the nodes"
	}

	selector, err := metav1.LabelSelectorAsSelector(&p.Spec.PodSelector)
	if err != nil {
		return nil, err.Error()
	}

	namespace, _ := live.Namespace(p.Namespace)
	set := state.PolicySet(withPolicy{live, p}, p.Namespace)
	for _, pod := range pods {
		if selector.Matches(labels.Set(pod.Labels)) {
			w := Workload{Name: pod.Name, StaysBecause: staysBecause(set, namespace, pod, nodes)}
			if w.StaysBecause == "" {
				w.Warnings = gapWarnings(set, pod, nodes)
			}
			workloads = append(workloads, w)
		}
	}
	return workloads, ""
}

// gapWarnings describes the network policies that cannot follow a pod, once for each peer of its policy.
func gapWarnings(set policy.Set, pod *corev1.Pod, nodes []*corev1.Node) (warnings []string) {
	applies := set.For(pod.Labels)
	for _, node := range nodes {
		place := policy.VirtualNode{Peer: node.Labels[v1alpha1.LabelPeer], Labels: node.Labels}
		if applies != nil && len(set.MatchingPeers(applies.Name, []policy.VirtualNode{place})) == 0 {
			continue
		}
		if warning := set.Gap(pod, place.Peer).Describe(pod.Name); warning != "" && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

func staysBecause(set policy.Set, namespace *corev1.Namespace, pod *corev1.Pod, nodes []*corev1.Node) string {
	applies := set.For(pod.Labels)
	bursts := applies != nil && applies.Spec.When == v1alpha1.OffloadBurst
	switch scheduler := pod.Spec.SchedulerName; {
	case strings.HasPrefix(pod.Name, "daemonset/"):
		return "a DaemonSet's pods belong to their nodes"
	case bursts && scheduler != "" && scheduler != corev1.DefaultSchedulerName:
		return "it uses the scheduler " + scheduler + ", and only pods of the default scheduler overflow"
	case len(nodes) == 0:
		return "there is no virtual node"
	}

	if bursts && applies.Spec.Burst != nil && applies.Spec.Burst.ZoneSpread == v1alpha1.ZoneSpreadPrefer {
		pod.Spec.TopologySpreadConstraints = nil
	}

	// The webhook turns a topology spread constraint over hosts into a preference, so the prediction must not treat it
	// as a requirement.
	pod.Spec.TopologySpreadConstraints = slices.DeleteFunc(pod.Spec.TopologySpreadConstraints,
		func(c corev1.TopologySpreadConstraint) bool { return c.TopologyKey == corev1.LabelHostname })

	var reasons []string
	for _, node := range nodes {
		o := set.Check(namespace, pod, node)
		if o.Cause == fit.None || o.Subject == policy.UnknownCNIPolicies { // the controller decides, and gapWarnings says so
			return ""
		}
		if reason := o.Describe(nodepool.PlaceName(node)); !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}

	return strings.Join(reasons[:min(len(reasons), maxReasons)], "; ")
}
