package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// The condition that the controller sets on a pod that its peer does not run, and its reasons.
const (
	conditionOffloaded = v1alpha1.PodConditionOffloaded

	reasonNotAllowed    = "OffloadNotAllowed"
	reasonRefused       = v1alpha1.ReasonTwinRefused
	reasonNameTaken     = "NameTakenAtProvider"
	reasonUnschedulable = v1alpha1.ReasonTwinUnschedulable
	reasonPoolRemoved   = "PoolRemoved"
	reasonDelayed       = "DelayedByProvider"
	reasonLimitExceeded = "OffloadLimitExceeded"

	reasonVolumeLost        = "VolumeLost"
	reasonVolumeRetained    = "VolumeRetained"
	reasonVolumeUnavailable = "VolumeUnavailable"
)

// podFacts holds the inputs of a PodReport. Objects that the user may not read are left unset.
type podFacts struct {
	now            time.Time
	context        string                // kubeconfig context
	flags          cluster.KubeconfigRef // for suggested commands
	pod            *corev1.Pod
	namespace      *corev1.Namespace // nil if forbidden
	policies       policy.Set        // policies of the pod's namespace
	node           *corev1.Node      // nil if the pod is unscheduled or reading nodes is forbidden
	nodeGone       bool              // the pod is bound to a node that does not exist
	peering        *v1alpha1.Peering // Peering of the pod's virtual node
	providers      []v1alpha1.Peering
	peeringsListed bool // false if listing Peerings is forbidden
	virtualNodes   []corev1.Node
	controllerDown string // why no controller is running at home; empty if one is, or if unknown
	dependencies   []Dependency
	related        []Dependency           // objects copied for the pod that its spec does not reference
	hiddenServices []translate.ServiceRef // referenced Services that pods in peers cannot resolve
	hidden         *state.Hidden          // why those Services are hidden; nil if unknown
	warnings       []portability.Finding  // what else the pod lacks in peers
	events         []corev1.Event         // Events of the pod
	volumes        volumes.Verdict        // zero also if the user may not read volumes
	pvcWarnings    []corev1.Event         // Warning Events of the PVCs, if the pod has not started
	twin           twinFacts
	traffic        trafficReport
}

// twinFacts holds what was read from the provider. It is zero if the provider was not inspected.
type twinFacts struct {
	inspected        bool
	suggestedContext string                        // context that appears to be the provider's, if the user specified none
	context          string                        // kubeconfig context; empty if the user specified none
	flags            cluster.KubeconfigRef         // for suggested commands
	errMessage       string                        // why reading from the provider failed
	namespace        string                        // tenant namespace; empty if the provider has not created it
	pod              *corev1.Pod                   // nil if there is no twin
	foreign          bool                          // a pod of that name exists but is not the twin
	events           []corev1.Event                // Events of the twin
	ownServices      map[translate.ServiceRef]bool // whether the provider has a Service with the name of a hidden one
}

// presence is the state of an object in one cluster.
type presence string

const (
	presenceUnknown presence = "unknown" // not checked, or forbidden
	PresenceFound   presence = "there"
	presenceMissing presence = "missing"
	PresenceForeign presence = "foreign" // an object of that name exists but was not copied from this cluster
)

// Dependency is an object that a pod uses, with its presence in both clusters.
type Dependency struct {
	Kind     string   `json:"kind"`
	Name     string   `json:"name"`
	Optional bool     `json:"optional,omitempty"` // the pod starts without it
	Home     presence `json:"home"`
	Provider presence `json:"provider"`
}

// Kinds of Dependency.
const (
	KindConfigMap = "ConfigMap"
	KindSecret    = "Secret"
	kindPVC       = "PersistentVolumeClaim"
)

// podDependencies returns the ConfigMaps, Secrets and PVCs that spec references, deduplicated and sorted by kind and
// name. These objects follow a pod to a peer.
func podDependencies(spec *corev1.PodSpec) []Dependency {
	var list []Dependency
	add := func(kind, name string, optional bool) {
		list = append(list, Dependency{Kind: kind, Name: name, Optional: optional, Home: presenceUnknown, Provider: presenceUnknown})
	}
	for _, r := range translate.ListReferences(spec) {
		kind := KindConfigMap
		if r.Secret {
			kind = KindSecret
		}
		add(kind, r.Name, r.Optional)
	}

	for i := range spec.Volumes {
		if pvc := spec.Volumes[i].PersistentVolumeClaim; pvc != nil {
			add(kindPVC, pvc.ClaimName, false)
		}
	}

	slices.SortFunc(list, func(a, b Dependency) int { return strings.Compare(a.Kind+"/"+a.Name, b.Kind+"/"+b.Name) })
	return slices.CompactFunc(list, func(a, b Dependency) bool { return a.Kind == b.Kind && a.Name == b.Name })
}

// peerName returns the name of the Peering of the pod's virtual node, or "" if the pod is unscheduled or on a real
// node. If the node cannot be read, it falls back to the status of the Peerings, and then to the node's name.
func (f podFacts) peerName() string {
	if f.node != nil {
		return f.node.Labels[v1alpha1.LabelPeer]
	}
	if !f.peeringsListed && !f.nodeGone {
		return podview.Cluster{}.PeersByNode([]*corev1.Pod{f.pod})[f.pod.Spec.NodeName]
	}

	for i := range f.providers {
		if slices.ContainsFunc(f.providers[i].Status.Nodes, func(n v1alpha1.VirtualNode) bool { return n.Name == f.pod.Spec.NodeName }) {
			return f.providers[i].Name
		}
	}
	return ""
}

