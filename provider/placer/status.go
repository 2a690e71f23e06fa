package placer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
)

// minStatusInterval rate limits the status writes of one policy. During a burst, the counts change with every pod.
const minStatusInterval = time.Second

// statusWriter writes the conditions Bursting, ComingHome, PodsPlaced and Reachable. It uses server-side apply with its
// own field manager, because another controller writes to the same list of conditions.
type statusWriter struct {
	client       func(namespace string) client.Policies
	written      map[types.UID]appliedStatus
	reachability *reachabilityMonitor
}

// appliedStatus is the last status that was written for a policy.
type appliedStatus struct {
	conditions []metav1.Condition
	at         time.Time
	cleared    bool
}

func newStatusWriter(policies func(namespace string) client.Policies) *statusWriter {
	return &statusWriter{client: policies, written: map[types.UID]appliedStatus{}}
}

// write applies the conditions if they have changed. It returns when to retry if the write is rate limited, or zero.
func (s *statusWriter) write(ctx context.Context, p *v1alpha1.OffloadPolicy, desired []metav1.Condition,
	now time.Time) (retryAt time.Time, err error) {
	last, known := s.written[p.UID]
	if !known {
		current, err := s.client(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return time.Time{}, nil
		}
		if err != nil {
			return time.Time{}, fmt.Errorf("get OffloadPolicy %s/%s: %w", p.Namespace, p.Name, err)
		}
		last.conditions = ownedConditions(current.Status.Conditions)
	}

	next := slices.Clone(last.conditions)
	for _, c := range desired {
		c.ObservedGeneration = p.Generation
		c.LastTransitionTime = metav1.NewTime(now.Truncate(time.Second))
		meta.SetStatusCondition(&next, c)
	}

	if meta.FindStatusCondition(desired, v1alpha1.ConditionPodsPlaced) == nil {
		meta.RemoveStatusCondition(&next, v1alpha1.ConditionPodsPlaced)
	}

	s.reachability.updateCondition(&next, p)
	if apiequality.Semantic.DeepEqual(last.conditions, next) {
		s.written[p.UID] = appliedStatus{conditions: next, at: last.at}
		return time.Time{}, nil
	}
	if earliest := last.at.Add(minStatusInterval); now.Before(earliest) {
		return earliest, nil
	}
	if err := s.apply(ctx, p, next); err != nil {
		return time.Time{}, err
	}

	s.written[p.UID] = appliedStatus{conditions: next, at: now}
	return time.Time{}, nil
}

// clear removes the conditions from a policy that no longer has when: Burst.
func (s *statusWriter) clear(ctx context.Context, p *v1alpha1.OffloadPolicy) error {
	last, known := s.written[p.UID]
	if last.cleared || (!known && len(ownedConditions(p.Status.Conditions)) == 0) {
		return nil
	}
	if err := s.apply(ctx, p, []metav1.Condition{}); err != nil {
		return err
	}
	s.written[p.UID] = appliedStatus{cleared: true}
	return nil
}

