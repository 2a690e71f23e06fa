package explain

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const maxTimelineEntries = 10

// PodReport is the output of explain for a pod.
type PodReport struct {
	Command      string       `json:"command"`
	OK           bool         `json:"ok"`
	Context      string       `json:"context"`
	Namespace    string       `json:"namespace"`
	Name         string       `json:"name"`
	Verdict      string       `json:"verdict"`
	Next         []string     `json:"next,omitempty"` // suggested actions
	Where        location     `json:"where"`
	Pools        []poolFit    `json:"pools,omitempty"` // all if it is unscheduled, otherwise the others of its peer
	Twin         *Twin        `json:"twin,omitempty"`  // set for a pod on a virtual node
	Dependencies []Dependency `json:"needs,omitempty"` // objects that the pod references
	// for a pod on a virtual node: Services that select it, and its token Secret
	Related        []Dependency          `json:"follows,omitempty"`
	HiddenServices []hiddenService       `json:"misses,omitempty"`   // referenced Services that cannot be resolved in a peer
	Warnings       []portability.Finding `json:"warnings,omitempty"` // what else the pod lacks in a peer
	// the Peering of the pod's node, or all that borrow if it is unscheduled
	Peerings []peeringStatus `json:"peerings,omitempty"`
	Timeline []timelineEntry `json:"said,omitempty"` // newest first

	Traffic trafficReport `json:"trafficInPeer,omitzero"`

	flags cluster.KubeconfigRef // for suggested commands
}

// location describes where a pod runs and where it may run.
type location struct {
	Node             string   `json:"node,omitempty"`
	NodeKind         string   `json:"nodeKind,omitempty"` // real, virtual, gone or unknown
	NodeReady        string   `json:"nodeReady,omitempty"`
	Peering          string   `json:"peering,omitempty"`
	Pool             string   `json:"pool,omitempty"`
	PoolReason       string   `json:"poolWhy,omitempty"` // why the pod got that pool
	Phase            string   `json:"phase"`
	Ready            bool     `json:"ready"`
	Deleting         bool     `json:"deleting,omitempty"`
	Scheduler        string   `json:"scheduler,omitempty"`        // the scheduler's message, while the pod is unscheduled
	NamespaceAllows  *bool    `json:"namespaceAllows,omitempty"`  // nil if the namespace cannot be read
	NamespaceRefusal string   `json:"namespaceRefusal,omitempty"` // why the namespace does not allow offloading
	Policy           string   `json:"policy,omitempty"`           // the OffloadPolicy that governs the pod
	PolicyWhen       string   `json:"policyWhen,omitempty"`
	Unreadable       []string `json:"unreadablePolicies,omitempty"` // invalid policies that select the pod, or might
	Migration        string   `json:"migration,omitempty"`          // the Migration that places new pods of the workload
	MigrationPhase   string   `json:"migrationPhase,omitempty"`
	// percentage of the workload's pods that belongs at the destination
	Share           int32            `json:"migrationShare,omitempty"`
	PlacementReason string           `json:"placed,omitempty"` // the pod's placement annotation
	PolicyViolation string           `json:"misfit,omitempty"` // why the policies no longer allow the pod on its node
	Tolerates       bool             `json:"toleratesVirtualNodes"`
	VirtualNodes    []string         `json:"virtualNodes,omitempty"`
	Placement       *placementStatus `json:"placement,omitempty"`
}

// Twin describes the pod that runs in the provider.
type Twin struct {
	Context     string `json:"context,omitempty"`   // kubeconfig context; empty if the user specified none
	Namespace   string `json:"namespace,omitempty"` // empty if unknown
	Name        string `json:"name"`
	State       string `json:"state"` // a presence value: there, missing, foreign or unknown
	Why         string `json:"why,omitempty"`
	Node        string `json:"node,omitempty"`
	Phase       string `json:"phase,omitempty"`
	Ready       bool   `json:"ready,omitempty"`
	PodIP       string `json:"podIP,omitempty"`
	PodIPAtHome string `json:"podIPAtHome,omitempty"` // set if it differs from PodIP

	Warning *timelineEntry `json:"warning,omitempty"` // the provider's latest Warning Event
}

// peeringStatus holds the conditions of a Peering.
type peeringStatus struct {
	Name       string             `json:"name"`
	Conditions []peeringCondition `json:"conditions"`
}

type peeringCondition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// timelineEntry is a condition, container state or Event of a pod or its twin.
type timelineEntry struct {
	At      *time.Time `json:"at,omitempty"` // nil if unknown
	Source  string     `json:"source"`       // condition X, container X, event, or event at the provider
	Reason  string     `json:"reason"`
	Message string     `json:"message,omitempty"`
	Count   int32      `json:"count,omitempty"`

	age string
}

