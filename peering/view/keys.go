package view

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// gatewayTokenSeconds is the lifetime of the token that reads the keys. It is the maximum that the admission policy
	// allows.
	gatewayTokenSeconds = 3600
	gatewayTokenTimeout = 10 * time.Second
)

// slotKeys watches the Secret with the slots' private keys while this node is a gateway.
type slotKeys struct {
	onDemand
	reader  *keyReader
	changed func()
	secrets atomic.Pointer[informer.Cache[*corev1.Secret]] // nil while not watching
}

func newSlotKeys(cfg Config) *slotKeys {
	return &slotKeys{reader: newKeyReader(cfg), changed: cfg.Changed, onDemand: newOnDemand()}
}

// run watches the Secret while needed returns true, until ctx is done.
func (k *slotKeys) run(ctx context.Context, needed func() bool) {
	k.onDemand.run(ctx, needed, func(ctx context.Context) {
		secrets := informer.New(informer.Options[*corev1.Secret]{
			Name: "gateway keys", ListWatch: k.reader, Trim: trimSecret, Changed: func(_, _ *corev1.Secret) { k.changed() },
		})
		k.secrets.Store(secrets)
		secrets.Run(ctx)
		k.secrets.Store(nil)
		k.reader.resetToken()
	})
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
	if secrets := v.keys.secrets.Load(); secrets != nil {
		if s, ok := secrets.Get(v1alpha1.SystemNamespace, v1alpha1.GatewaySecret); ok {
			out[v1alpha1.GatewaySecret] = s.Data
		}
	}
	return out
}

// keyReader lists and watches the Secret with a token of the gateway ServiceAccount. The API server issues such tokens
// only to agents on gateways. If it refuses, keyReader falls back to the agent's own credentials, which may suffice for
// an agent with a kubeconfig.
type keyReader struct {
	cache.ListerWatcher // with the agent's own credentials
	cfg                 Config

	mu      sync.Mutex
	gateway kubernetes.Interface // guarded by mu; nil if a new token is needed
	renewAt time.Time            // guarded by mu
}

var _ cache.ListerWatcherWithContext = (*keyReader)(nil) // the Reflector prefers this interface

func newKeyReader(cfg Config) *keyReader {
	return &keyReader{ListerWatcher: keysListWatch(cfg.Client), cfg: cfg}
}

func keysListWatch(client kubernetes.Interface) cache.ListerWatcher {
	return informer.ListWatch(client, client.CoreV1().Secrets(v1alpha1.SystemNamespace), func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.GatewaySecret).String()
	})
}

// ListWithContext implements [cache.ListerWithContext].
func (r *keyReader) ListWithContext(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	return withCredentials(ctx, r, func(client kubernetes.Interface) (runtime.Object, error) {
		return cache.ToListerWatcherWithContext(keysListWatch(client)).ListWithContext(ctx, o)
	})
}

// WatchWithContext implements [cache.WatcherWithContext]. A watch times out after a few minutes, and the next one gets
// a valid token.
func (r *keyReader) WatchWithContext(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	return withCredentials(ctx, r, func(client kubernetes.Interface) (watch.Interface, error) {
		return cache.ToListerWatcherWithContext(keysListWatch(client)).WatchWithContext(ctx, o)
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