// namespaceAllowsOffload reports whether the namespace's pods may be offloaded. known is false if the namespace cannot
// be read.
func (f podFacts) namespaceAllowsOffload() (allowed, known bool) {
	if f.namespace == nil {
		return false, false
	}
	return f.policies.ClosedReason(f.namespace) == "", true
}

// namespaceClosedReason returns why no pod of the namespace may be offloaded, or "" if some may.
func (f podFacts) namespaceClosedReason() string {
	if _, labelled := f.namespace.Labels[v1alpha1.LabelOffload]; f.policies.Len() == 0 && !labelled {
		return fmt.Sprintf("namespace %s does not allow offloading (no label %s=%s, no OffloadPolicy)",
			f.namespace.Name, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled)
	}
	return f.policies.ClosedReason(f.namespace)
}

// policyVerdict evaluates the policies for the pod on its current node. It returns the zero value if the pod is not on
// a virtual node, or if the namespace or node cannot be read.
func (f podFacts) policyVerdict() policy.Verdict {
	name := f.peerName()
	if name == "" || f.namespace == nil || f.node == nil {
		return policy.Verdict{}
	}
	return f.policies.Evaluate(f.namespace, f.pod, policy.VirtualNode{Peer: name, Labels: f.node.Labels})
}

// migrationPlacement returns where a Migration places the pod. It returns false if no Migration applies, a policy keeps
// the pod at home, or a data residency rule excludes the destination.
func (f podFacts) migrationPlacement() (policy.MigrationPlacement, bool) {
	if p := f.policies.For(f.pod.Labels); p != nil && p.Spec.When == v1alpha1.OffloadNever {
		return policy.MigrationPlacement{}, false
	}
	c, ok := f.policies.MigrationPlacement(f.pod)
	return c, ok && f.policies.Excluded(c.Place) == ""
}

// keptByMigration returns why a Migration keeps the pod off all virtual nodes, or "" if it does not.
func (f podFacts) keptByMigration(c policy.MigrationPlacement) string {
	known := slices.ContainsFunc(f.virtualNodes, func(n corev1.Node) bool { return n.Labels[v1alpha1.LabelPeer] == c.Place })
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

// burstMessage explains when a pod with a Burst policy is offloaded. It returns "" if no such policy applies or the pod
// already tolerates virtual nodes.
func (f podFacts) burstMessage() string {
	p := f.policies.For(f.pod.Labels)
	if _, moved := f.migrationPlacement(); moved || p == nil || p.Spec.When != v1alpha1.OffloadBurst || f.toleratesVirtualNode() {
		return ""
	}
	return fmt.Sprintf("OffloadPolicy %s offloads it when there is no capacity at home", p.Name)
}

// keptByPolicy returns why a Migration or policy keeps the pod at home or out of all existing peers, or "" if none
// does.
func (f podFacts) keptByPolicy() string {
	if c, ok := f.migrationPlacement(); ok {
		return f.keptByMigration(c)
	}

	p := f.policies.For(f.pod.Labels)
	switch {
	case p == nil || f.namespace == nil:
		return ""
	case p.Spec.When == v1alpha1.OffloadNever:
		return fmt.Sprintf("OffloadPolicy %s keeps it at home", p.Name)
	}

	for i := range f.virtualNodes {
		node := policy.VirtualNode{Peer: f.virtualNodes[i].Labels[v1alpha1.LabelPeer], Labels: f.virtualNodes[i].Labels}
		if f.policies.Evaluate(f.namespace, f.pod, node).Refusal == "" {
			return ""
		}
	}
	return fmt.Sprintf("OffloadPolicy %s allows none of the existing peers", p.Name)
}

// toleratesVirtualNode reports whether the pod tolerates the virtual node taint, either without a value or with the
// name of a peer. If no virtual node is known, any toleration for the taint's key counts.
func (f podFacts) toleratesVirtualNode() bool {
	taints := []corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Effect: corev1.TaintEffectNoSchedule}}
	for i := range f.virtualNodes {
		taints = append(taints, corev1.Taint{
			Key: v1alpha1.TaintVirtualNode, Value: f.virtualNodes[i].Labels[v1alpha1.LabelPeer], Effect: corev1.TaintEffectNoSchedule,
		})
	}
	return slices.ContainsFunc(f.pod.Spec.Tolerations, func(t corev1.Toleration) bool {
		return (len(f.virtualNodes) == 0 && t.Key == v1alpha1.TaintVirtualNode) ||
			slices.ContainsFunc(taints, func(taint corev1.Taint) bool { return t.ToleratesTaint(klog.Logger{}, &taint, false) })
	})
}

// hasRun reports whether any container of the pod has ever started.
func hasRun(pod *corev1.Pod) bool {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if c.ContainerID != "" {
			return true
		}
	}
	return pod.Status.Phase == corev1.PodRunning
}
