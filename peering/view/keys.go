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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// gatewayTokenSeconds is the life of a token to read the keys with: the longest that an admission policy allows.
	gatewayTokenSeconds = 3600
	gatewayTokenTimeout = 10 * time.Second
)

// slotKeys watches the Secret that only gateways can read, while this node is one.
type slotKeys struct {
	onDemand
	reader  *keyReader
	changed func()
	secrets atomic.Pointer[informer.Cache[*corev1.Secret]] // nil while it does not watch
}

func newSlotKeys(cfg Config) *slotKeys {
	return &slotKeys{reader: newKeyReader(cfg), changed: cfg.Changed, onDemand: newOnDemand()}
}

// run watches while needed says so, until ctx ends.
func (k *slotKeys) run(ctx context.Context, needed func() bool) {
	k.onDemand.run(ctx, needed, func(ctx context.Context) {
		secrets := informer.New(informer.Options[*corev1.Secret]{
			Name: "keys of the gateway slots", ListWatch: k.reader, Trim: trimSecret, Changed: func(_, _ *corev1.Secret) { k.changed() },
		})
		k.secrets.Store(secrets)
		secrets.Run(ctx)
		k.secrets.Store(nil)
		k.reader.forget()
	})
}

// needsKeys says whether this node is a gateway of a tunnel whose keys only gateways can read.
func (v *View) needsKeys() bool {
	return v.secrets.HasSynced() && gateway(v.cfg.Node, v.nodes.List()) && slices.ContainsFunc(v.peerings.List(), joined) &&
		v.keySecrets().OfSlots() == v1alpha1.GatewaySecret
}

// keySecrets are the Secrets with keys, as far as this node reads them.
func (v *View) keySecrets() network.Secrets {
	out := network.Secrets{}
	if s, ok := v.secrets.Get(v1alpha1.SystemNamespace, SecretName); ok {
		out[SecretName] = s.Data
	}
	if own := v.keys.secrets.Load(); own != nil {
		if s, ok := own.Get(v1alpha1.SystemNamespace, v1alpha1.GatewaySecret); ok {
			out[v1alpha1.GatewaySecret] = s.Data
		}
	}
	return out
}

// keyReader lists and watches the Secret with a token of the ServiceAccount that may read it. The API server gives one to agents on gateways
// only. Where it refuses, the agent's own rights are tried: one with a kubeconfig may have them.
type keyReader struct {
	cache.ListerWatcher // as the agent itself
	own                 cache.ListerWatcherWithContext
	cfg                 Config

	mu      sync.Mutex
	gateway cache.ListerWatcherWithContext // guarded by mu; nil: a new token is needed
	renewAt time.Time                      // guarded by mu
}

var _ cache.ListerWatcherWithContext = (*keyReader)(nil) // what the Reflector uses

func newKeyReader(cfg Config) *keyReader {
	own := keysBy(cfg.Client)
	return &keyReader{ListerWatcher: own, own: cache.ToListerWatcherWithContext(own), cfg: cfg}
}

func keysBy(client kubernetes.Interface) cache.ListerWatcher {
	return informer.ListWatch(client, client.CoreV1().Secrets(v1alpha1.SystemNamespace), func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.GatewaySecret).String()
	})
}

// ListWithContext lists.
func (r *keyReader) ListWithContext(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	return read(ctx, r, func(lw cache.ListerWatcherWithContext) (runtime.Object, error) { return lw.ListWithContext(ctx, o) })
}

// WatchWithContext watches. A watch ends after some minutes, and the next has a token that is valid.
func (r *keyReader) WatchWithContext(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	return read(ctx, r, func(lw cache.ListerWatcherWithContext) (watch.Interface, error) { return lw.WatchWithContext(ctx, o) })
}

func read[T any](ctx context.Context, r *keyReader, how func(cache.ListerWatcherWithContext) (T, error)) (T, error) {
	gateway, err := r.asGateway(ctx)
	if err == nil {
		got, err := how(gateway)
		if apierrors.IsUnauthorized(err) {
			r.forget()
		}
		return got, err
	}
	var none T
	if apierrors.IsForbidden(err) || apierrors.IsNotFound(err) { // not found: an older chart has no such ServiceAccount
		if got, ownErr := how(r.own); ownErr == nil {
			return got, nil
		}
	}
	return none, err
}

// forget drops the token.
func (r *keyReader) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gateway = nil
}

// asGateway reaches the Secret with a token, which it renews after four fifths of its life.
func (r *keyReader) asGateway(ctx context.Context) (cache.ListerWatcherWithContext, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	began := time.Now()
	if r.gateway != nil && began.Before(r.renewAt) {
		return r.gateway, nil
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTokenTimeout)
	defer cancel()
	seconds := int64(gatewayTokenSeconds)
	answer, err := r.cfg.Client.CoreV1().ServiceAccounts(v1alpha1.AgentNamespace).CreateToken(ctx, v1alpha1.GatewayAccount,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds}}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("request token for ServiceAccount %s/%s: %w", v1alpha1.AgentNamespace, v1alpha1.GatewayAccount, err)
	}
	config := rest.AnonymousClientConfig(r.cfg.REST)
	config.BearerToken = answer.Status.Token
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make client for the keys of gateways: %w", err)
	}
	r.gateway, r.renewAt = cache.ToListerWatcherWithContext(keysBy(client)), began.Add(answer.Status.ExpirationTimestamp.Sub(began)*4/5)
	return r.gateway, nil
}
