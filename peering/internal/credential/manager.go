package credential

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// resyncInterval is how often the Secrets, the provider's CA and the age of the credential are checked.
	resyncInterval = 10 * time.Minute
	syncTimeout    = 20 * time.Second
	// A delivery is polled every minPollInterval at first, and less often the longer it takes.
	minPollInterval = 200 * time.Millisecond
	maxPollInterval = 30 * time.Second
	// responseTimeout is how long a provider may take to respond before a rotation is reported as failing.
	responseTimeout = 30 * time.Second
)

// errWaiting means that a delivery waits for the provider's controller.
var errWaiting = errors.New("the provider's controller has not responded yet")

// Link is the connection to the provider. *link.Link implements it.
type Link interface {
	ClientFor(bearerToken string) (corev1client.CoreV1Interface, error)
	SetCredentials([]string)
}

// Config configures a Manager. All fields are required.
type Config struct {
	// Local is a client for this cluster, and Remote one for the provider that uses the link's short-lived token.
	Local     corev1client.SecretsGetter
	Remote    corev1client.ConfigMapsGetter
	Link      Link
	ClusterID string
	// Peering and Secrets are those that the link was created from.
	Peering *v1alpha1.Peering
	Secrets Secrets
	// OnChange is called when State has changed. It must not block.
	OnChange func()
	Log      *zap.Logger
}

// State is the result of a Manager's last sync. Its pointers are read-only.
type State struct {
	// Secrets are those that the link uses.
	Secrets Secrets
	// Outdated reports that the link must be recreated, to use a new CA or the credential of a redeemed invitation.
	Outdated bool
	// Invitation is nil if there is none.
	Invitation *v1alpha1.InvitationStatus
	// Network is the provider's network according to an open invitation. It is not validated.
	Network *v1alpha1.ClusterNetwork
	// RotationReason and RotationMessage say why a due rotation fails. They are empty otherwise.
	RotationReason, RotationMessage string
}

// input is what a Manager reads from the Peerings of both clusters.
type input struct {
	connected bool // the provider accepts the link's token and has a tenant for this cluster
	// The provider's current credential. issueTime is zero if the provider cannot rotate it.
	name      string
	issueTime time.Time
	denial    string // why the provider cannot create the next credential

	rotateAfter                 time.Duration // 0 means never
	localRequest, remoteRequest string
	invitationID                string // only causes a sync when it changes
}

// Manager maintains the credential of one link. Its methods are safe for concurrent use.
type Manager struct {
	cfg    Config
	wake   chan struct{} // capacity 1
	cancel context.CancelFunc
	wg     sync.WaitGroup

	ownersReplaced bool      // used by run only
	busySince      time.Time // when syncs began to wait or fail; zero after one that did neither; used by run only

	mu    sync.Mutex
	input input // guarded by mu
	state State // guarded by mu
}

// Start returns a running Manager. The caller must call Stop.
func Start(ctx context.Context, cfg Config) *Manager {
	m := newManager(cfg)
	ctx, m.cancel = context.WithCancel(ctx)
	m.wg.Go(func() { m.run(ctx) })
	return m
}

func newManager(cfg Config) *Manager {
	m := &Manager{cfg: cfg, wake: make(chan struct{}, 1), state: State{Secrets: cfg.Secrets}}
	m.checkInvitation(cfg.Secrets, &m.state, time.Now())
	return m
}

// Stop stops the Manager and waits for it.
func (m *Manager) Stop() {
	m.cancel()
	m.wg.Wait()
}

// State returns the current state.
func (m *Manager) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// Update passes the Peerings of this cluster and of the provider to the Manager. remote is nil while the link is down.
// It does not block.
func (m *Manager) Update(local, remote *v1alpha1.Peering) {
	in := input{
		rotateAfter:  v1alpha1.DefaultRotateAfterDays * 24 * time.Hour,
		localRequest: local.Annotations[v1alpha1.AnnotationRotateCredential], invitationID: local.Annotations[v1alpha1.AnnotationInvitation],
	}
	if days := local.Spec.API.RotateAfterDays; days != nil {
		in.rotateAfter = time.Duration(*days) * 24 * time.Hour
	}

	if remote != nil && remote.Status.Tenant != nil && !remote.Spec.IsRevoked() {
		tenant := remote.Status.Tenant
		in.connected = true
		in.name = tenant.RenewalSecretName
		in.remoteRequest = remote.Annotations[v1alpha1.AnnotationRotateCredential]

		for _, warning := range tenant.Warnings {
			if warning.Reason == v1alpha1.ReasonCredentialDenied {
				in.denial = warning.Message
			}
		}

		if tenant.CredentialIssueTime != nil {
			in.issueTime = tenant.CredentialIssueTime.UTC()
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if in != m.input {
		m.input = in
		loop.Trigger(m.wake)
	}
}

func (m *Manager) run(ctx context.Context) {
	timer := time.NewTimer(minPollInterval)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		case <-timer.C:
		}
		timer.Reset(m.sync(ctx, time.Now()))
	}
}

