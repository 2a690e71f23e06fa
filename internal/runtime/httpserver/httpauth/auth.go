// Package httpauth delegates the authentication and authorization of HTTP requests to the API server. It is separate
// from httpserver, so that the CLI does not link k8s.io/apiserver.
package httpauth

import (
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/authenticatorfactory"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

// The cache TTLs are the kubelet's defaults.
const (
	tokenTTL   = 2 * time.Minute
	allowedTTL = 5 * time.Minute
	deniedTTL  = 30 * time.Second
	// reviewTimeout bounds a TokenReview, during which the client waits.
	reviewTimeout = 10 * time.Second
	// reviewQPS is the rate limit of NewReviewClient. The burst is twice as high.
	reviewQPS = 20
)

// NewReviewClient returns a rate-limited client for TokenReviews and SubjectAccessReviews. Unauthenticated clients can
// send any number of tokens, and each new one causes an API request.
func NewReviewClient(config *rest.Config) (kubernetes.Interface, error) {
	config = rest.CopyConfig(config)
	config.QPS = reviewQPS
	config.Burst = 2 * reviewQPS
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}
	return client, nil
}

// DelegatedAuth authenticates and authorizes requests through the API server, and caches the results. Safe for
// concurrent use.
type DelegatedAuth struct {
	authenticator.Request
	authorizer.Authorizer
}

// NewDelegatedAuth delegates to the API server of client. clientCA verifies client certificates and may change. If it
// is nil, client certificates are ignored.
func NewDelegatedAuth(client kubernetes.Interface, clientCA dynamiccertificates.CAContentProvider) (DelegatedAuth, error) {
	authn, _, err := authenticatorfactory.DelegatingAuthenticatorConfig{
		TokenAccessReviewClient:            client.AuthenticationV1(),
		TokenAccessReviewTimeout:           reviewTimeout,
		WebhookRetryBackoff:                reviewBackoff(),
		CacheTTL:                           tokenTTL,
		ClientCertificateCAContentProvider: clientCA,
	}.New()
	if err != nil {
		return DelegatedAuth{}, fmt.Errorf("create authenticator: %w", err)
	}

	authz, err := authorizerfactory.DelegatingAuthorizerConfig{
		SubjectAccessReviewClient: client.AuthorizationV1(),
		AllowCacheTTL:             allowedTTL,
		DenyCacheTTL:              deniedTTL,
		WebhookRetryBackoff:       reviewBackoff(),
	}.New()
	if err != nil {
		return DelegatedAuth{}, fmt.Errorf("create authorizer: %w", err)
	}
	return DelegatedAuth{authn, authz}, nil
}

// reviewBackoff returns the default backoff of k8s.io/apiserver for delegated authentication and authorization.
func reviewBackoff() *wait.Backoff {
	return &wait.Backoff{Duration: 500 * time.Millisecond, Factor: 1.5, Jitter: 0.2, Steps: 5}
}

// AuthFilter admits requests from users whom RBAC allows to get the path as a non-resource URL. Requests from a
// loopback address need no token, because they come from this host or pod. A nil AuthFilter admits all requests. Safe
// for concurrent use.
type AuthFilter struct {
	Auth DelegatedAuth
	// Header optionally names a header that carries a token through the API server's proxy, which strips Authorization.
	// Such a token must be issued for Audience.
	Header, Audience string
	Log              *zap.Logger
}

// Protect returns a handler that passes only authorized requests to next.
func (f *AuthFilter) Protect(next http.Handler) http.Handler {
	if f == nil {
		return next
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if client, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || !client.Addr().Unmap().IsLoopback() {
			if status, message := f.check(r); message != "" {
				if status == http.StatusUnauthorized {
					w.Header().Set("WWW-Authenticate", "Bearer")
				}
				http.Error(w, message, status)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// check returns the status and message with which to reject a request. The message is empty if the request is
// authorized.
func (f *AuthFilter) check(r *http.Request) (status int, message string) {
	if !httpserver.IsTLS(r) { // reject tokens sent in clear text, so that clients stop sending them
		return http.StatusUnauthorized, "Unauthorized: use HTTPS and a bearer token"
	}

	response, ok, err := f.Auth.AuthenticateRequest(f.withToken(r))
	if err != nil || !ok {
		f.Log.Debug("authentication failed", zap.String("path", r.URL.Path), zap.Error(err))
		return http.StatusUnauthorized, "Unauthorized: send a valid bearer token"
	}

	name := response.User.GetName()
	decision, _, err := f.Auth.Authorize(r.Context(), authorizer.AttributesRecord{User: response.User, Verb: "get", Path: r.URL.Path})
	switch {
	case err != nil:
		f.Log.Warn("authorization check failed", zap.String("user", name), zap.Error(err))
		return http.StatusInternalServerError, "cannot check with the API server whether " + name + " may read this"
	case decision != authorizer.DecisionAllow:
		return http.StatusForbidden, fmt.Sprintf("Forbidden: %s needs permission to get the non-resource URL %s", name, r.URL.Path)
	}
	return http.StatusOK, ""
}

// withToken returns a copy of r to authenticate. A token in f.Header replaces the Authorization header, and is checked
// against f.Audience.
func (f *AuthFilter) withToken(r *http.Request) *http.Request {
	token := r.Header.Get(f.Header)
	if f.Header == "" || token == "" {
		return r.Clone(r.Context()) // the authenticator deletes the Authorization header
	}
	clone := r.Clone(authenticator.WithAudiences(r.Context(), authenticator.Audiences{f.Audience}))
	clone.Header.Set("Authorization", token)
	return clone
}
