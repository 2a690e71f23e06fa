package policy

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cniPolicies are the network policies of a namespace that cannot follow a pod. They restrict only new pods: Steer and
// Check apply them, while Evaluate, which also judges running pods, does not.
type cniPolicies struct {
	namespace *corev1.Namespace
	policies  []cnipolicy.Policy  // those that may select a pod of the namespace
	accepted  map[string][]string // by peer; empty if there are no policies
}

// WithCNIPolicies returns the set with the network policies that cannot follow a pod, and with the gaps that each
// Peering accepts. Call it after Restrict.
func (s Set) WithCNIPolicies(namespace *corev1.Namespace, peerings []*v1alpha1.Peering, policies []cnipolicy.Policy) Set {
	policies = cnipolicy.Selecting(policies, cnipolicy.PodsWith(namespace, nil))
	if len(policies) == 0 {
		return s
	}

	s.cni = cniPolicies{namespace: namespace, policies: policies, accepted: map[string][]string{}}
	for _, p := range peerings {
		if p.Spec.Borrow == nil {
			continue
		}

		s.cni.accepted[p.Name] = v1alpha1.AcceptedPoliciesOf(p)
		if isOpenByLabel(namespace) && s.cni.gap(p.Name, policies).Blocks() {
			s.steerAllPods = true
		}
	}
	return s
}

// gap returns the Gap that some policies leave in a peer. An unknown Peering blocks nothing.
func (c cniPolicies) gap(peer string, policies []cnipolicy.Policy) cnipolicy.Gap {
	accepted, known := c.accepted[peer]
	if !known {
		accepted = []string{v1alpha1.AllPolicies}
	}
	return cnipolicy.Gap{Peer: peer, Policies: policies, Accepted: accepted}
}

func (c cniPolicies) peers() []string { return slices.Sorted(maps.Keys(c.accepted)) }

// Gap returns the network policies that a pod loses in a peer. There is none at home, or for a mover. The gap does not
// block a pod whose volume is in the peer, because that pod can run nowhere else.
func (s Set) Gap(pod *corev1.Pod, peer string) cnipolicy.Gap {
	if len(s.cni.policies) == 0 || peer == "" || s.isMoverOfTransfer(pod) {
		return cnipolicy.Gap{}
	}

	gap := s.cni.gap(peer, cnipolicy.Selecting(s.cni.policies, cnipolicy.Pod(s.cni.namespace, pod)))
	if gap.MayBlock() && (s.Volumes(pod).Peer == peer || s.isAllowedByVolume(pod, peer)) {
		gap.Accepted = []string{v1alpha1.AllPolicies}
	}
	return gap
}

// TemplateGap is Gap for the pods of a template.
func (s Set) TemplateGap(template *corev1.PodTemplateSpec, peer string) cnipolicy.Gap {
	if len(s.cni.policies) == 0 {
		return cnipolicy.Gap{}
	}

	pod := &corev1.Pod{Spec: template.Spec}
	pod.Namespace = s.cni.namespace.Name
	pod.Labels = template.Labels
	return s.Gap(pod, peer)
}

// isMoverOfTransfer is IsMover for a label that names a transfer in progress. Any user can set the label itself.
func (s Set) isMoverOfTransfer(pod *corev1.Pod) bool {
	return slices.ContainsFunc(s.transfers, func(t *v1alpha1.VolumeTransfer) bool { return t.Name == pod.Labels[v1alpha1.LabelVolumeTransfer] })
}

// GapRefusal returns a message that names the network policies that keep a new pod out of a peer, or "".
func (s Set) GapRefusal(pod *corev1.Pod, peer string) string {
	if gap := s.Gap(pod, peer); gap.Blocks() {
		return gap.Describe("this pod")
	}
	return ""
}

// PolicyGap returns the network policies that the pods of an OffloadPolicy may lose, in the first of its peers that does
// not accept that, or else in the last.
func (s Set) PolicyGap(p *v1alpha1.OffloadPolicy) (gap cnipolicy.Gap) {
	policies := cnipolicy.Selecting(s.cni.policies, cnipolicy.PodsWith(s.cni.namespace, p.Spec.PodSelector.MatchLabels))
	for _, peer := range s.cni.peers() {
		if mayUsePeer(p, peer) && !s.excludes(peer) && !gap.Blocks() {
			gap = s.cni.gap(peer, policies)
		}
	}
	return gap
}

// mayUsePeer reports whether a policy allows a peer, if the labels of its virtual nodes match.
func mayUsePeer(p *v1alpha1.OffloadPolicy, peer string) bool {
	named := slices.ContainsFunc(p.Spec.Peers, func(c v1alpha1.PeerChoice) bool { return c.Name == "" || c.Name == peer })
	return p.Spec.When != v1alpha1.OffloadNever && (named || len(p.Spec.Peers) == 0)
}

// KeptByGap returns GapRefusal if it applies to every peer that a new pod could go to, and otherwise "".
func (s Set) KeptByGap(pod *corev1.Pod) string {
	blocked := s.peersWithGap(pod)
	if len(blocked) == 0 || s.Volumes(pod).Peer != "" {
		return ""
	}

	candidates := slices.DeleteFunc(s.cni.peers(), func(peer string) bool { return !s.isCandidate(pod, peer) })
	if len(candidates) == 0 || slices.ContainsFunc(candidates, func(peer string) bool { return !slices.Contains(blocked, peer) }) {
		return ""
	}
	return s.GapRefusal(pod, candidates[0])
}

// isCandidate reports whether the Migration or the policy of a new pod may send it to a peer.
func (s Set) isCandidate(pod *corev1.Pod, peer string) bool {
	if c, migrates := s.governingPlacement(pod); migrates {
		return c.Place == peer || (c.Divided && c.allowsPeer(peer))
	}

	p := s.For(pod.Labels)
	return !s.excludes(peer) && (p == nil || mayUsePeer(p, peer))
}

// peersWithGap returns the peers that a network policy keeps a new pod out of. A pod that follows a transfer has none,
// because its volumes may end up in any.
func (s Set) peersWithGap(pod *corev1.Pod) []string {
	blocked := slices.DeleteFunc(s.cni.peers(), func(peer string) bool { return !s.Gap(pod, peer).Blocks() })
	if len(blocked) == 0 {
		return nil
	}
	if _, follows := s.steerByVolumes(pod); follows {
		return nil
	}
	return blocked
}
