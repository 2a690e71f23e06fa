package unpeer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// departureWatch follows the PodsRemoved condition of a Peering, in which the controller says what holds its pods.
type departureWatch struct {
	stop func()

	mu       sync.Mutex // guards the fields below, and the output while progress is set
	held     string     // the condition's message, as a suffix
	progress func()     // prints the progress of the current step; may be nil
}

// watchDeparture starts a departureWatch. If the controller has found the peer unreachable, stop records the pods that
// keep running: an outage may have begun after the preview.
func (u *Run) watchDeparture(ctx context.Context, r removal) (*departureWatch, error) {
	w := &departureWatch{stop: func() {}}
	if !r.borrow || r.cluster != u.Home {
		return w, nil
	}

	nodes, pods, err := r.offloaded(ctx)
	if err != nil {
		return nil, err
	}

	unreachable := IsUnreachable(r.peering, nodes)
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		// waitForPeering reports the errors of the same watch.
		_ = cluster.WatchUntil(ctx, cluster.PeeringSource(r.cluster), cluster.ByName(r.peering.Name), func(found map[string]*v1alpha1.Peering) bool {
			latest := found["/"+r.peering.Name]
			if latest == nil {
				return true
			}

			unreachable = unreachable || IsUnreachable(latest, nil)
			w.observe(latest)
			return false
		})
	})

	w.stop = func() {
		cancel()
		group.Wait()
		if unreachable {
			u.podImpact.KeepRunning = unfinishedPods(pods)
		}
	}
	return w, nil
}

func (w *departureWatch) observe(p *v1alpha1.Peering) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.held = ""
	if blocked := peerings.Condition(p, v1alpha1.ConditionPodsRemoved); blocked != nil {
		w.held = "; " + blocked.Message
	}
	if w.progress != nil {
		w.progress()
	}
}

func (u *Run) waitForPodsGone(ctx context.Context, c *cluster.Cluster, node string, w *departureWatch) (string, error) {
	total := 0
	var left []string
	err := cluster.WatchUntil(ctx, cluster.PodSource(c), cluster.OffloadedTo(node), func(pods map[string]*corev1.Pod) bool {
		left = left[:0]
		for name, pod := range pods {
			if !cluster.IsDaemonSetPod(pod) {
				left = append(left, name)
			}
		}

		count := len(left)
		total = max(total, count)
		if count == 0 {
			return true
		}

		w.mu.Lock()
		defer w.mu.Unlock()
		w.progress = func() { u.Steps.Progress("%s left on node %s%s", console.Plural(count, "pod"), node, w.held) }
		w.progress()
		return false
	})

	w.mu.Lock()
	w.progress = nil
	held := w.held
	w.mu.Unlock()

	slices.Sort(left)
	problem := u.wrapWaitError(ctx, c, err, fmt.Sprintf("pods are still on node %s: %s%s", node, console.JoinNames(left, 5), held))
	if held != "" && errors.Is(err, context.DeadlineExceeded) {
		problem = u.withForceEffects(problem)
	}
	return console.Plural(total, "pod") + " deleted", problem
}
