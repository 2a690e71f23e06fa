package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// What a pod says of its offloading: conditions and reasons that the controller writes on it.
const (
	conditionOffloaded = v1alpha1.PodConditionOffloaded

	offloadNotAllowed = "OffloadNotAllowed"
	offloadRefused    = "RefusedByProvider"
	offloadNameTaken  = "NameTakenAtProvider"
	offloadNoRoom     = "Unschedulable"

	offloadVolumeLost        = "VolumeLost"
	offloadVolumeUnavailable = "VolumeUnavailable"
)

// podFacts is everything that the story of a pod is made of. Plain values; what the user may not read is absent.
type podFacts struct {
	now          time.Time
	context      string                // of the kubeconfig
	flags        cluster.KubeconfigRef // for suggested commands
	pod          *corev1.Pod
	namespace    *corev1.Namespace // nil: it may not be read
	policies     policy.Set        // of the namespace
	node         *corev1.Node      // nil: the pod has none, or it may not be read
	nodeGone     bool              // the pod is bound to a node that does not exist
	peering      *v1alpha1.Peering // of the virtual node that the pod is bound to
	borrowing    []v1alpha1.Peering
	peeringsRead bool          // false: they may not be read
	virtual      []corev1.Node // all virtual nodes
	idle         string        // why no controller works at home; empty: one does, or it may not be read
	needs        []Need
	follows      []Need                 // what else is at the provider for the pod, although it does not name it
	calls        []translate.ServiceRef // Services that pods in peers do not find
	hidden       *peerings.Hidden       // why they do not; nil if that is not known
	events       []corev1.Event         // of the pod
	volumes      volumes.Verdict        // zero also if the user may not read volumes
	pvcWarnings  []corev1.Event         // of the PVCs of a pod that has not started
	twin         twinFacts
	traffic      trafficReport
}

// twinFacts is what the provider shows. Zero: nobody looked.
type twinFacts struct {
	looked    bool
	hint      string                // a context of the kubeconfig that seems to lead to the provider, where the user named none
	context   string                // of the kubeconfig; empty: the user named none
	flags     cluster.KubeconfigRef // for suggested commands
	why       string                // why nothing could be read there
	namespace string                // of the twin; empty: the provider has opened none
	pod       *corev1.Pod           // nil: there is none
	foreign   bool                  // the pod of that name there is not the twin
	events    []corev1.Event        // of the twin
}

// presence says whether an object is somewhere.
type presence string

const (
	presenceUnknown presence = "unknown" // nobody looked, or it may not be read
	PresenceThere   presence = "there"
	presenceMissing presence = "missing"
	PresenceForeign presence = "foreign" // an object of that name is there and is not ours
)

// Need is a ConfigMap, Secret or claim that a pod names.
type Need struct {
	Kind     string   `json:"kind"`
	Name     string   `json:"name"`
	Optional bool     `json:"optional,omitempty"` // the pod starts without it
	Home     presence `json:"home"`
	Provider presence `json:"provider"`
}

// Kinds of need.
const (
	KindConfigMap = "ConfigMap"
	KindSecret    = "Secret"
	kindClaim     = "PersistentVolumeClaim"
)

// needsOf returns the ConfigMaps, Secrets and claims that spec names in its namespace, sorted by kind and name, each once: what follows a pod
// to a peer.
func needsOf(spec *corev1.PodSpec) []Need {
	var list []Need
	add := func(kind, name string, optional bool) {
		list = append(list, Need{Kind: kind, Name: name, Optional: optional, Home: presenceUnknown, Provider: presenceUnknown})
	}
	for _, r := range translate.ListReferences(spec) {
		kind := KindConfigMap
		if r.Secret {
			kind = KindSecret
		}
		add(kind, r.Name, r.Optional)
	}
	for i := range spec.Volumes {
		if claim := spec.Volumes[i].PersistentVolumeClaim; claim != nil {
			add(kindClaim, claim.ClaimName, false)
		}
	}
	slices.SortFunc(list, func(a, b Need) int { return strings.Compare(a.Kind+"/"+a.Name, b.Kind+"/"+b.Name) })
	return slices.CompactFunc(list, func(a, b Need) bool { return a.Kind == b.Kind && a.Name == b.Name })
}

// peerName is the Peering that the pod's node stands for; empty for a real node, and for none. Where the node may not be
// read, the Peerings tell.
func (f podFacts) peerName() string {
	if f.node != nil {
		return f.node.Labels[v1alpha1.LabelPeer]
	}
	for i := range f.borrowing {
		if slices.ContainsFunc(f.borrowing[i].Status.Nodes, func(n v1alpha1.VirtualNode) bool { return n.Name == f.pod.Spec.NodeName }) {
			return f.borrowing[i].Name
		}
	}
	return ""
}