func newPodReport(f podFacts) PodReport {
	v := diagnosePod(f)
	s := PodReport{Command: "explain", OK: v.ok, Context: f.context, flags: f.flags, Namespace: f.pod.Namespace, Name: f.pod.Name,
		Verdict: console.Sentence(fmt.Sprintf("Pod %s/%s %s", f.pod.Namespace, f.pod.Name, v.text)),
		Where:   newLocation(f), Dependencies: f.dependencies, Related: f.related, Pools: f.otherPools(), Warnings: f.warnings}
	s.Where.Pool = f.poolName()
	s.Where.PoolReason = f.poolReason(s.Pools)

	for _, next := range append(v.advice, f.pvcAdvice()...) {
		s.Next = append(s.Next, strings.TrimSpace(next))
	}

	for _, ref := range f.hiddenServices {
		s.HiddenServices = append(s.HiddenServices, f.newHiddenService(ref))
	}

	switch {
	case f.peerName() != "":
		s.Twin = newTwin(f)
		if f.peering != nil {
			s.Peerings = []peeringStatus{newPeeringStatus(f.peering)}
		}
	case f.pod.Spec.NodeName == "":
		for i := range f.providers {
			s.Peerings = append(s.Peerings, newPeeringStatus(&f.providers[i]))
		}
	}

	s.Timeline = timeline(f)
	s.Traffic = f.traffic
	return s
}

func newLocation(f podFacts) location {
	w := location{Node: f.pod.Spec.NodeName, Peering: f.peerName(), Phase: string(f.pod.Status.Phase), Ready: podstatus.IsReady(f.pod),
		Deleting: f.pod.DeletionTimestamp != nil, Tolerates: f.toleratesVirtualNode(), PolicyViolation: f.policyVerdict().Refusal}
	w.Placement = newPlacementStatus(f)
	for i := range f.virtualNodes {
		w.VirtualNodes = append(w.VirtualNodes, f.virtualNodes[i].Name)
	}

	if p := f.policies.For(f.pod.Labels); p != nil {
		w.Policy = p.Name
		w.PolicyWhen = string(p.Spec.When)
	}

	w.Unreadable = f.policies.UnreadablePolicies(f.pod.Labels)
	if c, ok := f.migrationPlacement(); ok {
		w.Migration = c.Migration.Name
		w.MigrationPhase = string(c.Migration.Status.Phase)
		w.Share = c.Migration.Status.Share
	}

	w.PlacementReason = f.pod.Annotations[v1alpha1.AnnotationPlacement]
	if f.namespace != nil {
		w.NamespaceRefusal = f.namespaceClosedReason()
	}
	if allowed, known := f.namespaceAllowsOffload(); known {
		w.NamespaceAllows = &allowed
	}

	switch {
	case w.Node == "":
		if c := podstatus.Condition(f.pod, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
			w.Scheduler = fmt.Sprintf("%s: %s", c.Reason, console.OrDash(c.Message))
		}
	case f.nodeGone:
		w.NodeKind = "gone"
	case w.Peering != "":
		w.NodeKind = "virtual"
	case f.node == nil:
		w.NodeKind = "unknown"
	default:
		w.NodeKind = "real"
	}

	if f.node != nil {
		if _, c := nodeutil.GetNodeCondition(&f.node.Status, corev1.NodeReady); c != nil {
			w.NodeReady = string(c.Status)
		}
	}
	return w
}

func newTwin(f podFacts) *Twin {
	t := &Twin{Context: f.twin.context, Namespace: f.twin.namespace, Name: f.pod.Name, State: string(presenceUnknown),
		Why: f.twin.errMessage}
	switch {
	case !f.twin.inspected:
		t.Why = "to see it, specify the provider: --remote-context " + cmp.Or(f.twin.suggestedContext, "CONTEXT")
	case t.Why != "":
	case f.twin.foreign:
		t.State = string(PresenceForeign)
	case f.twin.pod == nil:
		t.State = string(presenceMissing)
	default:
		t.State = string(PresenceFound)
		t.Node = f.twin.pod.Spec.NodeName
		t.Phase = string(f.twin.pod.Status.Phase)
		t.Ready = podstatus.IsReady(f.twin.pod)
		t.PodIP = f.twin.pod.Status.PodIP
	}

	if f.pod.Status.PodIP != t.PodIP {
		t.PodIPAtHome = f.pod.Status.PodIP
	}

	t.Warning = f.lastWarning()
	if t.Warning != nil && t.Warning.At != nil {
		t.Warning.age = duration.HumanDuration(f.now.Sub(*t.Warning.At))
	}
	return t
}

func newPeeringStatus(p *v1alpha1.Peering) peeringStatus {
	h := peeringStatus{Name: p.Name, Conditions: []peeringCondition{}}
	for _, kind := range []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionTunnelUp,
		v1alpha1.ConditionNodeReady, v1alpha1.ConditionNodeGuarded, v1alpha1.ConditionPoolsOffered, v1alpha1.ConditionNetworksOpen,
		v1alpha1.ConditionReady} {
		c := peerings.Condition(p, kind)
		switch {
		case c != nil && c.Status == metav1.ConditionTrue:
			h.Conditions = append(h.Conditions, peeringCondition{Type: kind, Status: string(c.Status)})
		case c != nil:
			h.Conditions = append(h.Conditions, peeringCondition{kind, string(c.Status), c.Reason, c.Message})
		case kind == v1alpha1.ConditionAuthenticated, kind == v1alpha1.ConditionNodeReady, kind == v1alpha1.ConditionReady: // the others are optional
			h.Conditions = append(h.Conditions, peeringCondition{kind, string(metav1.ConditionUnknown), "NotSeen", "not reported yet"})
		}
	}

	return h
}

