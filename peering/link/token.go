package link

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/oauth2"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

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
	ctx           context.Context // the link's context, because oauth2.TokenSource takes none
	config        *rest.Config    // the peer's API server, without a credential
	namespace     string          // the namespace of the tenant's ServiceAccount
	credential    string          // long-lived
	credentialErr error           // set if credential is empty

	mu      sync.Mutex
	current *oauth2.Token // guarded by mu; nil before the first request
	fetched time.Time     // guarded by mu
	retryAt time.Time     // guarded by mu; a valid token is not renewed earlier
}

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
	t.current, t.fetched = fresh, now
	return fresh, nil
}

// isRenewalDue reports whether 80% of a token's lifetime has passed.
func isRenewalDue(fetched, expiry, now time.Time) bool {
	return now.Sub(fetched) >= expiry.Sub(fetched)*4/5
}

// request creates a token with the long-lived credential (TokenRequest, KEP-1205).
func (t *tokenSource) request() (*oauth2.Token, error) {
	if t.credentialErr != nil {
		return nil, t.credentialErr
	}
	ctx, cancel := context.WithTimeout(t.ctx, tokenTimeout)
	defer cancel()
	config := rest.CopyConfig(t.config)
	config.BearerToken = t.credential
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	seconds := int64(tokenSeconds)
	response, err := client.CoreV1().ServiceAccounts(t.namespace).CreateToken(ctx, v1alpha1.TenantAccount,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds}}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("request token for ServiceAccount %s/%s: %w", t.namespace, v1alpha1.TenantAccount, err)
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
