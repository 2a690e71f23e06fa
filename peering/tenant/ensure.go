package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ensureEvery is how often what a tenant needs is applied again although nothing seems to have changed, so that what
// somebody deleted by hand comes back.
const ensureEvery = 5 * time.Minute

// resyncSpacing is the least time between two namespaces of a tenant that are applied again for that reason.
const resyncSpacing = time.Second

// againAfter is how long what was just made may take to be seen.
const againAfter = 5 * time.Second

// claimsEvery is how often it is looked whether claims are still in a namespace that is kept for them.
const claimsEvery = 30 * time.Second

// Tenants makes what the tenants of this cluster need. It belongs to one goroutine.
type Tenants struct {
	Client kubernetes.Interface
	Caches *Caches
	Made   map[string]*State // by name of the Peering
	// Callers are ranges of other peers, sorted, in which the consumer of a Peering has pods that reach those here. May be nil.
	Callers func(*v1alpha1.Peering) []string

	audiences string // see apiAudiences

	Held     string                  // what the last Remove has found that keeps the tenant's namespaces; begins with "; "
	hurried  map[types.UID]time.Time // by namespace: when its pods were last made to end in time
	removals cursor
}

// State is what was applied for a tenant in the life of this process.
type State struct {
	consumer string
	share    *v1alpha1.Share // that the quotas are based on
	ensured  time.Time       // when identity and terms were last due
	resynced time.Time       // when a namespace was
	cursors  cursors
	again    time.Duration // see Again

	identity     time.Time             // when it was applied; zero: it is to be applied
	tokenRenewal v1alpha1.TokenRenewal // as applied with the identity
	terms        termsState
	offer        offerFilter

	namespaces map[string]appliedNamespace // by the consumer's name
	open       map[string]bool             // by the consumer's name: the tenant was let in
	names      map[string]string           // by the consumer's name: as chosen
	quotas     map[string]amounts          // by name here
	pvcsFound  map[string]time.Time        // by name here: when a released namespace was last found to hold PVCs

	Kept []string // namespaces here that were given back, and are kept for the claims in them
	Over []string // namespaces of the consumer that it does not get, being too many

	overdue        map[string]bool   // namespaces here in which its budgets have delayed a drain for as long as they may
	budgetsDeleted map[string]string // by name here: the resourceVersion of the quota when its budgets were last deleted

	exchange    bool  // it may exchange Services
	ExchangeErr error // why it may not, although it should
}

// appliedNamespace records what was applied for a namespace, and when.
type appliedNamespace struct {
	terms homeTerms
	at    time.Time
}

// Again is when to look at the tenant although nothing changed; 0: not by time.
func (s *State) Again() time.Duration { return s.again }

// forget drops what is recorded of a namespace.
func (s *State) forget(local, name string) {
	delete(s.namespaces, local)
	delete(s.open, local)
	delete(s.names, local)
	delete(s.quotas, name)
	delete(s.pvcsFound, name)
	delete(s.budgetsDeleted, name)
}

// resync has the identity and the oldest namespace applied again if they are due. It returns when another namespace is; 0 if none is waiting.
func (s *State) resync(want Tenant, now time.Time) time.Duration {
	if now.Sub(s.ensured) > ensureEvery {
		s.ensured, s.identity, s.terms = now, time.Time{}, termsState{}
	}
	oldest := ""
	for local, ns := range s.namespaces {
		if now.Sub(ns.at) > ensureEvery && (oldest == "" || ns.at.Before(s.namespaces[oldest].at)) {
			oldest = local
		}
	}
	if oldest == "" {
		return 0
	}
	if now.Sub(s.resynced) >= resyncSpacing {
		s.resynced, s.namespaces[oldest] = now, appliedNamespace{at: now}
		delete(s.open, oldest)
		delete(s.quotas, want.namespaceName(oldest))
	}
	return resyncSpacing
}

func validNamespace(name string) bool { return len(validation.IsDNS1123Label(name)) == 0 }

