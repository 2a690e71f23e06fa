package objects

import (
	"slices"
	"sync"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// DecreaseDelay is how long a lower minAvailable must persist before it is written. Home's count of healthy pods lags
// behind a termination, and in that moment the peer could evict another pod.
const DecreaseDelay = 3 * time.Second

// pdbTracker computes the copies of home's PodDisruptionBudgets. It is safe for concurrent use.
type pdbTracker struct {
	home *core.Home

	mu              sync.Mutex
	decreasingSince map[core.Key]time.Time // guarded by mu; since when the desired minAvailable has been below the copy's
}

// config copies a PodDisruptionBudget to the peers that honor them and run pods that it selects.
func (b *pdbTracker) config() copier.Config[*policyv1.PodDisruptionBudget] {
	return copier.Config[*policyv1.PodDisruptionBudget]{
		Kind:     core.KindPDB,
		Optional: true,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.IfAllowed(informer.ListWatch(c, c.PolicyV1().PodDisruptionBudgets(namespace), tweak))
		},
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*policyv1.PodDisruptionBudget] {
			return c.PolicyV1().PodDisruptionBudgets(namespace)
		},
		Equal:         translate.BudgetEqual,
		NeedsRecreate: func(_, _ *policyv1.PodDisruptionBudget) bool { return false },
		TrimCopy:      func(o *policyv1.PodDisruptionBudget) { translate.TrimMeta(&o.ObjectMeta) },
		Overrides: &copier.Overrides[*policyv1.PodDisruptionBudget]{
			OnLocalChange: func(_, _ *policyv1.PodDisruptionBudget) {},
			OnCopyChange:  func(*core.RemoteNamespace, *policyv1.PodDisruptionBudget, *policyv1.PodDisruptionBudget) {},
			IsRelevant: func(p *core.Pair, local *policyv1.PodDisruptionBudget) bool {
				return honorsPDBs(p) && p.Namespace(local.Namespace) != nil
			},
			Desired:   b.desired,
			TrimLocal: func(o *policyv1.PodDisruptionBudget) { copier.DropLargeAnnotations(o) },
		},
	}
}

// desired returns the desired copy of a PodDisruptionBudget. local and have may be nil.
func (b *pdbTracker) desired(ns *core.RemoteNamespace,
	local, have *policyv1.PodDisruptionBudget) (want *policyv1.PodDisruptionBudget, skip bool, err error) {
	if local == nil || local.DeletionTimestamp != nil || !honorsPDBs(ns.Pair) {
		return nil, false, nil
	}
	if action := ns.Pair.Decide(local.Namespace, local.Name,
		residency.Object{Kind: residency.PodDisruptionBudget, Present: have != nil}); action != residency.Sync {
		return nil, action == residency.Retain, nil
	}
	if !isIgnoredBudget(&local.Status, ns.Pair.State().Terms.Protection) {
		want = translate.Budget(local, minAvailable(&local.Status, local.Generation, countHealthyPods(ns.Pair, local)), ns.Env())
	}

	k := ns.Pair.KeyFor(core.KindPDB, local.Namespace, local.Name)
	if have == nil || (want != nil && want.Spec.MinAvailable.IntValue() >= have.Spec.MinAvailable.IntValue()) ||
		b.decreasingFor(k, time.Now()) >= DecreaseDelay {
		b.forget(k)
		return want, false, nil
	}

	b.home.Queue.AddAfter(k, DecreaseDelay)
	return nil, true, nil
}

// isIgnoredBudget reports whether a budget never allows a disruption, under terms that do not protect twins like the
// peer's own pods. Its drains would wait in vain.
func isIgnoredBudget(status *policyv1.PodDisruptionBudgetStatus, protection v1alpha1.DisruptionProtection) bool {
	return status.DesiredHealthy >= status.ExpectedPods &&
		protection != v1alpha1.DisruptionProtectionGrowingPools && protection != v1alpha1.DisruptionProtectionAll
}

// minAvailable returns how many pods must stay available in a peer: the desired healthy pods, minus those that are
// healthy elsewhere.
func minAvailable(status *policyv1.PodDisruptionBudgetStatus, generation int64, healthyInPeer int32) int32 {
	if status.ObservedGeneration < generation {
		return 0
	}
	return status.DesiredHealthy - max(0, status.CurrentHealthy-healthyInPeer)
}

// countHealthyPods counts the healthy pods that a budget selects, in the peer's pools where it applies.
func countHealthyPods(p *core.Pair, budget *policyv1.PodDisruptionBudget) int32 {
	selector, err := metav1.LabelSelectorAsSelector(budget.Spec.Selector)
	if err != nil {
		return 0
	}

	var n int32
	pools := p.State().Terms.BudgetPools
	for _, pod := range p.Pods.Index(cache.NamespaceIndex, budget.Namespace) {
		healthy := pod.DeletionTimestamp == nil && podstatus.IsReady(pod)
		if !healthy || !selector.Matches(labels.Set(pod.Labels)) {
			continue
		}
		if len(pools) == 0 || slices.Contains(pools, p.Pool(pod.Spec.NodeName).Name) {
			n++
		}
	}

	return n
}

// decreasingFor returns how long the desired minAvailable has been below the copy's.
func (b *pdbTracker) decreasingFor(k core.Key, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	since, known := b.decreasingSince[k]
	if !known {
		b.decreasingSince[k] = now
		return 0
	}
	return now.Sub(since)
}

func (b *pdbTracker) forget(k core.Key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.decreasingSince, k)
}

// honorsPDBs reports whether the peer lets home's PodDisruptionBudgets delay its drains.
func honorsPDBs(p *core.Pair) bool {
	return p.State().Terms.Budgets
}
