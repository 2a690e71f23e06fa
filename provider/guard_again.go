package provider

import (
	"context"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/informer"
)

// Kubernetes' scheduler looks again at a pod that a guard has kept off when that guard goes, and else after five minutes. No guard goes when a
// namespace is opened by its label, nor when the scheduler did not know that label yet as it tried the first pods. So guards are made anew for
// pods that were kept off and need not be.

const (
	// keptOff is in what the scheduler says of pods that a guard, or any other pod, has kept off a node.
	keptOff = "existing pods anti-affinity"
	// turnVariable makes another guard of one that keeps off the same.
	turnVariable = "TURN"
)

// openChanged is called when other namespaces may be open. It does not block.
func (g *guards) openChanged() {
	if g == nil {
		return
	}
	g.lookAll()
	select {
	case g.opened <- struct{}{}:
	default:
	}
}

// tryAgain looks for such pods whenever a namespace was opened: at once, and when the scheduler has had time to try its first ones.
func (g *guards) tryAgain(ctx context.Context) {
	known := map[string]bool{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.opened:
		}
		open, ok := g.home.Open()
		if !ok {
			continue
		}
		news, now := map[string]bool{}, map[string]bool{}
		for _, ns := range open {
			now[ns.Name] = true
			if !known[ns.Name] {
				news[ns.Name] = true
			}
		}
		known = now
		for _, after := range [...]time.Duration{200 * time.Millisecond, 3 * time.Second} {
			if len(news) == 0 {
				break
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(after):
			}
			waits, err := g.anyKeptOff(ctx, news)
			if err != nil {
				g.cfg.Log.Debug("pods that wait were not looked at", zap.Error(err))
			}
			if waits {
				g.renew()
			}
		}
	}
}

// renew has all guards made anew. It does not block.
func (g *guards) renew() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, one := range g.of {
		one.stale.Store(true)
		one.look()
	}
}

// nextTurn is the turn of the guard that should be there. It goes on from those that are: a restart is no reason for another guard.
func nextTurn(turn int32, have []*corev1.Pod, anew bool) int32 {
	for _, pod := range have {
		for _, c := range pod.Spec.Containers {
			for _, v := range c.Env {
				if n, err := strconv.ParseInt(v.Value, 10, 31); err == nil && v.Name == turnVariable {
					turn = max(turn, int32(n))
				}
			}
		}
	}
	if anew {
		turn++
	}
	return turn
}

// anyKeptOff says whether a pod of these namespaces found no node because others keep it off.
func (g *guards) anyKeptOff(ctx context.Context, namespaces map[string]bool) (found bool, err error) {
	err = informer.Each(ctx, g.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List, metav1.ListOptions{FieldSelector: "spec.nodeName="}, func(pod *corev1.Pod) bool {
		found = namespaces[pod.Namespace] && wasKeptOff(pod)
		return !found
	})
	return found, err
}

func wasKeptOff(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && pod.Spec.NodeName == "" && pod.DeletionTimestamp == nil {
			return strings.Contains(c.Message, keptOff)
		}
	}
	return false
}