// Ensure makes everything for the tenant of a Peering and fills in the status. It writes only what differs from what it
// applied last, for a bounded number of namespaces. It returns whether work is left or a namespace is not complete yet: call it again soon.
func (t *Tenants) Ensure(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, now time.Time) (waiting bool, err error) {
	state, told := t.stateOf(p, now), p.Status.Tenant
	t.forgetGone()
	want := Tenant{Peering: p.Name, consumer: p.Spec.ClusterID, share: *p.Spec.Share, ranges: seenRanges(&p.Spec), names: state.names}
	if t.Callers != nil {
		want.callers = t.Callers(p)
	}
	state.again = state.resync(want, now)
	requests, asks := t.Caches.Requests.Get(want.Namespace(), v1alpha1.RequestsConfigMap)
	if asks {
		want.requests = requests.Data
	}
	if _, enters := t.Caches.renewals.Get(want.Namespace(), v1alpha1.RenewalSecret); !asks || !enters {
		state.again = Soonest(state.again, againAfter)
		if now.Sub(state.identity) >= againAfter {
			state.identity = time.Time{} // it was deleted, and maybe more
		}
	}
	want.tokenRenewal = tokenRenewal(want.share.TokenRenewal, told, requests)
	if err := t.ensureIdentity(ctx, want, state, now, told != nil); err != nil {
		return false, err
	}
	exchanges, err := t.ensureExchange(ctx, want, state, p.Spec.Services != nil, told != nil && told.Exchange)
	state.ExchangeErr = err // which stops nothing else
	termsErr := t.decideTerms(ctx, &want, &state.terms, told)

	have, limit := t.Caches.Namespaces.Index(indexTenant, want.consumer), namespaceLimit(want.share.MaxNamespaces, told)
	maps.Copy(state.names, activeNames(have))
	var wanted []string
	wanted, state.Over = within(neededNamespaces(requests, have), have, limit)
	want.sole = isSole(wanted, have)
	kept, dropErr := t.dropNamespaces(ctx, want, state, wanted, now)
	made, namespacesErr := t.ensureNamespaces(ctx, want, state, slices.Concat(wanted, kept), now)

	o := t.offer(want, state, p, now)
	t.overdueDrains(want, state, now)
	quotasErr := t.ensureQuotas(ctx, want, state, o, made)
	budgetsErr := t.deleteBudgets(ctx, want, state)
	open, all, openErr := t.openNamespaces(ctx, want, state, wanted, told)
	status.Offer, status.NodeLabels, status.NodeFeatures = o.total.list(), o.labels, o.features
	status.Tenant = &v1alpha1.Tenant{
		Namespace: want.Namespace(), RenewalSecretName: v1alpha1.RenewalSecret, IngressClassName: want.share.IngressClassName,
		Namespaces: open, Terms: want.podTerms(), Exchange: exchanges,
		MaxNamespaces: limit, TokenRenewal: want.tokenRenewal, IngressEndpoints: want.ingressEndpoints,
		Warnings: state.warnings(limit),
	}
	status.Tenant.Terms.KeepsBudgets = t.keepsBudgets(want, state, told)
	return !all || state.cursors.more(), errors.Join(termsErr, dropErr, namespacesErr, quotasErr, budgetsErr, openErr)
}

// stateOf returns the State of a Peering's tenant. After a change of the share, all quotas are written with their exact limits.
func (t *Tenants) stateOf(p *v1alpha1.Peering, now time.Time) *State {
	state := t.Made[p.Name]
	if state == nil || state.consumer != p.Spec.ClusterID {
		state = &State{
			consumer: p.Spec.ClusterID, ensured: now, namespaces: map[string]appliedNamespace{}, open: map[string]bool{}, names: map[string]string{},
			quotas: map[string]amounts{}, pvcsFound: map[string]time.Time{}, budgetsDeleted: map[string]string{},
		}
		t.Made[p.Name] = state
	}
	if !apiequality.Semantic.DeepEqual(state.share, p.Spec.Share) {
		state.share = p.Spec.Share.DeepCopy()
		clear(state.quotas)
	}
	return state
}

// offer hands the exact offer to the webhook, and returns the one that the status and the quotas are based on.
func (t *Tenants) offer(want Tenant, state *State, p *v1alpha1.Peering, now time.Time) offer {
	o := t.Caches.ledger.offer(&want.share, t.Caches.NamespacesOf(want.consumer))
	t.Caches.lend(want.consumer, o)
	var published amounts
	if p.Status.ObservedGeneration == p.Generation {
		published = amountsOf(p.Status.Offer)
	}
	o.total = state.offer.filter(published, o, now)
	state.again = Soonest(state.again, state.offer.requeueAfter(now))
	return o
}