// apply replaces the conditions that this field manager owns.
func (s *statusWriter) apply(ctx context.Context, p *v1alpha1.OffloadPolicy, conditions []metav1.Condition) error {
	body, err := json.Marshal(map[string]any{
		"apiVersion": v1alpha1.GroupVersion.String(), "kind": v1alpha1.OffloadPolicyKind,
		"metadata": map[string]any{"name": p.Name, "namespace": p.Namespace, "uid": p.UID},
		"status":   map[string]any{"conditions": conditions},
	})
	if err != nil {
		return err
	}

	force := true
	_, err = s.client(p.Namespace).Patch(ctx, p.Name, types.ApplyPatchType, body,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerBurst, Force: &force}, "status")
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil // the policy was deleted or recreated
	}
	if err != nil {
		return fmt.Errorf("apply the status of OffloadPolicy %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}

// retain drops the state of all policies but the given ones.
func (s *statusWriter) retain(policies ...[]*v1alpha1.OffloadPolicy) {
	live := sets.New[types.UID]()
	for _, p := range slices.Concat(policies...) {
		live.Insert(p.UID)
	}
	maps.DeleteFunc(s.written, func(uid types.UID, _ appliedStatus) bool { return !live.Has(uid) })
}

// ownedConditions returns the conditions that this package writes.
func ownedConditions(all []metav1.Condition) []metav1.Condition {
	var out []metav1.Condition
	for _, c := range all {
		switch c.Type {
		case v1alpha1.ConditionBursting, v1alpha1.ConditionComingHome, v1alpha1.ConditionPodsPlaced, v1alpha1.ConditionReachable:
			out = append(out, c)
		}
	}
	return out
}

// burstConditions returns Bursting, ComingHome and, if the burst is stalled, PodsPlaced. closed explains why the
// namespace is closed, if it is.
func burstConditions(s placement.State, closed string) []metav1.Condition {
	bursting := metav1.Condition{
		Type: v1alpha1.ConditionBursting, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonAtHome,
		Message: fmt.Sprintf("%s at home, none in peers", formatPodCount(s.Home)),
	}

	inPeers := 0
	var perPeer []string
	for _, peer := range slices.Sorted(maps.Keys(s.Peers)) {
		if n := s.Peers[peer]; n > 0 {
			inPeers += n
			perPeer = append(perPeer, fmt.Sprintf("%s %d", peer, n))
		}
	}

	if inPeers > 0 {
		bursting.Status = metav1.ConditionTrue
		bursting.Reason = v1alpha1.ReasonOverflowed
		bursting.Message = fmt.Sprintf("%s at home, %d in peers (%s)", formatPodCount(s.Home), inPeers, strings.Join(perPeer, ", "))
	}
	if s.Pending > 0 {
		bursting.Message += fmt.Sprintf("; %d pending", s.Pending)
	}
	if why := cmp.Or(closed, s.Waiting); why != "" && (s.Pending > 0 || closed != "") {
		bursting.Message += ": " + why
	}

	conditions := []metav1.Condition{bursting, comingHomeCondition(s, inPeers)}
	if s.Stalled > 0 {
		conditions = append(conditions, metav1.Condition{
			Type: v1alpha1.ConditionPodsPlaced, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonBurstStalled,
			Message: formatPodCount(s.Stalled) + " cannot start at home or in a peer",
		})
	}
	return conditions
}

func comingHomeCondition(s placement.State, inPeers int) metav1.Condition {
	c := metav1.Condition{
		Type: v1alpha1.ConditionComingHome, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonHeld, Message: s.Held,
	}
	switch {
	case s.Returning > 0:
		c.Status = metav1.ConditionTrue
		c.Reason = v1alpha1.ReasonReturning
		c.Message = fmt.Sprintf("%s moving home",
			formatPodCount(s.Returning))
	case s.Returnable > 0 && s.Held != "":
		c.Message = fmt.Sprintf("there is capacity for %s, but %s", formatPodCount(s.Returnable), s.Held)
	case s.Returnable > 0:
		c.Status = metav1.ConditionTrue
		c.Reason = v1alpha1.ReasonReturning
		c.Message = fmt.Sprintf("%s can come home",
			formatPodCount(s.Returnable))
	case inPeers == 0:
		c.Reason = v1alpha1.ReasonNothingToReturn
		c.Message = "no pod of this policy is in a peer"
	case s.Held == "":
		c.Reason = v1alpha1.ReasonNothingToReturn
		c.Message = "none of the pods in peers can come home: a pod must have overflowed, be running, have no PVC, and belong to a ReplicaSet or StatefulSet"
	}

	return c
}

func formatPodCount(n int) string {
	if n == 1 {
		return "1 pod"
	}
	return fmt.Sprintf("%d pods", n)
}
