package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// defaultBurstAfter is how long a pod must be unschedulable before it overflows, unless its policy sets a time.
	defaultBurstAfter = 10 * time.Second

	// spillwayComponent is the source of Spillway's placement Events.
	spillwayComponent = "spillway"
)

// placementStatus describes Spillway's placement decisions for a pod.
type placementStatus struct {
	Attempts   []burstAttempt `json:"sent,omitempty"`     // peers that the pod overflowed to, oldest first
	WaitingFor string         `json:"waits,omitempty"`    // what must happen before the pod overflows
	Moving     string         `json:"moving,omitempty"`   // why the pod was released from its controller
	Volume     string         `json:"volume,omitempty"`   // the transfer that holds a PVC of the pod, or has moved it
	Decision   *timelineEntry `json:"decision,omitempty"` // latest placement Event
}

// burstAttempt records when a pod was admitted to a peer.
type burstAttempt struct {
	Peer string    `json:"peer"`
	Pool string    `json:"pool,omitempty"`
	At   time.Time `json:"at"`

	age string
}

func (a burstAttempt) place() string {
	if a.Pool == "" {
		return a.Peer
	}
	return "pool " + a.Pool + " of " + a.Peer
}

// newPlacementStatus returns nil if Spillway has made no placement decision for the pod.
func newPlacementStatus(f podFacts) *placementStatus {
	p := placementStatus{Attempts: burstAttempts(f.pod, f.now), Moving: moveMessage(f.pod), Volume: f.transferMessage()}
	var events []corev1.Event
	for _, e := range f.events {
		if (e.Source.Component == spillwayComponent || e.ReportingController == spillwayComponent) && !f.isProviderEvent(&e) {
			events = append(events, e)
		}
	}

	for _, s := range eventEntries(events, "event") {
		if p.Decision == nil || (s.At != nil && p.Decision.At != nil && s.At.After(*p.Decision.At)) {
			if s.At != nil {
				s.age = duration.HumanDuration(f.now.Sub(*s.At))
			}
			p.Decision = &s
		}
	}

	// the members of a group never overflow singly
	if d := p.Decision; d == nil || (d.Reason != placement.ReasonWaitingForGroup && d.Reason != placement.ReasonWithGroup) {
		p.WaitingFor = f.burstWaitMessage(p.Attempts)
	}

	noMessage := p.WaitingFor == "" && p.Moving == "" && p.Volume == ""
	if len(p.Attempts) == 0 && noMessage && p.Decision == nil {
		return nil
	}
	return &p
}

// decisionMessage returns the message of Spillway's latest placement Event if it has one of the reasons, or else "".
func (f podFacts) decisionMessage(reasons ...string) string {
	if p := newPlacementStatus(f); p != nil && p.Decision != nil && slices.Contains(reasons, p.Decision.Reason) {
		return p.Decision.Message
	}
	return ""
}

// burstAttempts parses the pod's burst annotation, skipping malformed entries.
func burstAttempts(pod *corev1.Pod, now time.Time) []burstAttempt {
	var list []burstAttempt
	for _, s := range placement.ParseBurst(pod.Annotations[v1alpha1.AnnotationBurst]) {
		list = append(list, burstAttempt{s.Peer, s.Pool, s.At, duration.HumanDuration(now.Sub(s.At))})
	}
	return list
}

// moveMessage describes the move of a pod that was released from its controller, or returns "" if the pod is not
// moving.
func moveMessage(pod *corev1.Pod) string {
	if pod.Labels[v1alpha1.LabelMoving] == "" {
		return ""
	}

	var m placement.Moving
	if json.Unmarshal([]byte(pod.Annotations[v1alpha1.AnnotationMoving]), &m) != nil {
		return "it was released from its controller and is deleted once it has a replacement"
	}

	to := m.To
	if to == placement.Home {
		to = peerings.Home
	}

	return fmt.Sprintf("ReplicaSet %s creates a replacement at %s; this pod serves until the replacement is Ready (%s)",
		m.Controller, to, m.Why)
}

// burstWaitMessage describes what must happen before the pod overflows or tries the next peer. It returns "" unless the
// pod is unschedulable and can burst.
func (f podFacts) burstWaitMessage(attempts []burstAttempt) string {
	policy := f.policies.For(f.pod.Labels)
	if f.pod.Spec.NodeName != "" || policy == nil || policy.Spec.When != v1alpha1.OffloadBurst {
		return ""
	}
	if len(f.pod.Spec.SchedulingGates) > 0 || f.volumes.HomeOnly() || f.transferMessage() != "" {
		return ""
	}
	if _, allRefuse := f.refusals(); allRefuse {
		return ""
	}

	after := defaultBurstAfter
	burst := policy.Spec.Burst
	if burst != nil && burst.After != nil {
		after = burst.After.Duration
	}

	c := podstatus.Condition(f.pod, corev1.PodScheduled)
	switch {
	case c == nil || c.Status != corev1.ConditionFalse || c.Reason != corev1.PodReasonUnschedulable:
		return ""
	case len(attempts) > 0:
		last := attempts[len(attempts)-1]
		next := "peer"
		if last.Pool != "" {
			next = "pool or peer"
		}
		return fmt.Sprintf("%s has not scheduled it for %s; after %s the next %s is tried", last.place(), last.age,
			formatDuration(after), next)
	}

	text := fmt.Sprintf("it waits %s at home before it overflows; it has been unschedulable for %s", formatDuration(after),
		duration.HumanDuration(f.now.Sub(c.LastTransitionTime.Time)))
	if burst != nil && burst.ClusterAutoscaler == v1alpha1.AutoscalerFirst {
		text += ", and the cluster autoscaler goes first"
	}
	return text
}

// formatDuration formats d without trailing zero seconds: 10s, 2m.
func formatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	return text
}

func (p *placementStatus) print(text *strings.Builder) {
	if p == nil {
		return
	}
	if p.WaitingFor != "" {
		writeField(text, "overflow", "%s", p.WaitingFor)
	}

	for _, s := range p.Attempts {
		writeField(text, "sent", "to %s, %s ago, because there was no capacity at home", s.place(), s.age)
	}

	if p.Moving != "" {
		writeField(text, "moving", "%s", p.Moving)
	}
	if p.Volume != "" {
		writeField(text, "volume", "%s", p.Volume)
	}
	if d := p.Decision; d != nil {
		writeField(text, "last decision", "%s: %s (%s)", d.Reason, console.OrDash(d.Message), d.formatAge())
	}
}