// Forget drops what is recorded of a Peering that no longer exists.
func (t *Tenants) Forget(name string) {
	if state := t.Made[name]; state != nil {
		t.Caches.forgetOffer(state.consumer)
		delete(t.Made, name)
	}
}

// forgetGone sees to it that a namespace that was deleted is made again.
func (t *Tenants) forgetGone() {
	for _, ns := range t.Caches.takeGone() {
		local, isHome := ns.Annotations[v1alpha1.AnnotationOriginNamespace]
		for _, state := range t.Made {
			if isHome && state.consumer == ns.Labels[v1alpha1.LabelTenant] {
				state.forget(local, ns.Name)
			}
		}
	}
}

// ensureIdentity makes what gives the consumer its way in. Where it had one, and its long-lived credential is gone, somebody replaces that: the tokens
// that came from it end.
func (t *Tenants) ensureIdentity(ctx context.Context, want Tenant, state *State, now time.Time, had bool) error {
	if !state.identity.IsZero() && state.tokenRenewal == want.tokenRenewal {
		return nil
	}
	if had {
		if err := t.endTokens(ctx, want.Namespace()); err != nil {
			return err
		}
	}
	if err := t.apiAudiences(ctx); err != nil {
		return err
	}
	want.audiences = t.audiences
	id, opts := want.identity(), metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
	ns, core, rbac := want.Namespace(), t.Client.CoreV1(), t.Client.RbacV1()
	if err := t.applyNamespace(ctx, want, ns, func() error {
		_, err := core.Namespaces().Apply(ctx, id.namespace, opts)
		return err
	}); err != nil {
		return err
	}
	for _, a := range id.accounts {
		if _, err := core.ServiceAccounts(ns).Apply(ctx, a, opts); err != nil {
			return fmt.Errorf("apply ServiceAccount %s/%s: %w", ns, *a.Name, err)
		}
	}
	if _, err := core.Secrets(ns).Apply(ctx, id.secret, opts); err != nil {
		return fmt.Errorf("apply Secret %s/%s: %w", ns, v1alpha1.RenewalSecret, err)
	}
	for _, cm := range []*coreac.ConfigMapApplyConfiguration{id.requests, id.network} {
		if _, err := core.ConfigMaps(ns).Apply(ctx, cm, opts); err != nil {
			return fmt.Errorf("apply ConfigMap %s/%s: %w", ns, *cm.Name, err)
		}
	}
	for _, b := range append(id.bindings, id.usage) {
		if _, err := rbac.RoleBindings(*b.Namespace).Apply(ctx, b, opts); err != nil {
			return missingRole(fmt.Errorf("apply RoleBinding %s/%s: %w", *b.Namespace, *b.Name, err))
		}
	}
	if _, err := rbac.ClusterRoles().Apply(ctx, id.clusterRole, opts); err != nil {
		return fmt.Errorf("apply ClusterRole %s: %w", want.clusterObject(), err)
	}
	if _, err := rbac.ClusterRoleBindings().Apply(ctx, id.clusterBinding, opts); err != nil {
		return fmt.Errorf("apply ClusterRoleBinding %s: %w", want.clusterObject(), err)
	}
	state.identity, state.tokenRenewal, state.exchange = now, want.tokenRenewal, false // its rights may be gone with the namespace
	return nil
}

// applyNamespace makes a namespace, unless one of that name is there that is not this tenant's.
func (t *Tenants) applyNamespace(ctx context.Context, want Tenant, name string, apply func() error) error {
	have, err := t.Client.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("get namespace %s: %w", name, err)
	case have.Labels[v1alpha1.LabelTenant] != want.consumer:
		return fmt.Errorf("namespace %s exists and does not belong to this tenant (label %s): remove or rename it",
			name, v1alpha1.LabelTenant)
	case have.DeletionTimestamp != nil:
		return fmt.Errorf("namespace %s is still being deleted: it is made again when it is gone", name)
	}
	if err := apply(); err != nil {
		return fmt.Errorf("apply namespace %s: %w", name, err)
	}
	return nil
}

// missingRole says what to look at when a tenant's role cannot be bound.
func missingRole(err error) error {
	return fmt.Errorf("%w (the roles %s, %s, %s and %s come with the installation: charts/spillway/templates/rbac.yaml)",
		err, roleTenant, roleIdentity, roleRenewal, roleUsage)
}
