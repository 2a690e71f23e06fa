package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// resyncInterval is how often a tenant's objects are applied again without a change, to restore any that were deleted
// by hand.
const resyncInterval = 5 * time.Minute

// resyncSpacing is the minimum time between the resyncs of two namespaces of a tenant.
const resyncSpacing = time.Second

// cacheDelay is how long a new object may take to appear in the caches.
const cacheDelay = 5 * time.Second

// recheckInterval is how often a retained namespace is checked for PVCs, and a terminating one for progress.
const recheckInterval = 30 * time.Second

// Tenants reconciles the tenants of this cluster. It is not safe for concurrent use.
type Tenants struct {
	Client kubernetes.Interface
	Caches *Caches
	Made   map[string]*State // by Peering name
	// Callers returns the sorted CIDRs of other peers from which the consumer's pods connect to its pods here. It may
	// be nil.
	Callers func(*v1alpha1.Peering) []string
	// Bind sets spec.clusterID of a Peering to the ID that an invited cluster claims, or returns why it must not. It is
	// required if there are Peerings without spec.clusterID.
	Bind func(ctx context.Context, p *v1alpha1.Peering, clusterID string) (refusal string, err error)

	// ForgetNetwork removes spec.tunnel.remote of a Peering. It may be nil.
	ForgetNetwork func(context.Context, *v1alpha1.Peering) error
	// Event records an Event about a Peering. It may be nil.
	Event func(p *v1alpha1.Peering, eventType, reason, message string)

	audiences string // see loadAudiences

	Held          string                  // what blocked the deletion of namespaces in the last Remove; starts with "; "
	Transferred   []string                // the PVCs, as sorted namespace/name, whose namespaces the last Remove retained
	graceCappedAt map[types.UID]time.Time // by namespace: when the grace periods of its pods were last capped
	removals      cursor
}

// State records what this process has applied for a tenant.
type State struct {
	consumer            string
	share               *v1alpha1.Share // the share that the quotas are based on
	lastResync          time.Time       // the last resync of identity and terms
	lastNamespaceResync time.Time       // the last resync of a namespace
	cursors             cursors
	requeueAfter        time.Duration

	identityAppliedAt time.Time             // zero if the identity must be applied
	tokenRenewal      v1alpha1.TokenRenewal // as applied with the identity
	revoked           bool                  // likewise
	credentials       credentialState
	terms             termsState
	heartbeat         heartbeat
	pools             map[string]*poolState // by pool name

	namespaces map[string]appliedNamespace // by home name
	bound      map[string]bool             // by home name: the tenant's role is bound
	names      map[string]string           // by home name: the name of the tenant namespace
	quotas     map[string]amounts          // by tenant namespace
	pvcsFound  map[string]time.Time        // by tenant namespace: when a released one was last found to hold PVCs

	Kept []string // released tenant namespaces that are retained for their PVCs
	Over []string // home namespaces that exceed the namespace limit

	overdue map[string]bool // tenant namespaces with a PodDisruptionBudget that would delay a drain beyond the limit
	// by tenant namespace: the quota's resourceVersion when PodDisruptionBudgets were last deleted
	budgetsDeleted map[string]string

	exchange    bool  // the tenant may exchange Services
	ExchangeErr error // why the permission to exchange Services could not be changed
}

// appliedNamespace records what was applied for a namespace, and when.
type appliedNamespace struct {
	terms     namespaceTerms
	appliedAt time.Time
}

// RequeueAfter returns when to reconcile the tenant again without a change, or 0 if that is not needed.
func (s *State) RequeueAfter() time.Duration { return s.requeueAfter }

// forget drops the state of a namespace.
func (s *State) forget(homeName, name string) {
	delete(s.namespaces, homeName)
	delete(s.bound, homeName)
	delete(s.names, homeName)
	delete(s.quotas, name)
	delete(s.pvcsFound, name)
	delete(s.budgetsDeleted, name)
}

