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

// lowerAfter is how long a lower number has to be wanted before it is written: home counts healthy pods a moment after one has ended, and in
// that moment the peer could end another.
const lowerAfter = 3 * time.Second

// budgets are home's PodDisruptionBudgets, as far as they hold at peers. Safe for concurrent use.
type budgets struct {
	home *Home

	mu    sync.Mutex
	lower map[key]time.Time // guarded by mu; since when a budget should be lower
}

// kind has budgets follow where the peer lets them hold up its drains, and pods that they select are.
func (b *budgets) kind() objectKind[*policyv1.PodDisruptionBudget] {
	return objectKind[*policyv1.PodDisruptionBudget]{
		kind:  kindBudget,
		spare: true,
		watch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.IfAllowed(informer.ListWatch(c, c.PolicyV1().PodDisruptionBudgets(namespace), tweak))
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*policyv1.PodDisruptionBudget] {
			return c.PolicyV1().PodDisruptionBudgets(namespace)
		},
		equal:   translate.BudgetEqual,
		replace: func(_, _ *policyv1.PodDisruptionBudget) bool { return false },
		trim:    func(o *policyv1.PodDisruptionBudget) { translate.TrimMeta(&o.ObjectMeta) },
		own: &ownRules[*policyv1.PodDisruptionBudget]{
			changed: func(_, _ *policyv1.PodDisruptionBudget) {},
			told:    func(*space, *policyv1.PodDisruptionBudget, *policyv1.PodDisruptionBudget) {},
			follows: func(p *Pair, local *policyv1.PodDisruptionBudget) bool {
				return p.keepsBudgets() && p.space(local.Namespace) != nil
			},
			wanted: b.wanted,
			trim:   func(o *policyv1.PodDisruptionBudget) { dropLargeAnnotations(o) },
		},
	}
}

// wanted decides what a tenant namespace should have of a budget. local and have may be nil.
func (b *budgets) wanted(s *space, local, have *policyv1.PodDisruptionBudget) (want *policyv1.PodDisruptionBudget, leave bool, err error) {
	if local == nil || local.DeletionTimestamp != nil || !s.pair.keepsBudgets() {
		return nil, false, nil
	}
	if action := s.pair.decide(local.Namespace, local.Name, residency.Object{Kind: residency.PodDisruptionBudget, Present: have != nil}); action != residency.Sync {
		return nil, action == residency.Retain, nil
	}
	want = translate.Budget(local, toStay(&local.Status, local.Generation, s.pair.healthy(local)), s.env())
	k := key{s.pair.cfg.Node, kindBudget, local.Namespace, local.Name}
	if have == nil || want != nil && want.Spec.MinAvailable.IntValue() >= have.Spec.MinAvailable.IntValue() || b.lowerFor(k, time.Now()) >= lowerAfter {
		b.forget(k)
		return want, false, nil
	}
	b.home.queue.AddAfter(k, lowerAfter)
	return nil, true, nil
}

// toStay is how many pods have to stay at a peer: as many as home wants healthy, less those that are healthy elsewhere. None where the budget
// lets nobody end even when all are well: the peer would wait in vain.
func toStay(status *policyv1.PodDisruptionBudgetStatus, generation int64, here int32) int32 {
	if status.ObservedGeneration < generation || status.DesiredHealthy >= status.ExpectedPods {
		return 0
	}
	return status.DesiredHealthy - max(0, status.CurrentHealthy-here)
}

// healthy counts the pods on the node that a budget selects and counts as healthy.
func (p *Pair) healthy(budget *policyv1.PodDisruptionBudget) int32 {
	selector, err := metav1.LabelSelectorAsSelector(budget.Spec.Selector)
	if err != nil {
		return 0
	}
	var n int32
	for _, pod := range p.local.Index(cache.NamespaceIndex, budget.Namespace) {
		ready := translate.Condition(pod.Status.Conditions, corev1.PodReady)
		if pod.DeletionTimestamp == nil && ready != nil && ready.Status == corev1.ConditionTrue && selector.Matches(labels.Set(pod.Labels)) {
			n++
		}
	}
	return n
}

// lowerFor is how long a budget should have been lower.
func (b *budgets) lowerFor(k key, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	since, known := b.lower[k]
	if !known {
		b.lower[k] = now
		return 0
	}
	return now.Sub(since)
}

func (b *budgets) forget(k key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.lower, k)
}

// keepsBudgets says whether the peer lets home's budgets hold up its drains.
func (p *Pair) keepsBudgets() bool {
	return p.state.Load().Terms.Budgets
}
