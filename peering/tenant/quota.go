package tenant

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// offerSettleTime is how long a small change of the offer must last before it is published. In a busy cluster none does.
const offerSettleTime = 10 * time.Second

// offerFilter decides which offer is published. Any pod of this cluster changes the exact offer, and each status update
// goes to the consumer and to every node agent. The zero value is ready to use.
type offerFilter struct {
	pending amounts // the exact offer, while it differs slightly from the published one
	since   time.Time
}

// filter returns the total to publish: the published one until the exact one differs notably or has settled.
func (f *offerFilter) filter(published, total, used amounts, now time.Time) amounts {
	exact := amountsOf(total.list()) // rounded as in the status
	if !maps.Equal(f.pending, exact) {
		f.pending = exact
		f.since = now
	}
	if maps.Equal(published, exact) || differsNotably(published, exact, used) || now.Sub(f.since) >= offerSettleTime {
		f.pending = nil
		return total
	}
	return published
}

// requeueAfter returns the time until a pending offer has settled, or 0 if there is none.
func (f *offerFilter) requeueAfter(now time.Time) time.Duration {
	if f.pending == nil {
		return 0
	}
	return f.since.Add(offerSettleTime).Sub(now)
}

// differsNotably reports whether two offers name different resources, or differ in one by more than 2% of what the
// tenant has left of it. So every change counts when capacity runs out or returns.
func differsNotably(a, b, used amounts) bool {
	for name, n := range a {
		other, ok := b[name]
		low := min(n, other)
		high := max(n, other)
		if !ok || high-low > max(0, low-used[name])/50 {
			return true
		}
	}
	return len(a) != len(b)
}

// stableQuota returns the limits for a namespace whose tenant has several, keeping the current limits that are close to
// exact. The webhook enforces the exact share, so a limit may be too high by a tenth of total. It may be too low by a
// tenth of what the namespace has left. A limit that rises gets a margin, so that a tenant that scales down does not
// rewrite all its quotas with each pod.
func stableQuota(current, exact, total, used amounts) amounts {
	out := maps.Clone(exact)
	for name, offered := range total {
		old, ok := current[name]
		switch want := exact[name]; {
		case !ok:
		case old-want <= offered/10 && want-old <= max(0, want-used[name])/10:
			out[name] = old
		case old < want:
			out[name] = min(offered, want+offered/20/1000*1000)
		}
	}

	return out
}

// ensureQuotas applies a batch of the quotas that are missing or out of date.
func (t *Tenants) ensureQuotas(ctx context.Context, want Tenant, state *State, o offer, homeNames []string) error {
	names := map[string]bool{}
	for _, homeName := range homeNames {
		names[want.namespaceName(homeName)] = true
	}

	limits := namespaceQuotas(o, names)
	storage := t.Caches.storageLeft(want)
	var missing, outdated []string
	for namespace, hard := range limits {
		current, applied := state.quotas[namespace]
		if !want.sole {
			hard = stableQuota(current, hard, o.total, o.used[namespace])
		}
		if left, bounded := storage(namespace); bounded {
			hard[corev1.ResourceStorage] = left
		}

		t.Caches.recounts.mark(namespace, hard)
		if state.forbidsBudgets(want, namespace) {
			hard[countBudgets] = 0
		}

		limits[namespace] = hard
		if applied && maps.Equal(current, hard) {
			continue
		}
		if _, exists := t.Caches.quotas.Get(namespace, objectName); exists {
			outdated = append(outdated, namespace)
		} else {
			missing = append(missing, namespace)
		}
	}

	var errs []error
	opts := metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
	for namespace := range state.cursors.quotas.newFirst(state.cursors.newQuotas.next(missing, quotaBatch), outdated, quotaBatch, updateBudget) {
		if _, err := t.Client.CoreV1().ResourceQuotas(namespace).Apply(ctx, want.quota(namespace, limits[namespace]), opts); err != nil {
			errs = append(errs, fmt.Errorf("apply ResourceQuota %s/%s: %w", namespace, objectName, err))
			continue
		}
		state.quotas[namespace] = limits[namespace]
	}
	return cmp.Or(errs...) // only the first: all of them could be too long for a condition
}
