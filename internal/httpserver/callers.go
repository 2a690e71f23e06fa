package httpserver

import (
	"fmt"
	"net/http"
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
)

// How long answers of the API server are kept: the defaults of a kubelet.
const (
	tokenTTL   = 2 * time.Minute
	allowedTTL = 5 * time.Minute
	deniedTTL  = 30 * time.Second
	// reviewTimeout is what a review may take; the caller waits meanwhile.
	reviewTimeout = 10 * time.Second
	// reviewsPerSecond is how often a ReviewClient asks, after twice as many at once.
	reviewsPerSecond = 20
)

// ReviewClient is a client for reviews of what strangers send: they can send any number of tokens, and each new one is a question to the API
// server.
func ReviewClient(config *rest.Config) (kubernetes.Interface, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.Burst = reviewsPerSecond, 2*reviewsPerSecond
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make client for %s: %w", config.Host, err)
	}
	return client, nil
}

// Reviews say who callers are and what they may do, by what the API server answers. They remember it for a while. Safe for concurrent use.
type Reviews struct {
	authenticator.Request
	authorizer.Authorizer
}

// NewReviews asks the API server of client. clientCA signs the certificates of callers, and may change; nil: certificates count for nothing.
func NewReviews(client kubernetes.Interface, clientCA dynamiccertificates.CAContentProvider) (Reviews, error) {
	authn, _, err := authenticatorfactory.DelegatingAuthenticatorConfig{
		TokenAccessReviewClient:            client.AuthenticationV1(),
		TokenAccessReviewTimeout:           reviewTimeout,
		WebhookRetryBackoff:                reviewBackoff(),
		CacheTTL:                           tokenTTL,
		ClientCertificateCAContentProvider: clientCA,
	}.New()
	if err != nil {
		return Reviews{}, fmt.Errorf("prepare the authentication of callers: %w", err)
	}
	authz, err := authorizerfactory.DelegatingAuthorizerConfig{
		SubjectAccessReviewClient: client.AuthorizationV1(),
		AllowCacheTTL:             allowedTTL,
		DenyCacheTTL:              deniedTTL,
		WebhookRetryBackoff:       reviewBackoff(),
	}.New()
	if err != nil {
		return Reviews{}, fmt.Errorf("prepare the authorisation of callers: %w", err)
	}
	return Reviews{authn, authz}, nil
}

// reviewBackoff is that of every server which delegates to an API server.
func reviewBackoff() *wait.Backoff {
	return &wait.Backoff{Duration: 500 * time.Millisecond, Factor: 1.5, Jitter: 0.2, Steps: 5}
}

// Guard lets a path be read by those who may get it, as the API server says: by a ClusterRole with that path among its nonResourceURLs. Who calls
// from a loopback address needs no token, since he is on this machine or in this pod. A nil Guard lets everybody in. Safe for concurrent use.
type Guard struct {
	Reviews Reviews
	// Header carries tokens past an API server, which hands on no Authorization. Audience is what those tokens are for, and nothing else.
	// Empty: there are none.
	Header, Audience string
	Log              *zap.Logger
}

// Protect answers by next only who may read what he asks for.
func (g *Guard) Protect(next http.Handler) http.Handler {
	if g == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !addressOf(r.RemoteAddr).IsLoopback() {
			if status, why := g.examine(r); why != "" {
				if status == http.StatusUnauthorized {
					w.Header().Set("WWW-Authenticate", "Bearer")
				}
				http.Error(w, why, status)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// examine says why a caller gets no answer; empty: he gets one.
func (g *Guard) examine(r *http.Request) (status int, why string) {
	if !encrypted(r) { // a token that came like this may have been read by others, and is not to come again
		return http.StatusUnauthorized, "Unauthorized: ask by https, with a bearer token"
	}
	who, ok, err := g.Reviews.AuthenticateRequest(g.withToken(r))
	if err != nil || !ok {
		g.Log.Debug("caller is not known", zap.String("path", r.URL.Path), zap.Error(err))
		return http.StatusUnauthorized, "Unauthorized: give a bearer token that the API server knows"
	}
	name := who.User.GetName()
	decision, _, err := g.Reviews.Authorize(r.Context(), authorizer.AttributesRecord{User: who.User, Verb: "get", Path: r.URL.Path})
	switch {
	case err != nil:
		g.Log.Warn("cannot tell what a caller may do", zap.String("user", name), zap.Error(err))
		return http.StatusInternalServerError, "the API server does not say whether " + name + " may read this"
	case decision != authorizer.DecisionAllow:
		return http.StatusForbidden, fmt.Sprintf("Forbidden: %s needs the right to get the non-resource URL %s", name, r.URL.Path)
	}
	return http.StatusOK, ""
}

// withToken is r with the token of the guard's own header, if it has one, in the place of any other. The API server is then asked whether that
// token is for the guard's audience.
func (g *Guard) withToken(r *http.Request) *http.Request {
	token := r.Header.Get(g.Header)
	if g.Header == "" || token == "" {
		return r.Clone(r.Context()) // the review takes the token away
	}
	own := r.Clone(authenticator.WithAudiences(r.Context(), authenticator.Audiences{g.Audience}))
	own.Header.Set("Authorization", token)
	return own
}