// timeline returns the latest entries, newest first. Entries without a time describe the current state and come first.
// Entries with the same reason and message, such as a condition and its Event, are listed once.
func timeline(f podFacts) []timelineEntry {
	all := slices.Concat(conditionEntries(f.pod, "condition "), containerEntries(f.pod), f.localEventEntries(),
		eventEntries(f.twin.events, "event at the provider"))
	if f.twin.pod != nil {
		all = append(all, conditionEntries(f.twin.pod, "provider's condition ")...)
		if c := podstatus.Condition(f.twin.pod, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
			all = append(all, timelineEntry{At: console.TimeOf(c.LastTransitionTime),
				Source: "provider's condition PodScheduled", Reason: c.Reason, Message: c.Message})
		}
	}

	var list []timelineEntry
	for _, s := range all {
		if !slices.ContainsFunc(list, func(o timelineEntry) bool { return o.Reason == s.Reason && o.Message == s.Message }) {
			if s.At != nil {
				s.age = duration.HumanDuration(f.now.Sub(*s.At))
			}
			list = append(list, s)
		}
	}

	slices.SortStableFunc(list, func(a, b timelineEntry) int {
		switch {
		case a.At != nil && b.At != nil:
			return b.At.Compare(*a.At)
		case a.At != nil:
			return 1
		case b.At != nil:
			return -1
		}
		return 0
	})
	return list[:min(maxTimelineEntries, len(list))]
}

// conditionEntries returns the pod conditions that indicate a problem.
func conditionEntries(pod *corev1.Pod, source string) []timelineEntry {
	var list []timelineEntry
	for _, c := range pod.Status.Conditions {
		bad := corev1.ConditionFalse
		switch c.Type {
		case conditionOffloaded, corev1.PodReady:
		case corev1.DisruptionTarget:
			bad = corev1.ConditionTrue
		default: // ContainersReady and similar conditions repeat Ready; PodScheduled is reported separately
			continue
		}

		if c.Status == bad && (c.Reason != "" || c.Message != "") && c.Reason != "PodCompleted" {
			list = append(list, timelineEntry{At: console.TimeOf(c.LastTransitionTime), Source: source + string(c.Type),
				Reason: c.Reason, Message: c.Message})
		}
	}

	return list
}

// containerEntries returns the waiting reasons and failed terminations of the pod's containers.
func containerEntries(pod *corev1.Pod) []timelineEntry {
	var list []timelineEntry
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		source := "container " + c.Name
		if w := c.State.Waiting; w != nil && w.Reason != "" {
			list = append(list, timelineEntry{Source: source, Reason: w.Reason, Message: w.Message})
		}

		for _, terminated := range []*corev1.ContainerStateTerminated{c.State.Terminated, c.LastTerminationState.Terminated} {
			if terminated != nil && terminated.ExitCode != 0 {
				list = append(list, timelineEntry{At: console.TimeOf(terminated.FinishedAt), Source: source, Reason: terminated.Reason,
					Message: strings.TrimSpace(fmt.Sprintf("exit code %d %s", terminated.ExitCode, terminated.Message)),
					Count:   c.RestartCount})
			}
		}
	}

	return list
}

func eventEntries(events []corev1.Event, source string) []timelineEntry {
	var list []timelineEntry
	for i := range events {
		e := &events[i]
		s := timelineEntry{Source: source, Reason: e.Reason, Message: e.Message, Count: e.Count}
		switch {
		case e.Series != nil:
			s.At = &e.Series.LastObservedTime.Time
			s.Count = e.Series.Count
		case !e.LastTimestamp.IsZero():
			s.At = &e.LastTimestamp.Time
		case !e.EventTime.IsZero():
			s.At = &e.EventTime.Time
		default:
			s.At = console.TimeOf(e.CreationTimestamp)
		}
		list = append(list, s)
	}

	return list
}

// print writes the report as text.
func (s PodReport) print(w io.Writer) error {
	var text strings.Builder
	fmt.Fprintln(&text, s.Verdict)
	for _, next := range s.Next {
		fmt.Fprintf(&text, "  → %s\n", next)
	}
	_, err := io.WriteString(w, text.String()+s.Details(console.StyleFor(w)))
	return err
}

// Details returns the text output that follows the verdict and the suggested actions.
func (s PodReport) Details(style console.Style) string {
	var text strings.Builder
	s.printLocation(&text)
	s.printPools(&text)
	s.printTwin(&text)
	s.printDependencies(&text)
	s.printRelated(&text)
	s.printHiddenServices(&text)
	s.printWarnings(&text)
	s.Traffic.print(&text)

	for _, p := range s.Peerings {
		p.print(&text, style)
	}

	if len(s.Timeline) > 0 {
		fmt.Fprint(&text, "\nRecent events and conditions\n")
	}

	for _, entry := range s.Timeline {
		entry.print(&text)
	}
	return text.String()
}