// resync marks the identity and the oldest namespace for another apply if they are due. It returns when to call it
// again, or 0 if no namespace is due.
func (s *State) resync(want Tenant, now time.Time) time.Duration {
	if now.Sub(s.lastResync) > resyncInterval {
		s.lastResync = now
		s.identityAppliedAt = time.Time{}
		s.terms = termsState{}
	}

	oldest := ""
	for homeName, ns := range s.namespaces {
		if now.Sub(ns.appliedAt) > resyncInterval && (oldest == "" || ns.appliedAt.Before(s.namespaces[oldest].appliedAt)) {
			oldest = homeName
		}
	}

	if oldest == "" {
		return 0
	}

	if now.Sub(s.lastNamespaceResync) >= resyncSpacing {
		s.lastNamespaceResync = now
		s.namespaces[oldest] = appliedNamespace{appliedAt: now}
		delete(s.bound, oldest)
		delete(s.quotas, want.namespaceName(oldest))
	}
	return resyncSpacing
}

func isValidNamespace(name string) bool { return len(validation.IsDNS1123Label(name)) == 0 }

// Ensure reconciles the tenant of a Peering and fills in status. It writes only what changed since its last apply, and
// handles a bounded number of namespaces. waiting is true if work is left or a namespace is not ready yet; the caller
// should then requeue soon.
func (t *Tenants) Ensure(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus,
	now time.Time) (waiting bool, err error) {
	state := t.stateFor(p, now)
	previous := p.Status.Tenant
	t.forgetDeletedNamespaces()
	defer func() { status.Invitation = state.invitationStatus(now) }()
	if p.Spec.ClusterID == "" {
		return false, t.ensureUnbound(ctx, p, state, now)
	}
	want := Tenant{Peering: p.Name, consumer: p.Spec.ClusterID, share: *p.Spec.Share, cidrs: peerCIDRs(&p.Spec), names: state.names}
	if t.Callers != nil {
		want.callerCIDRs = t.Callers(p)
	}
	state.requeueAfter = state.resync(want, now)
	requests, hasRequests := t.Caches.Requests.Get(want.Namespace(), v1alpha1.RequestsConfigMap)
	if hasRequests {
		want.requests = requests.Data
	}
	if _, hasRotation := t.Caches.Requests.Get(want.Namespace(), v1alpha1.RotationConfigMap); !hasRequests || !hasRotation {
		state.requeueAfter = Soonest(state.requeueAfter, cacheDelay)
		if now.Sub(state.identityAppliedAt) >= cacheDelay {
			state.identityAppliedAt = time.Time{} // part of the identity was deleted, so apply all of it
		}
	}
	want.tokenRenewal = tokenRenewal(want.share.TokenRenewal, previous, requests)
	if err = t.ensureIdentity(ctx, want, state, now); err == nil || want.share.Revoked { // no failure may delay a revocation
		err = errors.Join(err, t.ensureCredentials(ctx, p, want, state, now))
	}
	if err != nil {
		return false, err
	}
	t.observeAccess(ctx, p, want, state, requests)
	canExchange, err := t.ensureExchange(ctx, want, state, p.Spec.Services != nil, previous != nil && previous.Exchange)
	state.ExchangeErr = err // does not block the other steps
	termsErr := t.updateTerms(ctx, &want, state, &p.Status, now)

	existing := t.Caches.Namespaces.Index(indexTenant, want.consumer)
	limit := namespaceLimit(want.share.MaxNamespaces, previous)
	maps.Copy(state.names, activeNames(existing))
	var wanted []string
	wanted, state.Over = applyNamespaceLimit(neededNamespaces(requests, existing), existing, limit)
	want.sole = hasSoleNamespace(wanted, existing) && !needsWebhook(poolsOf(&want.share))
	kept, dropErr := t.deleteReleasedNamespaces(ctx, want, state, wanted, now)
	applied, namespacesErr := t.ensureNamespaces(ctx, want, state, slices.Concat(wanted, kept), now)

	o := t.updateOffer(want, state, p, status, now)
	state.requeueAfter = Soonest(state.requeueAfter, state.heartbeat.update(p, requests, o.totalUsed()[corev1.ResourcePods]/1000, now))
	drainsErr := t.limitDrains(ctx, want, state, now)
	quotasErr := t.ensureQuotas(ctx, want, state, o, applied)
	budgetsErr := t.deleteBudgets(ctx, want, state)
	usable, allReady, bindErr := t.bindNamespaces(ctx, want, state, wanted, previous)
	status.Tenant = &v1alpha1.Tenant{
		Namespace: want.Namespace(), IngressClassName: want.share.IngressClassName,
		RenewalSecretName: currentCredential(state.credentials.annotations), JoinTime: state.credentials.joinTime(requests),
		CredentialIssueTime: parseTime(state.credentials.annotations[v1alpha1.AnnotationCredentialIssueTime]),
		Namespaces:          usable, Terms: want.podTerms(), Exchange: canExchange,
		MaxNamespaces: limit, TokenRenewal: want.tokenRenewal, IngressEndpoints: want.ingressEndpoints,
		Warnings: state.warnings(limit),
	}
	status.Tenant.Terms.KeepsBudgets = t.keepsBudgets(want, state, previous)
	return !allReady || state.cursors.more(), errors.Join(termsErr, dropErr, namespacesErr, drainsErr, quotasErr, budgetsErr, bindErr)
}

