package link

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// tokenSeconds is the requested token lifetime. The API server may grant less.
	tokenSeconds = 3600
	tokenTimeout = 10 * time.Second
	// tokenRetryInterval is the time between attempts to renew a token that is still valid.
	tokenRetryInterval = 30 * time.Second
)

// tokenSource provides this cluster's short-lived token for a peer, and renews it with the long-lived credential before
// it expires. It implements transport.ResettableTokenSource and is safe for concurrent use.
type tokenSource struct {
	ctx         context.Context // the link's context, because oauth2.TokenSource takes none
	config      *rest.Config    // the peer's API server, without a credential
	transport   http.RoundTripper
	endpoint    *v1alpha1.APIEndpoint
	credentials atomic.Pointer[[]string] // long-lived, in order of preference; not guarded by mu, which a request holds

	mu      sync.Mutex
	current *oauth2.Token // guarded by mu; nil before the first request
	fetched time.Time     // guarded by mu
	retryAt time.Time     // guarded by mu; a valid token is not renewed earlier
}

func newTokenSource(ctx context.Context, config *rest.Config, endpoint *v1alpha1.APIEndpoint, credentials []string) (*tokenSource, error) {
	t := &tokenSource{ctx: ctx, config: config, endpoint: endpoint}
	t.credentials.Store(&credentials)
	var err error
	t.transport, err = rest.TransportFor(config)
	return t, err
}

// client returns a client that authenticates with bearerToken. All such clients share their connections.
func (t *tokenSource) client(bearerToken string) (corev1client.CoreV1Interface, error) {
	return corev1client.NewForConfigAndClient(t.config, &http.Client{Transport: transport.NewBearerAuthRoundTripper(bearerToken, t.transport)})
}

// ClientFor returns a client for the peer's API server that authenticates with an invitation or a long-lived
// credential, instead of the link's short-lived token.
func (l *Link) ClientFor(bearerToken string) (corev1client.CoreV1Interface, error) {
	return l.tokens.client(bearerToken)
}

// SetCredentials replaces the credentials that later tokens are requested with. The current token and open connections
// are kept.
func (l *Link) SetCredentials(credentials []string) { l.tokens.credentials.Store(&credentials) }

// Token returns a valid token, or the error from the peer's API server.
func (t *tokenSource) Token() (*oauth2.Token, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	valid := t.current != nil && now.Before(t.current.Expiry)
	if valid && (!isRenewalDue(t.fetched, t.current.Expiry, now) || now.Before(t.retryAt)) {
		return t.current, nil
	}

	fresh, err := t.request()
	if err != nil {
		if valid {
			t.retryAt = now.Add(tokenRetryInterval)
			return t.current, nil
		}
		return nil, err
	}

	t.current = fresh
	t.fetched = now
	return fresh, nil
}

// isRenewalDue reports whether 80% of a token's lifetime has passed.
func isRenewalDue(fetched, expiry, now time.Time) bool {
	return now.Sub(fetched) >= expiry.Sub(fetched)*4/5
}

// request creates a token with the first long-lived credential that the peer accepts.
func (t *tokenSource) request() (token *oauth2.Token, err error) {
	ctx, cancel := context.WithTimeout(t.ctx, tokenTimeout)
	defer cancel()
	err = noCredential(t.endpoint)
	for _, credential := range *t.credentials.Load() {
		if token, err = t.requestWith(ctx, credential); !apierrors.IsUnauthorized(err) {
			break
		}
	}
	return token, err
}

// requestWith sends a TokenRequest (KEP-1205).
func (t *tokenSource) requestWith(ctx context.Context, credential string) (*oauth2.Token, error) {
	client, err := t.client(credential)
	if err != nil {
		return nil, err
	}

	namespace := t.endpoint.TenantNamespace
	seconds := int64(tokenSeconds)
	response, err := client.ServiceAccounts(namespace).CreateToken(ctx, v1alpha1.TenantAccount,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds}}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("request token for ServiceAccount %s/%s: %w", namespace, v1alpha1.TenantAccount, err)
	}
	return &oauth2.Token{AccessToken: response.Status.Token, Expiry: response.Status.ExpirationTimestamp.Time}, nil
}

// ResetTokenOlderThan discards a token that the peer has rejected.
func (t *tokenSource) ResetTokenOlderThan(cutoff time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.fetched.Before(cutoff) {
		t.current = nil
	}
}
