package policy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// defaultRecreateAfter is the default of spec.onPeerLost.after.
const defaultRecreateAfter = 5 * time.Minute

// Set holds the policies and Migrations of one namespace. The zero value is empty. It is safe to copy.
type Set struct {
	rules       []rule                                       // policies that govern pods, or did until they became unreadable
	unreadable  []rule                                       // policies with an unreadable field
	policyCount int                                          // number of policies, readable or not
	migrations  []*v1alpha1.Migration                        // active Migrations, newest first
	placements  map[v1alpha1.WorkloadName]MigrationPlacement // never modified once built
	reflect     v1alpha1.Reflect
	remote      *v1alpha1.RemoteNamespace
	volumes     volumes.Lister             // nil if PVCs are unknown
	transfers   []*v1alpha1.VolumeTransfer // those in progress
	volumePeers []string                   // sorted; the peers of transfers, and those that have transferred volumes
	unknown     Unknown
	cni         cniPolicies
	restrictions
}

// rule is a policy with its selectors parsed. The policy is shared and never modified.
type rule struct {
	policy     *v1alpha1.OffloadPolicy
	pods       labels.Selector // matches nothing if the policy's selector is invalid
	peers      []labels.Selector
	problem    string // why a selector is invalid; empty if all are valid
	unreadable bool   // a field of the policy could not be decoded
}

// NewSet returns a Set of one namespace's policies and Migrations, which may be in any order. The Set retains the
// objects, so the caller must not modify them.
func NewSet(policies []*v1alpha1.OffloadPolicy, migrations []*v1alpha1.Migration) Set {
	s := Set{migrations: activeMigrations(migrations)}
	s.placements = s.placementsOf(s.migrations)
	for _, p := range policies {
		if p.DeletionTimestamp != nil {
			continue
		}

		s.policyCount++
		r := newRule(p)
		if r.isUsable() || r.wasReadable() {
			s.rules = append(s.rules, r)
		}
		if r.unreadable {
			s.unreadable = append(s.unreadable, r)
		}
	}

	for _, rules := range [][]rule{s.rules, s.unreadable} {
		slices.SortFunc(rules, func(a, b rule) int { return cmp.Compare(a.policy.Name, b.policy.Name) })
	}

	s.reflect = mergeReflect(s.rules)
	for _, r := range s.rules {
		if s.remote == nil {
			s.remote = r.policy.Spec.Namespace
		}
	}
	return s
}

func newRule(p *v1alpha1.OffloadPolicy) rule {
	r := rule{policy: p, unreadable: v1alpha1.Unreadable(p, "") != ""}
	parse := func(s *metav1.LabelSelector, field string) labels.Selector {
		selector, err := metav1.LabelSelectorAsSelector(s)
		if err != nil {
			r.problem = fmt.Sprintf("%s cannot be read: %v", field, err)
			return labels.Nothing()
		}
		return selector
	}

	r.pods = parse(&p.Spec.PodSelector, "spec.podSelector")
	if v1alpha1.Unreadable(p, "spec.podSelector") != "" {
		r.pods = labels.Nothing() // a partially decoded selector would match too many pods
	}

	for i, c := range p.Spec.Peers {
		selector := labels.Everything()
		if c.Selector != nil {
			selector = parse(c.Selector, fmt.Sprintf("spec.peers[%d].selector", i))
		}
		r.peers = append(r.peers, selector)
	}
	return r
}

// mergeReflect returns, for each kind, the policies' setting that copies the most.
func mergeReflect(rules []rule) v1alpha1.Reflect {
	order := []v1alpha1.ReflectWhat{v1alpha1.ReflectNone, v1alpha1.ReflectUsed, v1alpha1.ReflectAll}
	widest := func(defaultValue v1alpha1.ReflectWhat, get func(v1alpha1.Reflect) v1alpha1.ReflectWhat) v1alpha1.ReflectWhat {
		best := -1
		for _, r := range rules {
			best = max(best, slices.Index(order, cmp.Or(get(r.policy.Spec.Reflect), defaultValue)))
		}
		if best < 0 {
			return defaultValue
		}
		return order[best]
	}

	return v1alpha1.Reflect{
		ConfigMaps:      widest(v1alpha1.ReflectUsed, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.ConfigMaps }),
		Secrets:         widest(v1alpha1.ReflectUsed, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.Secrets }),
		Services:        widest(v1alpha1.ReflectAll, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.Services }),
		Ingresses:       widest(v1alpha1.ReflectAll, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.Ingresses }),
		NetworkPolicies: widest(v1alpha1.ReflectAll, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.NetworkPolicies }),
		Tokens:          widest(v1alpha1.ReflectUsed, func(r v1alpha1.Reflect) v1alpha1.ReflectWhat { return r.Tokens }),
	}
}