// stateFor returns the State of a Peering's tenant. After a change of the share, its terms are looked up again, and all
// quotas are written with their exact limits.
func (t *Tenants) stateFor(p *v1alpha1.Peering, now time.Time) *State {
	state := t.Made[p.Name]
	if state == nil || state.consumer != consumerOf(p) {
		state = &State{
			consumer: consumerOf(p), lastResync: now, namespaces: map[string]appliedNamespace{},
			bound: map[string]bool{}, names: map[string]string{},
			quotas: map[string]amounts{}, pvcsFound: map[string]time.Time{}, budgetsDeleted: map[string]string{},
		}
		t.Made[p.Name] = state
	}

	if !apiequality.Semantic.DeepEqual(state.share, p.Spec.Share) {
		state.share = p.Spec.Share.DeepCopy()
		state.terms = termsState{}
		clear(state.quotas)
	}
	return state
}

// Forget drops the state of a Peering that no longer exists.
func (t *Tenants) Forget(name string) {
	if state := t.Made[name]; state != nil {
		t.Caches.forgetOffer(state.consumer)
		delete(t.Made, name)
	}
}

// forgetDeletedNamespaces drops the state of deleted namespaces, so that they are created again.
func (t *Tenants) forgetDeletedNamespaces() {
	for _, ns := range t.Caches.takeDeletedNamespaces() {
		homeName, hasOrigin := ns.Annotations[v1alpha1.AnnotationOriginNamespace]
		for _, state := range t.Made {
			if hasOrigin && state.consumer == ns.Labels[v1alpha1.LabelTenant] {
				state.forget(homeName, ns.Name)
			}
		}
	}
}

// applyNamespace calls apply, unless the namespace is terminating or belongs to another owner.
func (t *Tenants) applyNamespace(ctx context.Context, want Tenant, name string, apply func() error) error {
	existing, err := t.Client.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("get namespace %s: %w", name, err)
	case !want.owns(existing):
		return errForeignNamespace(name)
	case existing.DeletionTimestamp != nil:
		return fmt.Errorf("namespace %s is still being deleted: it will be recreated afterwards", name)
	}

	if err := apply(); err != nil {
		return fmt.Errorf("apply namespace %s: %w", name, err)
	}
	return nil
}

func errForeignNamespace(name string) error {
	return fmt.Errorf("namespace %s exists and does not belong to this tenant (label %s): ask its owner whether the name can be freed", name, v1alpha1.LabelTenant)
}

// withRoleHint adds to a RoleBinding error where the ClusterRoles come from.
func withRoleHint(err error) error {
	return fmt.Errorf("%w (the roles %s, %s, %s and %s come with the installation: charts/spillway/templates/rbac.yaml)",
		err, roleTenant, roleIdentity, roleRenewal, roleUsage)
}
