package placer

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/provider/placement"
)

// defaultMaxConcurrent is the default of comeHome.maxConcurrent.
const defaultMaxConcurrent = 5

// workloadReturn holds the ComeHome and Leave decisions for the pods of one workload.
type workloadReturn struct {
	workload  placement.Workload
	decisions map[types.UID]placement.Decision
	desired   placement.DesiredPlacement
}

// comeHome starts the moves that placement.Next allows for each workload. A later pass decides again for the other
// pods.
func (b *burstController) comeHome(ctx context.Context, g *burstInput, decisions []placement.Decision, w *requeue) {
	for _, h := range b.groupByWorkload(g, decisions) {
		moves, _ := b.next(h.workload, h.desired, w.now)
		for _, m := range moves {
			if d, ok := h.decisions[m.Pod.UID]; ok {
				b.move(ctx, m, d, w)
			}
		}
		w.after(refusedRetryDelay) // for pods that wait for other moves of their workload
	}
}

// groupByWorkload groups decisions by workload, keeping their order.
func (b *burstController) groupByWorkload(g *burstInput, decisions []placement.Decision) []*workloadReturn {
	var out []*workloadReturn
	byName := map[string]*workloadReturn{}
	limits := g.maxConcurrentByPod(decisions)
	for _, d := range decisions {
		workload, ok := b.caches.Of(d.Pod)
		if !ok {
			continue // the controller was deleted, or is one for evictOtherMisfits
		}

		key := workload.Namespace + "/" + workload.Kind + "/" + workload.Name
		h := byName[key]
		if h == nil {
			h = &workloadReturn{
				workload: workload, decisions: map[types.UID]placement.Decision{}, desired: desiredFor(workload, d, limits[d.Pod.UID]),
			}
			byName[key] = h
			out = append(out, h)
		}

		h.decisions[d.Pod.UID] = d
		h.desired.Only = append(h.desired.Only, d.Pod.UID)
	}

	return out
}

// desiredFor returns where the pods of a workload go, and how many at once, given the first decision about them.
func desiredFor(workload placement.Workload, d placement.Decision, maxReturns int) placement.DesiredPlacement {
	desired := placement.DesiredPlacement{To: placement.Home, Count: int(workload.Replicas), AtOnce: maxReturns, Why: d.Message}
	if d.Action == placement.Leave {
		desired.To = placement.AnyAllowedPlace
		desired.AtOnce = max(1, int(workload.Replicas)/misfitDivisor)
	}
	if workload.NoSurge {
		desired.AtOnce = 1 // without surge, concurrent moves could take the workload down
	}
	return desired
}

// maxConcurrentByPod returns comeHome.maxConcurrent for the pod of each decision.
func (g *burstInput) maxConcurrentByPod(decisions []placement.Decision) map[types.UID]int {
	limits := make(map[types.UID]int, len(decisions))
	for _, d := range decisions {
		limits[d.Pod.UID] = defaultMaxConcurrent
	}

	for _, p := range g.input.Pods {
		if _, returning := limits[p.UID]; !returning || p.Policy < 0 {
			continue
		}
		if n := g.input.Policies[p.Policy].Burst.ComeHome.MaxConcurrent; n != nil {
			limits[p.UID] = max(1, int(*n))
		}
	}

	return limits
}

// sweepMover is the Mover for Sweep. It records each move as a pending write, so that further moves wait for the
// caches.
type sweepMover struct{ *burstController }

func (n sweepMover) Move(ctx context.Context, m placement.Move) (refused bool, err error) {
	refused, err = n.mover.Move(ctx, m)
	recordMove(m.Kind, causeCleanup, refused, err)
	if !refused && err == nil {
		n.expectMove(m.Pod)
	}
	return refused, err
}

// move applies a move with the decision's message. The Mover records the Event.
func (b *burstController) move(ctx context.Context, m placement.Move, d placement.Decision, w *requeue) {
	m.Why = d.Message
	if m.Moving != nil {
		moving := *m.Moving
		moving.Why = d.Message
		m.Moving = &moving
	}

	cause := causeComeHome
	if d.Action == placement.Leave {
		cause = causeMisfit
	}

	refused, err := b.mover.Move(ctx, m)
	recordMove(m.Kind, cause, refused, err)
	switch {
	case err == nil && refused:
		b.retryAt[m.Pod.UID] = w.now.Add(refusedRetryDelay)
		w.after(refusedRetryDelay)
	case err == nil || apierrors.IsConflict(err):
		b.expectMove(m.Pod)
	default:
		b.recordFailure(ctx, m.Pod, "cannot move pod", err, w)
	}
}