// Reflect returns which objects of the namespace are reflected. Every field is set.
func (s Set) Reflect() v1alpha1.Reflect { return s.reflect }

// Remote returns the requested settings for the tenant namespace, or nil if no policy has any. The result must not be
// modified.
func (s Set) Remote() *v1alpha1.RemoteNamespace { return s.remote }

// Strict reports whether any policy rejects new pods that cannot be steered.
func (s Set) Strict() bool {
	return slices.ContainsFunc(slices.Concat(s.rules, s.unreadable), func(r rule) bool { return r.isStrict() })
}

// Len returns the number of policies.
func (s Set) Len() int { return s.policyCount }

// Empty reports whether no pod needs steering: there is no policy, no active Migration, no transfer or transferred
// volume, and no data residency rule or blocking network policy in a namespace that its label opens.
func (s Set) Empty() bool {
	return s.policyCount+len(s.migrations) == 0 && !s.HasTransfers() && !s.steerAllPods
}

// ClosedReason returns why no pod of the namespace may be offloaded, and what to do. It returns "" if the namespace's
// label, a policy, a Migration to or from a peer, or a transferred volume allows offloading.
func (s Set) ClosedReason(namespace *corev1.Namespace) string {
	if !isDisabledDigestsLabel(namespace) {
		if s.HasTransfers() {
			return ""
		}
		for _, c := range s.placements {
			if c.involvesPeer() {
				return ""
			}
		}
	}

	return s.closedReasonIgnoringMigrations(namespace)
}

// SharesServices reports whether pods in peers may use the namespace's Services, because it allows offloading or is
// labelled to share only Services.
func (s Set) SharesServices(namespace *corev1.Namespace) bool {
	return namespace.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadServices || s.ClosedReason(namespace) == ""
}

// isDisabledDigestsLabel reports whether the namespace's label forbids offloading, regardless of policies and Migrations.
func isDisabledDigestsLabel(namespace *corev1.Namespace) bool {
	switch namespace.Labels[v1alpha1.LabelOffload] {
	case v1alpha1.OffloadDisabled, v1alpha1.OffloadServices:
		return true
	}
	return false
}

// isOpenByLabel reports whether the namespace's label allows offloading without a policy. An unknown value may replace
// enabled, so it revokes nothing: the namespace's data residency rule keeps anything new at home.
func isOpenByLabel(namespace *corev1.Namespace) bool {
	return namespace.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadEnabled || residency.IsMistyped(namespace)
}

// closedReasonIgnoringMigrations is like ClosedReason for pods that no Migration governs.
func (s Set) closedReasonIgnoringMigrations(namespace *corev1.Namespace) string {
	if isOpenByLabel(namespace) {
		return ""
	}

	switch namespace.Labels[v1alpha1.LabelOffload] {
	case v1alpha1.OffloadDisabled:
		return fmt.Sprintf("namespace %s is closed for offloading by its label %s=%s", namespace.Name,
			v1alpha1.LabelOffload, v1alpha1.OffloadDisabled)
	case v1alpha1.OffloadServices:
		return fmt.Sprintf("namespace %s shares only its Services with peers, by its label %s=%s", namespace.Name,
			v1alpha1.LabelOffload, v1alpha1.OffloadServices)
	}

	for _, r := range s.rules {
		if r.policy.Spec.When != v1alpha1.OffloadNever {
			return ""
		}
	}

	if len(s.rules) > 0 {
		return fmt.Sprintf("the OffloadPolicies of namespace %s keep its pods at home", namespace.Name)
	}

	return fmt.Sprintf("namespace %s does not allow offloading: kubectl label namespace %s %s=%s, or create an OffloadPolicy in it",
		namespace.Name, namespace.Name, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled)
}

// For returns the policy that governs pods with these labels, or nil. The result must not be modified.
func (s Set) For(podLabels map[string]string) *v1alpha1.OffloadPolicy {
	if r := s.ruleFor(podLabels); r != nil {
		return r.policy
	}
	return nil
}

func (s Set) ruleFor(podLabels map[string]string) *rule {
	return s.firstMatch(podLabels, (*rule).isUsable)
}

// Problem returns why a selector of the named policy is invalid, or "".
func (s Set) Problem(name string) string {
	for _, r := range s.rules {
		if r.policy.Name == name {
			return r.problem
		}
	}
	return ""
}

// VirtualNode identifies a virtual node by its peer and labels.
type VirtualNode struct {
	Peer   string            // name of the Peering
	Labels map[string]string // labels of the Node
}