// mayLeave says whether the namespace lets its pods leave the cluster. known is false when it may not be read.
func (f podFacts) mayLeave() (allowed, known bool) {
	if f.namespace == nil {
		return false, false
	}
	return f.policies.ClosedReason(f.namespace) == "", true
}

// whyClosed says why no pod of the namespace may leave; empty when pods may.
func (f podFacts) whyClosed() string {
	if _, labelled := f.namespace.Labels[v1alpha1.LabelOffload]; f.policies.Len() == 0 && !labelled {
		return fmt.Sprintf("namespace %s does not allow it (no label %s=%s, no OffloadPolicy)", f.namespace.Name, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled)
	}
	return f.policies.ClosedReason(f.namespace)
}

// verdict is what the policies say about the pod where it is; the zero value for a pod that is not on a virtual node, or whose
// namespace may not be read.
func (f podFacts) verdict() policy.Verdict {
	name := f.peerName()
	if name == "" || f.namespace == nil || f.node == nil {
		return policy.Verdict{}
	}
	return f.policies.Evaluate(f.namespace, f.pod, policy.VirtualNode{Peer: name, Labels: f.node.Labels})
}

// course is where a Migration sends the pod; false when none does, a policy keeps it at home, or a data residency rule
// excludes that place.
func (f podFacts) course() (policy.MigrationPlacement, bool) {
	if p := f.policies.For(f.pod.Labels); p != nil && p.Spec.When == v1alpha1.OffloadNever {
		return policy.MigrationPlacement{}, false
	}
	c, ok := f.policies.MigrationPlacement(f.pod)
	return c, ok && f.policies.Excluded(c.Place) == ""
}

// keptBy says what keptHome says, of a Migration.
func (f podFacts) keptBy(c policy.MigrationPlacement) string {
	known := slices.ContainsFunc(f.virtual, func(n corev1.Node) bool { return n.Labels[v1alpha1.LabelPeer] == c.Place })
	switch {
	case c.Divided:
		return ""
	case c.Place == "":
		return fmt.Sprintf("Migration %s keeps it at home", c.Migration.Name)
	case !known:
		return fmt.Sprintf("Migration %s sends it to the peer %s, which has no virtual node here", c.Migration.Name, c.Place)
	}
	return ""
}

// overflows says when a pod that its policy keeps at home at first leaves; empty when that is not so, or it was let out by now.
func (f podFacts) overflows() string {
	p := f.policies.For(f.pod.Labels)
	if _, moved := f.course(); moved || p == nil || p.Spec.When != v1alpha1.OffloadBurst || f.tolerates() {
		return ""
	}
	return fmt.Sprintf("OffloadPolicy %s lets it leave when it finds no room at home", p.Name)
}

// keptHome says why a Migration or the policies keep the pod at home, or from the peers that there are; empty when they do not.
func (f podFacts) keptHome() string {
	if c, ok := f.course(); ok {
		return f.keptBy(c)
	}
	p := f.policies.For(f.pod.Labels)
	switch {
	case p == nil || f.namespace == nil:
		return ""
	case p.Spec.When == v1alpha1.OffloadNever:
		return fmt.Sprintf("OffloadPolicy %s keeps it at home", p.Name)
	}
	for i := range f.virtual {
		place := policy.VirtualNode{Peer: f.virtual[i].Labels[v1alpha1.LabelPeer], Labels: f.virtual[i].Labels}
		if f.policies.Evaluate(f.namespace, f.pod, place).Refusal == "" {
			return ""
		}
	}
	return fmt.Sprintf("OffloadPolicy %s lets it run in no peer that there is", p.Name)
}

// tolerates says whether the pod tolerates the taint of a virtual node, under any name or that of a peer. Where no virtual node is
// known, any toleration of that taint will do.
func (f podFacts) tolerates() bool {
	taints := []corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Effect: corev1.TaintEffectNoSchedule}}
	for i := range f.virtual {
		taints = append(taints, corev1.Taint{
			Key: v1alpha1.TaintVirtualNode, Value: f.virtual[i].Labels[v1alpha1.LabelPeer], Effect: corev1.TaintEffectNoSchedule,
		})
	}
	return slices.ContainsFunc(f.pod.Spec.Tolerations, func(t corev1.Toleration) bool {
		return len(f.virtual) == 0 && t.Key == v1alpha1.TaintVirtualNode ||
			slices.ContainsFunc(taints, func(taint corev1.Taint) bool { return t.ToleratesTaint(klog.Logger{}, &taint, false) })
	})
}

// podReady says whether the pod is Ready.
func podReady(pod *corev1.Pod) bool {
	c := translate.Condition(pod.Status.Conditions, corev1.PodReady)
	return c != nil && c.Status == corev1.ConditionTrue
}

// hasRun says whether a container of the pod has ever run.
func hasRun(pod *corev1.Pod) bool {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if c.ContainerID != "" {
			return true
		}
	}
	return pod.Status.Phase == corev1.PodRunning
}
