package placer

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// waitingGrace is how long a steered pod may lack a node, at home or in its peer, before it starts the informers.
	// Short waits are normal during a rollout.
	waitingGrace = 10 * time.Second
	// waitingPollInterval is how often such pods are checked while there are any.
	waitingPollInterval = 5 * time.Second
)

// watchPending notifies needed when a pending pod needs the placer. It runs until ctx is done.
func (p *Placer) watchPending(ctx context.Context, needed *notifier) {
	waiting := newNotifier()
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "pending pods", Trim: informer.WithDedup(trimPod), PageSize: informer.UserPageSize,
		ListWatch: informer.ListWatch(p.cfg.Client, p.cfg.Client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			o.FieldSelector = "status.phase=" + string(corev1.PodPending)
		}),
		Changed: func(_, pod *corev1.Pod) {
			if pod == nil {
				return
			}
			if pod.Spec.NodeName == "" && needsPlacer(p.cfg.Policies.Set(pod.Namespace), pod) {
				needed.notify()
			}
			if _, waits := p.waitingSince(pod); waits {
				waiting.notify()
			}
		},
	})

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { pods.Run(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-waiting.ch:
		}

		select {
		case <-ctx.Done():
			return
		case <-p.cfg.Clock.After(waitingPollInterval):
		}

		if anyWaits, overdue := p.findWaiting(pods.List()); p.canHelp(ctx, overdue) {
			needed.notify()
		} else if anyWaits {
			waiting.notify()
		}
	}
}

// needsPlacer reports whether an unbound pod needs the placer at once, because of its gate, PVCs or affinity.
func needsPlacer(set policy.Set, pod *corev1.Pod) bool {
	if placement.Gated(pod) {
		return true
	}
	if !isSteered(set, pod) {
		return false
	}
	if !set.PeersOnly(pod) {
		return isUnschedulable(pod) && podaffinity.NeedsBinding(pod)
	}

	v := set.Volumes(pod)
	return v.HomeOnly() || (v.Peer != "" && isUnschedulable(pod))
}

// waitingSince returns since when a steered pod has had no node, or its twin has been pending. A pod in a peer counts only if a
// controller could replace it.
func (p *Placer) waitingSince(pod *corev1.Pod) (since time.Time, waits bool) {
	c := conditionOf(pod, corev1.PodScheduled)
	waits = isUnschedulable(pod)
	if !waits {
		c = conditionOf(pod, v1alpha1.PodConditionOffloaded)
		waits = placement.HasPendingTwin(pod) && metav1.GetControllerOfNoCopy(pod) != nil
	}
	return c.LastTransitionTime.Time, waits && pod.DeletionTimestamp == nil && isSteered(p.cfg.Policies.Set(pod.Namespace), pod)
}

// findWaiting reports whether any pod waits, and returns those that have waited for waitingGrace.
func (p *Placer) findWaiting(pods []*corev1.Pod) (anyWaits bool, overdue []*corev1.Pod) {
	for _, pod := range pods {
		since, waits := p.waitingSince(pod)
		anyWaits = anyWaits || waits
		if waits && p.cfg.Clock.Since(since) >= waitingGrace {
			overdue = append(overdue, pod)
		}
	}
	return anyWaits, overdue
}

// canHelp reports whether one of the waiting pods is unbound, and so needs an explanation, or may run in another place.
func (p *Placer) canHelp(ctx context.Context, waiting []*corev1.Pod) bool {
	if len(waiting) == 0 {
		return false
	}
	if slices.ContainsFunc(waiting, func(pod *corev1.Pod) bool {
		return pod.Spec.NodeName == "" || mayRunAtHome(p.cfg.Policies.Set(pod.Namespace), pod)
	}) {
		return true
	}

	nodes, err := p.cfg.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer, ResourceVersion: "0"})
	if err != nil {
		if ctx.Err() == nil {
			p.cfg.Log.Warn("cannot list virtual nodes", zap.Error(err))
		}
		return false
	}

	for _, pod := range waiting {
		set := p.cfg.Policies.Set(pod.Namespace)
		for i := range nodes.Items {
			if isAlternative(set, pod, &nodes.Items[i]) {
				return true
			}
		}
	}

	return false
}

// mayRunAtHome reports whether neither the policy of a pod nor, without one, its node selector rules out home.
func mayRunAtHome(set policy.Set, pod *corev1.Pod) bool {
	if isSteered(set, pod) {
		return !set.PeersOnly(pod)
	}
	return !selectsPeer(&corev1.PodTemplateSpec{Spec: pod.Spec})
}

// isAlternative reports whether a virtual node other than its own may take a pod.
func isAlternative(set policy.Set, pod *corev1.Pod, n *corev1.Node) bool {
	if n.Name == pod.Spec.NodeName {
		return false
	}
	if rule := set.For(pod.Labels); rule != nil {
		return allowsNode(set, rule.Name, n)
	}
	return fit.RequirementsOf(pod).Check(n).Cause == fit.None
}