// Verdict is the result of evaluating the policies for a pod on a virtual node. Patch is shared and must not be
// modified.
type Verdict struct {
	// Policy names the policy that governs the pod, if any.
	Policy string
	// Migration names the Migration, if any, that moves the pod to or from the peer. It overrides the policy's peers.
	Migration string
	// Refusal is why the pod may not run on the node; empty if it may.
	Refusal string
	// Patch holds the overrides for the pod's twin in this peer. It may be nil.
	Patch *v1alpha1.TwinPatch
	// RecreateAfter is how long the peer must be unreachable before the pod is recreated elsewhere. Zero means never.
	RecreateAfter time.Duration
}

// Evaluate returns whether a pod may run on a virtual node, and with which settings. It uses the pod's metadata and, if
// pod is a *corev1.Pod, its PVCs.
func (s Set) Evaluate(namespace *corev1.Namespace, pod metav1.Object, node VirtualNode) Verdict {
	v := s.EvaluatePolicies(namespace, pod, node)
	if full, ok := pod.(*corev1.Pod); ok {
		s = s.forPod(full)
	}
	v.Refusal = cmp.Or(v.Refusal, s.Excluded(node.Peer))
	return v
}

// EvaluatePolicies is like Evaluate but ignores data residency rules.
func (s Set) EvaluatePolicies(namespace *corev1.Namespace, pod metav1.Object, node VirtualNode) Verdict {
	r := s.ruleFor(pod.GetLabels())
	var v Verdict
	if r != nil {
		v.Policy = r.policy.Name
		v.RecreateAfter = r.recreateAfter()
	}
	c, migrates := s.MigrationPlacement(pod)
	migrates = migrates && c.allowsPeer(node.Peer) && !r.isNever()
	byVolume := s.isAllowedByVolume(pod, node.Peer)
	if (migrates || byVolume) && !isDisabledDigestsLabel(namespace) {
		if migrates {
			v.Migration = c.Migration.Name
		}
		if byVolume {
			v.RecreateAfter = 0 // a replacement could run nowhere else, and would hide that this pod may still write
		}
		return v.withPatchOf(r, node)
	}

	v.Refusal = s.closedReasonIgnoringMigrations(namespace)
	if v.Refusal != "" {
		return v
	}
	if previous := s.formerRuleFor(pod.GetLabels()); previous != nil {
		return Verdict{Policy: previous.policy.Name}.withPatchOf(previous, node)
	}
	return v.withDecisionOf(r, namespace, node)
}

// withPatchOf adds the patch that a rule has for a node, if any. r may be nil.
func (v Verdict) withPatchOf(r *rule, node VirtualNode) Verdict {
	if r == nil {
		return v
	}
	if choice, _ := r.matchPeer(node); choice != nil {
		v.Patch = choice.Patch
	}
	return v
}

// withDecisionOf adds the refusal or the patch of the rule that selects a pod. If r is nil, the namespace's label decides.
func (v Verdict) withDecisionOf(r *rule, namespace *corev1.Namespace, node VirtualNode) Verdict {
	if r == nil {
		if !isOpenByLabel(namespace) {
			v.Refusal = fmt.Sprintf("no OffloadPolicy of namespace %s selects this pod: change a podSelector, or label the namespace %s=%s",
				namespace.Name, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled)
		}
		return v
	}

	if r.isNever() {
		v.Refusal = fmt.Sprintf("OffloadPolicy %s keeps this pod at home", r.policy.Name)
		return v
	}

	choice, ok := r.matchPeer(node)
	if !ok {
		v.Refusal = fmt.Sprintf("OffloadPolicy %s does not let this pod run in peer %s", r.policy.Name, node.Peer)
	} else if choice != nil {
		v.Patch = choice.Patch
	}
	return v
}

// StorageClass returns the class for the namespace's PVCs on a virtual node, from the first policy that sets one, or
// "". Pod selectors are ignored, because a PVC gets its class before any pod uses it.
func (s Set) StorageClass(node VirtualNode) string {
	for i := range s.rules {
		c, _ := s.rules[i].matchPeer(node)
		if c != nil && c.Patch != nil && c.Patch.StorageClassName != nil {
			return *c.Patch.StorageClassName
		}
	}
	return ""
}

// matchPeer returns the first entry of spec.peers that matches the node. It returns nil and true if spec.peers is
// empty.
func (r *rule) matchPeer(node VirtualNode) (*v1alpha1.PeerChoice, bool) {
	if len(r.policy.Spec.Peers) == 0 {
		return nil, true
	}
	for i := range r.policy.Spec.Peers {
		c := &r.policy.Spec.Peers[i]
		if (c.Name == "" || c.Name == node.Peer) && r.peers[i].Matches(labels.Set(node.Labels)) {
			return c, true
		}
	}
	return nil, false
}

func (r *rule) recreateAfter() time.Duration {
	lost := r.policy.Spec.OnPeerLost
	switch {
	case lost.Action != v1alpha1.PeerLostRecreateAfter:
		return 0
	case lost.After == nil:
		return defaultRecreateAfter
	}
	return lost.After.Duration
}
