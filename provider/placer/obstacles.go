package placer

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// obstacleRecheckInterval is how often the obstacle of a blocked pod is checked again.
const obstacleRecheckInterval = 15 * time.Second

// checkedMover is a Mover that refuses to start a move that could not finish, because of a quota or overlapping
// PodDisruptionBudgets. It is safe for concurrent use.
type checkedMover struct {
	Mover
	cfg Config

	mu      sync.Mutex
	blocked map[types.UID]obstacle // guarded by mu
}

// obstacle is a blocked move and the reason.
type obstacle struct {
	move      placement.Move
	why       string
	checkedAt time.Time // time of the last check
}

func newCheckedMover(cfg Config, mover Mover) *checkedMover {
	return &checkedMover{Mover: mover, cfg: cfg, blocked: map[types.UID]obstacle{}}
}

// Move implements Mover. It refuses a move that has an obstacle.
func (o *checkedMover) Move(ctx context.Context, m placement.Move) (refused bool, err error) {
	failing := !placement.Ready(m.Pod) && !podstatus.LacksNetwork(m.Pod)
	if m.Kind == placement.Restore || failing || m.Pod.Labels[v1alpha1.LabelMoving] != "" {
		return o.Mover.Move(ctx, m) // the pod serves no traffic, or its move has already started
	}
	o.mu.Lock()
	last, known := o.blocked[m.Pod.UID]
	o.mu.Unlock()
	if (known && o.cfg.Clock.Since(last.checkedAt) < obstacleRecheckInterval) || o.check(ctx, m) {
		return true, nil
	}
	return o.Mover.Move(ctx, m)
}

// check reports whether a move has an obstacle, and caches the result.
func (o *checkedMover) check(ctx context.Context, m placement.Move) bool {
	why, err := o.findObstacle(ctx, m)
	if err != nil && ctx.Err() == nil { // the move itself will report any real problem
		o.cfg.Log.Debug("cannot check PodDisruptionBudgets and quotas", zap.String("namespace", m.Pod.Namespace),
			zap.String("name", m.Pod.Name), zap.Error(err))
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	if why == "" {
		delete(o.blocked, m.Pod.UID)
		return false
	}

	o.blocked[m.Pod.UID] = obstacle{m, why, o.cfg.Clock.Now()}
	return true
}

func (o *checkedMover) findObstacle(ctx context.Context, m placement.Move) (string, error) {
	budgets, err := o.cfg.Client.PolicyV1().PodDisruptionBudgets(m.Pod.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}

	var quotas []corev1.ResourceQuota
	if m.Kind == placement.Release {
		list, err := o.cfg.Client.CoreV1().ResourceQuotas(m.Pod.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return "", err
		}
		quotas = list.Items
	}
	return placement.Obstacle(m.Pod, m.Kind == placement.Release, budgets.Items, quotas), nil
}

// reasonFor explains why a pod cannot be moved, or returns "" if no obstacle is known.
func (o *checkedMover) reasonFor(pod types.UID) string {
	if o == nil {
		return ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.blocked[pod].why
}

// recheck checks the obstacles that are due, and drops those of pods that are not in pods. It returns the time of the
// next check, or zero if no pod is blocked.
func (o *checkedMover) recheck(ctx context.Context, pods []*corev1.Pod) (next time.Time) {
	if o == nil {
		return time.Time{}
	}

	now := o.cfg.Clock.Now()
	var due []placement.Move
	o.mu.Lock()
	if len(o.blocked) > 0 {
		remaining := map[types.UID]obstacle{}
		for _, pod := range pods {
			known, ok := o.blocked[pod.UID]
			if !ok {
				continue
			}
			remaining[pod.UID] = known
			if now.Sub(known.checkedAt) >= obstacleRecheckInterval {
				due = append(due, known.move)
			}
		}
		o.blocked = remaining
	}
	o.mu.Unlock()

	for _, m := range due {
		o.check(ctx, m)
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	for _, known := range o.blocked {
		if at := known.checkedAt.Add(obstacleRecheckInterval); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}
