package reflector

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// decreaseDelay is how long a lower minAvailable must persist before it is written. Home's count of healthy pods lags
// behind a termination, and in that moment the peer could evict another pod.
const decreaseDelay = 3 * time.Second

// pdbTracker computes the copies of home's PodDisruptionBudgets. It is safe for concurrent use.
type pdbTracker struct {
	home *Home

	mu              sync.Mutex
	decreasingSince map[key]time.Time // guarded by mu; since when the desired minAvailable has been below the copy's
}

// config copies a PodDisruptionBudget to the peers that honor them and run pods that it selects.
func (b *pdbTracker) config() kindConfig[*policyv1.PodDisruptionBudget] {
	return kindConfig[*policyv1.PodDisruptionBudget]{
		kind:     kindPDB,
		optional: true,
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.IfAllowed(informer.ListWatch(c, c.PolicyV1().PodDisruptionBudgets(namespace), tweak))
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*policyv1.PodDisruptionBudget] {
			return c.PolicyV1().PodDisruptionBudgets(namespace)
		},
		equal:         translate.BudgetEqual,
		needsRecreate: func(_, _ *policyv1.PodDisruptionBudget) bool { return false },
		trimCopy:      func(o *policyv1.PodDisruptionBudget) { translate.TrimMeta(&o.ObjectMeta) },
		overrides: &overrides[*policyv1.PodDisruptionBudget]{
			onLocalChange: func(_, _ *policyv1.PodDisruptionBudget) {},
			onCopyChange:  func(*remoteNamespace, *policyv1.PodDisruptionBudget, *policyv1.PodDisruptionBudget) {},
			isRelevant: func(p *Pair, local *policyv1.PodDisruptionBudget) bool {
				return p.honorsPDBs() && p.namespace(local.Namespace) != nil
			},
			desired:   b.desired,
			trimLocal: func(o *policyv1.PodDisruptionBudget) { dropLargeAnnotations(o) },
		},
	}
}

// desired returns the desired copy of a PodDisruptionBudget. local and have may be nil.
func (b *pdbTracker) desired(s *remoteNamespace, local, have *policyv1.PodDisruptionBudget) (want *policyv1.PodDisruptionBudget, skip bool, err error) {
	if local == nil || local.DeletionTimestamp != nil || !s.pair.honorsPDBs() {
		return nil, false, nil
	}
	if action := s.pair.decide(local.Namespace, local.Name, residency.Object{Kind: residency.PodDisruptionBudget, Present: have != nil}); action != residency.Sync {
		return nil, action == residency.Retain, nil
	}
	want = translate.Budget(local, minAvailable(&local.Status, local.Generation, s.pair.countHealthyPods(local)), s.env())
	k := key{s.pair.cfg.Node, kindPDB, local.Namespace, local.Name}
	if have == nil || want != nil && want.Spec.MinAvailable.IntValue() >= have.Spec.MinAvailable.IntValue() || b.decreasingFor(k, time.Now()) >= decreaseDelay {
		b.forget(k)
		return want, false, nil
	}
	b.home.queue.AddAfter(k, decreaseDelay)
	return nil, true, nil
}

// minAvailable returns how many pods must stay available in a peer: the desired healthy pods, minus those that are
// healthy elsewhere. It is 0 if the budget never allows a disruption, because the peer would wait in vain.
func minAvailable(status *policyv1.PodDisruptionBudgetStatus, generation int64, healthyInPeer int32) int32 {
	if status.ObservedGeneration < generation || status.DesiredHealthy >= status.ExpectedPods {
		return 0
	}
	return status.DesiredHealthy - max(0, status.CurrentHealthy-healthyInPeer)
}

// countHealthyPods counts the healthy pods on the virtual node that a budget selects.
func (p *Pair) countHealthyPods(budget *policyv1.PodDisruptionBudget) int32 {
	selector, err := metav1.LabelSelectorAsSelector(budget.Spec.Selector)
	if err != nil {
		return 0
	}
	var n int32
	for _, pod := range p.pods.Index(cache.NamespaceIndex, budget.Namespace) {
		ready := translate.Condition(pod.Status.Conditions, corev1.PodReady)
		if pod.DeletionTimestamp == nil && ready != nil && ready.Status == corev1.ConditionTrue && selector.Matches(labels.Set(pod.Labels)) {
			n++
		}
	}
	return n
}

// decreasingFor returns how long the desired minAvailable has been below the copy's.
func (b *pdbTracker) decreasingFor(k key, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	since, known := b.decreasingSince[k]
	if !known {
		b.decreasingSince[k] = now
		return 0
	}
	return now.Sub(since)
}

func (b *pdbTracker) forget(k key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.decreasingSince, k)
}

// honorsPDBs reports whether the peer lets home's PodDisruptionBudgets delay its drains.
func (p *Pair) honorsPDBs() bool {
	return p.state.Load().Terms.Budgets
}
