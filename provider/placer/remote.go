package placer

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// RemotePods is the cache of the pods on virtual nodes, which exists whether or not the placer's informers run.
type RemotePods interface {
	// Pods returns the pods, and false while the list is incomplete. Callers must not modify them.
	Pods() ([]*corev1.Pod, bool)
	// Namespace returns a namespace of this cluster, and false if it is not cached. Callers must not modify it.
	Namespace(name string) (*corev1.Namespace, bool)
}

// pollRemote calls check with the pods on virtual nodes at each waitingPollInterval, until ctx is done.
func (p *Placer) pollRemote(ctx context.Context, check func([]*corev1.Pod)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.cfg.Clock.After(waitingPollInterval):
		}

		if p.cfg.Remote != nil && p.cfg.Policies.Synced() {
			pods, _ := p.cfg.Remote.Pods()
			check(pods)
		}
	}
}

// watchRemote notifies needed when a pod may have to leave its virtual node.
func (p *Placer) watchRemote(ctx context.Context, needed *notifier) {
	p.pollRemote(ctx, func(pods []*corev1.Pod) {
		if p.mayHaveToLeave(ctx, pods) {
			needed.notify()
		}
	})
}

func (p *Placer) mayHaveToLeave(ctx context.Context, pods []*corev1.Pod) bool {
	var waiting []*corev1.Pod
	for _, pod := range pods {
		since := conditionOf(pod, v1alpha1.PodConditionOffloaded).LastTransitionTime.Time
		switch {
		case placement.IsInactive(pod):
		case p.cfg.misfit(pod) != "", placement.Released(pod): // an interrupted drain leaves released pods
			return true
		case !removal.CanTakeBack(pod) || p.cfg.Clock.Since(since) < waitingGrace:
		case placement.GetsNoTwin(pod):
			return true
		case placement.HasPendingTwin(pod) && !p.isWatchedAsPending(pod):
			waiting = append(waiting, pod)
		}
	}

	return p.canHelp(ctx, waiting)
}

// isWatchedAsPending reports whether watchPending covers a pod.
func (p *Placer) isWatchedAsPending(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodPending && isSteered(p.cfg.Policies.Set(pod.Namespace), pod)
}

// watchMisfits notifies changed when the number of misfits changes. It depends on namespaces, which the placer's
// informers do not watch.
func (p *Placer) watchMisfits(ctx context.Context, changed *notifier) {
	last := 0
	p.pollRemote(ctx, func(pods []*corev1.Pod) {
		count := 0
		for _, pod := range pods {
			if p.cfg.misfit(pod) != "" {
				count++
			}
		}

		if count != last {
			changed.notify()
		}
		last = count
	})
}
