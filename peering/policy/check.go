package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// UnknownCNIPolicies is the Subject of the obstacle for a pod that only a network policy could stop, if the user cannot
// list those. Few users of a namespace may list the cluster-wide kinds.
const UnknownCNIPolicies = "the network policies of the CNI plugin"

// Unknown says which inputs of a Set could not be read.
type Unknown struct{ Policies, Residency, Volumes bool }

// WithUnknown returns the set with a record of its missing inputs. Check allows nothing that depends on them.
func (s Set) WithUnknown(u Unknown) Set {
	s.unknown = u
	return s
}

// WithoutPeer returns the set as it will be once this cluster no longer borrows from a peer.
func (s Set) WithoutPeer(peer string) Set {
	s.migrations = slices.Clone(s.migrations)
	for i, m := range s.migrations {
		s.migrations[i] = m.DeepCopy()
		s.migrations[i].Status.Unpeered = append(s.migrations[i].Status.Unpeered, peer)
	}
	s.placements = s.placementsOf(s.migrations)
	return s
}

// Check returns why a pod that is not bound cannot run on a node, even if the node has capacity. A nil node stands for
// home, whatever its nodes. A nil namespace is one that could not be read.
func (s Set) Check(namespace *corev1.Namespace, pod *corev1.Pod, node *corev1.Node) fit.Obstacle {
	v := s.Volumes(pod)
	if node == nil {
		return cmp.Or(s.checkHome(pod, v), s.checkKnown(pod, ""))
	}

	place := VirtualNode{Peer: node.Labels[v1alpha1.LabelPeer], Labels: node.Labels}
	if place.Peer == "" {
		return cmp.Or(s.checkHome(pod, v), fit.CheckAvailable(node), fit.Check(pod, v, node), s.checkKnown(pod, ""))
	}

	steered := s.ruleFor(pod.Labels) != nil || s.Migration(pod) != nil || v.Migrated
	return cmp.Or(fit.CheckAvailable(node), s.checkPeer(namespace, pod, v, place), fit.Check(pod, v, node),
		fit.CheckTaints(pod.Spec.Tolerations, node, func(t *corev1.Taint) bool { return t.Key == v1alpha1.TaintPool && !steered }),
		s.checkKnown(pod, place.Peer))
}

func (s Set) checkHome(pod *corev1.Pod, v volumes.Verdict) fit.Obstacle {
	switch peer := pod.Spec.NodeSelector[v1alpha1.LabelPeer]; {
	case peer != "":
		return fit.Obstacle{Cause: fit.Policy, Message: "its node selector requires peer " + peer}
	case v.Peer != "" || v.Constraint == volumes.Unknown || v.Constraint == volumes.Held:
		return fit.Obstacle{Cause: fit.Volume, Message: v.Message}
	case s.PeersOnly(pod):
		return fit.Obstacle{Cause: fit.Policy, Message: fmt.Sprintf("OffloadPolicy %s has when: Always", s.For(pod.Labels).Name)}
	case v.ExcludesPeers() || s.WhyKept(pod) != "":
		return fit.Obstacle{}
	}

	return s.checkMigration(pod, v, "")
}

func (s Set) checkPeer(namespace *corev1.Namespace, pod *corev1.Pod, v volumes.Verdict, place VirtualNode) fit.Obstacle {
	if namespace == nil {
		namespace = &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: pod.Namespace,
			Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	}
	if why := cmp.Or(s.Evaluate(namespace, pod, place).Refusal, s.KeptAtHome(&pod.Spec), s.GapRefusal(pod, place.Peer)); why != "" {
		return fit.Obstacle{Cause: fit.Policy, Message: why}
	}

	undecided := v.Constraint == volumes.Unknown || v.Constraint == volumes.Held
	if v.ExcludesPeers() || (v.HomeOnly() && !s.PeersOnly(pod)) || undecided {
		return fit.Obstacle{Cause: fit.Volume, Message: v.Message}
	}
	return s.checkMigration(pod, v, place.Peer)
}

// checkMigration returns an obstacle if a Migration sends a pod to another place. A transferred volume overrides it.
func (s Set) checkMigration(pod *corev1.Pod, v volumes.Verdict, place string) fit.Obstacle {
	c, migrates := s.governingPlacement(pod)
	if !migrates || v.Migrated {
		return fit.Obstacle{}
	}

	isOnlyPlace := !c.Divided && c.Place == place
	isEitherPlace := c.Divided && (place == c.Migration.Spec.To.Peer || place == c.Workload.From)
	if isOnlyPlace || isEitherPlace {
		return fit.Obstacle{}
	}
	return fit.Obstacle{Cause: fit.Migration, Message: c.message()}
}

// governingPlacement returns the placement of the Migration that decides where a new pod goes, if one does.
func (s Set) governingPlacement(pod *corev1.Pod) (MigrationPlacement, bool) {
	c, found := s.MigrationPlacement(pod)
	return c, found && !s.ruleFor(pod.Labels).isNever() && !c.YieldsToPolicy()
}

func (s Set) checkKnown(pod *corev1.Pod, peer string) fit.Obstacle {
	var what string
	switch {
	case s.unknown.Policies:
		what = "the OffloadPolicies and Migrations of its namespace"
	case s.unknown.Volumes && len(translate.Claims(&pod.Spec)) > 0:
		what = "its PVCs, the PersistentVolumes and the StorageClasses"
	case s.unknown.Residency && peer != "":
		what = "its data residency rules (the namespace, the Peerings, and the labels of Secrets and ConfigMaps)"
	case s.Gap(pod, peer).MayBlock():
		what = UnknownCNIPolicies
	default:
		return fit.Obstacle{}
	}

	return fit.Obstacle{Cause: fit.Unknown, Subject: what, Message: "it is unknown where else it can run, because you may not read " + what}
}

// Replacement returns the pod that the controller of a pod would create, as far as the pod shows: without its node, and
// without the node requirements that Spillway has added.
func Replacement(pod *corev1.Pod) *corev1.Pod {
	out := pod.DeepCopy()
	out.UID = ""
	out.Spec.NodeName = ""
	placed := pod.Annotations[v1alpha1.AnnotationPlacement] != ""
	if _, kept := pod.Labels[v1alpha1.LabelKeptAtHome]; placed && !kept {
		maps.DeleteFunc(out.Spec.NodeSelector, func(key, _ string) bool { return key == v1alpha1.LabelPeer || key == v1alpha1.LabelPool })
	}
	if !placed && pod.Annotations[v1alpha1.AnnotationPolicy]+pod.Annotations[v1alpha1.AnnotationExcludedPeers] == "" {
		return out
	}

	terms := requiredNodeTerms(out.Spec.Affinity)
	for i := range terms {
		// Spillway appends its requirements to a term, starting with one on the peer, so those before that one are the user's.
		if first := slices.IndexFunc(terms[i].MatchExpressions, func(r corev1.NodeSelectorRequirement) bool {
			return r.Key == v1alpha1.LabelPeer || strings.HasPrefix(r.Key, v1alpha1.LabelPeerPrefix)
		}); first >= 0 {
			terms[i].MatchExpressions = terms[i].MatchExpressions[:first]
			if first+len(terms[i].MatchFields) == 0 {
				out.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = nil
			}
		}
	}

	return out
}
