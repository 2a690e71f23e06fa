package tenant

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// exhaustionPeriod is how long a pool is the last choice after no new node was added in time.
const exhaustionPeriod = 5 * time.Minute

// exhaustion detects that a pool does not grow, whatever the autoscaler and the cause. The zero value is ready to use.
type exhaustion struct {
	until time.Time            // zero unless the pool is exhausted
	by    types.NamespacedName // the twin that exhausted it; zero if an earlier process saw that
	spent map[types.UID]bool   // the waiting pods that have already timed out
}

// update exhausts the pool if a pod that a new node would fit has waited for startsWithin, during which no node joined.
// It returns when to call it again without a change, or 0 if that is not needed.
func (e *exhaustion) update(p poolSurvey, now time.Time) (requeueAfter time.Duration) {
	if p.Grows == nil {
		*e = exhaustion{}
		return 0
	}

	nodeSize := amountsOf(p.Grows.NodeSize)
	spent := map[types.UID]bool{}
	for _, pod := range p.waiting {
		left := max(pod.since.Sub(now), p.lastJoin.Sub(now)) + p.Grows.Timeout()
		switch {
		case len(excess(pod.requests, nodeSize)) > 0:
		case e.spent[pod.uid], left <= -exhaustionPeriod: // after a restart, only its age tells that a pod is spent
			spent[pod.uid] = true
		case left > 0:
			requeueAfter = Soonest(requeueAfter, left)
		default:
			spent[pod.uid] = true
			if e.until.IsZero() {
				e.by = pod.name
				e.until = now.Add(exhaustionPeriod).Truncate(time.Second) // as in the status
			}
		}
	}

	e.spent = spent
	if !now.Before(e.until) {
		e.until = time.Time{}
		return requeueAfter
	}
	return Soonest(requeueAfter, e.until.Sub(now))
}

// unschedulableCondition returns the condition of a pod for which the scheduler finds no node, without its message.
func unschedulableCondition(pod *corev1.Pod) (corev1.PodCondition, bool) {
	if pod.Spec.NodeName != "" || pod.DeletionTimestamp != nil {
		return corev1.PodCondition{}, false
	}

	c := podstatus.Condition(pod, corev1.PodScheduled)
	if c == nil || c.Status != corev1.ConditionFalse || c.Reason != corev1.PodReasonUnschedulable {
		return corev1.PodCondition{}, false
	}
	return corev1.PodCondition{Type: c.Type, Status: c.Status, Reason: c.Reason, LastTransitionTime: c.LastTransitionTime}, true
}
