package view

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// gatewayTokenSeconds is the lifetime of the token that reads the keys. It is the maximum that the admission policy
	// allows.
	gatewayTokenSeconds = 3600
	gatewayTokenTimeout = 10 * time.Second

	// keyPollInterval matters only for changes of the keys that no Peering announces.
	keyPollInterval  = 5 * time.Minute
	keyReadTimeout   = 10 * time.Second
	minKeyRetryDelay = 250 * time.Millisecond
	maxKeyRetryDelay = 30 * time.Second
)

// slotKeys polls the Secret with the slots' private keys while this node is a gateway. Gateways may not watch it: a watch
// outlasts its token, so a former gateway could receive the keys of every later rotation.
type slotKeys struct {
	onDemand
	reader  *keyReader
	changed func()
	log     *zap.Logger
	stale   chan struct{}                 // signals that the Secret has probably changed
	secret  atomic.Pointer[corev1.Secret] // nil until it has been read
}

func newSlotKeys(cfg Config) *slotKeys {
	return &slotKeys{
		onDemand: newOnDemand(), reader: &keyReader{cfg: cfg}, changed: cfg.Changed,
		log: cmp.Or(cfg.Log, zap.NewNop()), stale: make(chan struct{}, 1),
	}
}

// run polls the Secret while needed returns true, until ctx is done.
func (k *slotKeys) run(ctx context.Context, needed func() bool) {
	k.onDemand.run(ctx, needed, func(ctx context.Context) {
		k.poll(ctx)
		k.secret.Store(nil)
		k.reader.resetToken()
	})
}

// poll reads the Secret until ctx is done. After an error, the last keys stay in use.
func (k *slotKeys) poll(ctx context.Context) {
	retry := minKeyRetryDelay
	for ctx.Err() == nil {
		delay := keyPollInterval
		if err := k.refresh(ctx); err != nil {
			if retry == maxKeyRetryDelay { // a new gateway is refused until the controller has listed it
				k.log.Warn("cannot read the gateway keys", zap.Error(err))
			}
			delay = retry
			retry = min(2*retry, maxKeyRetryDelay)
		} else {
			retry = minKeyRetryDelay
		}

		select {
		case <-ctx.Done():
		case <-k.stale:
		case <-time.After(delay):
		}
	}
}

func (k *slotKeys) refresh(ctx context.Context) error {
	secret, err := k.reader.read(ctx)
	if err != nil {
		return err
	}

	trimSecret(secret)
	previous := k.secret.Swap(secret)
	if !sameContent(previous, secret) {
		k.changed()
	}
	return nil
}

// onPeeringChange has the Secret read at once when the controller announces other public keys.
func (k *slotKeys) onPeeringChange(before, after *v1alpha1.Peering) {
	if !slices.Equal(announcedKeys(before), announcedKeys(after)) {
		loop.Trigger(k.stale)
	}
}

func announcedKeys(p *v1alpha1.Peering) []string {
	if p == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}
	return network.PublicKeys(p.Status.Tunnel.Local.Gateways)
}

// needsKeys reports whether this node is a gateway, a tunnel exists, and the keys are in the Secret that only gateways
// can read.
func (v *View) needsKeys() bool {
	return v.secrets.HasSynced() && isGateway(v.cfg.Node, v.nodes.List()) && slices.ContainsFunc(v.peerings.List(), hasTunnel) &&
		v.keySecrets().SlotSecretName() == v1alpha1.GatewaySecret
}

// keySecrets returns the key Secrets that this node has read.
func (v *View) keySecrets() network.Secrets {
	out := network.Secrets{}
	if s, ok := v.secrets.Get(v1alpha1.SystemNamespace, v1alpha1.TunnelSecret); ok {
		out[v1alpha1.TunnelSecret] = s.Data
	}
	if s := v.keys.secret.Load(); s != nil {
		out[v1alpha1.GatewaySecret] = s.Data
	}
	return out
}

// keyReader reads the Secret with a token of the gateway ServiceAccount. The API server issues such tokens
// only to agents on gateways. If it refuses, keyReader falls back to the agent's own credentials, which may suffice for
// an agent with a kubeconfig.
type keyReader struct {
	cfg Config

	mu      sync.Mutex
	gateway kubernetes.Interface // guarded by mu; nil if a new token is needed
	renewAt time.Time            // guarded by mu
}

func (r *keyReader) read(ctx context.Context) (*corev1.Secret, error) {
	return withCredentials(ctx, r, func(client kubernetes.Interface) (*corev1.Secret, error) {
		ctx, cancel := context.WithTimeout(ctx, keyReadTimeout)
		defer cancel()
		return client.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.GatewaySecret, metav1.GetOptions{})
	})
}

// withCredentials calls call with a client of the gateway ServiceAccount, or else with the agent's own.
func withCredentials[T any](ctx context.Context, r *keyReader, call func(kubernetes.Interface) (T, error)) (T, error) {
	gateway, err := r.gatewayClient(ctx)
	if err == nil {
		got, err := call(gateway)
		if apierrors.IsUnauthorized(err) {
			r.resetToken()
		}
		return got, err
	}

	var zero T
	if apierrors.IsForbidden(err) || apierrors.IsNotFound(err) { // an older chart lacks the ServiceAccount
		if got, ownErr := call(r.cfg.Client); ownErr == nil {
			return got, nil
		}
	}
	return zero, err
}

// resetToken discards the token.
func (r *keyReader) resetToken() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gateway = nil
}

// gatewayClient returns a client that uses a gateway token. It renews the token after 80% of its lifetime.
func (r *keyReader) gatewayClient(ctx context.Context) (kubernetes.Interface, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	if r.gateway != nil && now.Before(r.renewAt) {
		return r.gateway, nil
	}

	ctx, cancel := context.WithTimeout(ctx, gatewayTokenTimeout)
	defer cancel()

	seconds := int64(gatewayTokenSeconds)
	token, err := r.cfg.Client.CoreV1().ServiceAccounts(v1alpha1.AgentNamespace).CreateToken(ctx, v1alpha1.GatewayAccount,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds}}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("request token for ServiceAccount %s/%s: %w", v1alpha1.AgentNamespace, v1alpha1.GatewayAccount, err)
	}

	config := rest.AnonymousClientConfig(r.cfg.REST)
	config.BearerToken = token.Status.Token
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for the gateway keys: %w", err)
	}

	r.gateway = client
	r.renewAt = now.Add(token.Status.ExpirationTimestamp.Sub(now) * 4 / 5)
	return r.gateway, nil
}