// sync performs the steps that are possible now, publishes the new State, and returns when to run again.
func (m *Manager) sync(ctx context.Context, now time.Time) time.Duration {
	m.mu.Lock()
	in := m.input
	before := m.state
	m.mu.Unlock()

	if before.Outdated {
		return resyncInterval
	}
	if m.busySince.IsZero() {
		m.busySince = now
	}

	syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	state := before
	err := m.step(syncCtx, in, &state, now)
	if ctx.Err() == nil && !reflect.DeepEqual(state, before) {
		m.mu.Lock()
		m.state = state
		m.mu.Unlock()
		m.cfg.OnChange()
	}
	if err != nil {
		if ctx.Err() == nil && now.Sub(m.busySince) >= responseTimeout {
			m.cfg.Log.Warn("failed to sync credential", zap.String("peer", m.cfg.Peering.Name), zap.Error(err))
		}
		return min(max(now.Sub(m.busySince)/4, minPollInterval), maxPollInterval)
	}

	m.busySince = time.Time{}
	return resyncInterval
}

// step updates state, and returns an error if it should be repeated soon.
func (m *Manager) step(ctx context.Context, in input, state *State, now time.Time) error {
	secrets, err := Load(ctx, m.cfg.Local, m.cfg.Peering)
	if err != nil {
		return err
	}

	if secrets.stored == (stored{clusterID: secrets.stored.clusterID}) && state.Secrets.stored.token != "" {
		// The Secret was deleted, but the link still has the credential. Without it, a restart would lock this cluster out.
		if err := m.store(ctx, &secrets, state.Secrets.stored); err != nil {
			return err
		}
	}

	redeemErr := m.syncInvitation(ctx, &secrets, state, now)
	if state.Outdated || !in.connected {
		return redeemErr
	}
	if !m.ownersReplaced {
		err = replaceOwnerReferences(ctx, m.cfg.Local, m.cfg.Peering)
		m.ownersReplaced = err == nil
	}

	caErr := m.syncCA(ctx, in, &secrets)
	rotateErr := m.syncRotation(ctx, in, &secrets, state, now)
	state.Outdated = secrets.stored.ca != state.Secrets.stored.ca
	if len(secrets.Credentials()) > 0 {
		m.cfg.Link.SetCredentials(secrets.Credentials())
		state.Secrets = secrets
	}
	return errors.Join(err, redeemErr, caErr, rotateErr)
}

// store writes next to the controller's Secret, and then to secrets.
func (m *Manager) store(ctx context.Context, secrets *Secrets, next stored) error {
	if err := save(ctx, m.cfg.Local, m.cfg.Peering, next); err != nil {
		return err
	}
	secrets.stored = next
	return nil
}

// patchKey sets one key of a ConfigMap in the provider, if the ConfigMap is unchanged since it was read.
func patchKey(ctx context.Context, client corev1client.ConfigMapInterface, cm *corev1.ConfigMap, key, value string) error {
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]string{"resourceVersion": cm.ResourceVersion}, "data": map[string]string{key: value},
	})
	if err != nil {
		return err
	}
	_, err = client.Patch(ctx, cm.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}

// getConfigMap reads a ConfigMap in the tenant's identity namespace with a bearer token.
func (m *Manager) getConfigMap(ctx context.Context, name, bearerToken string) (*corev1.ConfigMap, corev1client.ConfigMapInterface, error) {
	core, err := m.cfg.Link.ClientFor(bearerToken)
	if err != nil {
		return nil, nil, err
	}
	client := core.ConfigMaps(m.cfg.Peering.Spec.API.TenantNamespace)
	cm, err := client.Get(ctx, name, metav1.GetOptions{})
	return cm, client, err
}
