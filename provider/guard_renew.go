package provider

import (
	"context"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
)

// kube-scheduler retries a pod that a guard rejected when that guard is deleted, and otherwise only after five minutes.
// Opening a namespace by label deletes no guard, and the scheduler may try the namespace's first pods before it has
// seen the label. Guards are therefore recreated if such pods are still pending.

const (
	// antiAffinityMessage appears in the PodScheduled condition of a pod that was rejected by the anti-affinity of a
	// guard or any other pod.
	antiAffinityMessage = "existing pods anti-affinity"
	// revisionEnvVar holds a counter that changes the hash, and so the name, of an otherwise identical guard.
	revisionEnvVar = "TURN"
)

// openNamespacesChanged is called when the set of open namespaces may have changed. It does not block.
func (g *guardManager) openNamespacesChanged() {
	if g == nil {
		return
	}
	g.enqueueAll()
	loop.Trigger(g.openChanges)
}

// retryRejectedPods renews the guards if a newly opened namespace has pods that were rejected by anti-affinity.
func (g *guardManager) retryRejectedPods(ctx context.Context) {
	known := map[string]bool{}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-g.openChanges:
		}

		open, ok := g.home.Open()
		if !ok {
			continue
		}

		opened := map[string]bool{}
		current := map[string]bool{}
		for _, ns := range open {
			current[ns.Name] = true
			if !known[ns.Name] {
				opened[ns.Name] = true
			}
		}
		known = current

		if len(opened) > 0 {
			g.renewIfRejected(ctx, opened)
		}
	}
}

// renewIfRejected renews the guards if anti-affinity has rejected a pod in one of the namespaces. It checks twice: right
// away, and after the scheduler has had time to try the namespaces' first pods.
func (g *guardManager) renewIfRejected(ctx context.Context, namespaces map[string]bool) {
	for _, delay := range [...]time.Duration{200 * time.Millisecond, 3 * time.Second} {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}

		rejected, err := g.hasRejectedPods(ctx, namespaces)
		if err != nil {
			g.cfg.Log.Debug("cannot list pending pods", zap.Error(err))
		}
		if rejected {
			g.renew()
		}
	}
}

// renew recreates the namespace guard of every node. It does not block.
func (g *guardManager) renew() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, reconciler := range g.reconcilers {
		reconciler.needsRenewal.Store(true)
		reconciler.enqueue()
	}
}

// nextRevision returns the revision of the desired guard. It continues from the existing guards, so that a restart does
// not replace them.
func nextRevision(revision int32, existing []*corev1.Pod, renew bool) int32 {
	for _, pod := range existing {
		for _, c := range pod.Spec.Containers {
			for _, v := range c.Env {
				if n, err := strconv.ParseInt(v.Value, 10, 31); err == nil && v.Name == revisionEnvVar {
					revision = max(revision, int32(n))
				}
			}
		}
	}

	if renew {
		revision++
	}
	return revision
}

// hasRejectedPods reports whether any of the namespaces has a pod that is unschedulable because of another pod's
// anti-affinity.
func (g *guardManager) hasRejectedPods(ctx context.Context, namespaces map[string]bool) (found bool, err error) {
	err = informer.Each(ctx, g.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List,
		metav1.ListOptions{FieldSelector: "spec.nodeName="}, func(pod *corev1.Pod) bool {
			found = namespaces[pod.Namespace] && isRejectedByAntiAffinity(pod)
			return !found
		})
	return found, err
}

func isRejectedByAntiAffinity(pod *corev1.Pod) bool {
	if pod.Spec.NodeName != "" || pod.DeletionTimestamp != nil {
		return false
	}

	c := podstatus.Condition(pod, corev1.PodScheduled)
	return c != nil && c.Status == corev1.ConditionFalse && strings.Contains(c.Message, antiAffinityMessage)
}
