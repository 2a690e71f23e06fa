package usage

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/token/cache"
	"k8s.io/apiserver/plugin/pkg/authenticator/token/webhook"
	"k8s.io/client-go/kubernetes"
)

const (
	// tokenHeader replaces the Authorization header, which the API server strips from proxied requests.
	tokenHeader = "Spillway-Authorization"
	// tenantServiceAccount is the ServiceAccount that a tenant uses, in its identity namespace.
	tenantServiceAccount = "consumer"

	// reviewTimeout bounds one TokenReview. Its result is cached for validTokenTTL or invalidTokenTTL.
	reviewTimeout   = 3 * time.Second
	validTokenTTL   = time.Minute
	invalidTokenTTL = 10 * time.Second
)

// newAuthenticator returns an authenticator that uses TokenReviews and caches their results.
func newAuthenticator(client kubernetes.Interface) (authenticator.Token, error) {
	review, err := webhook.NewFromInterface(client.AuthenticationV1(), nil,
		wait.Backoff{Duration: 100 * time.Millisecond, Factor: 2, Steps: 2}, reviewTimeout, webhook.AuthenticatorMetrics{
			RecordRequestTotal:   func(context.Context, string) {},
			RecordRequestLatency: func(context.Context, string, float64) {},
		})
	if err != nil {
		return nil, err
	}
	return cache.New(review, false, validTokenTTL, invalidTokenTTL), nil
}

// httpError is the response to a rejected request.
type httpError struct {
	status  int
	message string
}

// authorize authenticates the request and returns the namespaces of its tenant.
func (s *Server) authorize(r *http.Request) (map[string]bool, *httpError) {
	token, ok := bearerToken(r.Header)
	if !ok {
		return nil, &httpError{http.StatusUnauthorized,
			"a tenant token is required: send exactly one " + tokenHeader + " header with Bearer and the token"}
	}
	if !s.scraper.source.Synced() {
		return nil, &httpError{http.StatusServiceUnavailable, "spillwayd is still syncing its caches"}
	}

	response, ok, err := s.tokens.AuthenticateToken(r.Context(), token)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return nil, &httpError{http.StatusServiceUnavailable, "the API server did not review the token in time"}
	case err != nil || !ok:
		return nil, &httpError{http.StatusUnauthorized, "the token is invalid or has expired"}
	}

	namespace, name, err := serviceaccount.SplitUsername(response.User.GetName())
	if err == nil && name == tenantServiceAccount {
		if namespaces, ok := s.scraper.source.Tenant(namespace); ok {
			return namespaces, nil
		}
	}
	return nil, &httpError{http.StatusForbidden, response.User.GetName() + " is not a tenant of this cluster"}
}

func bearerToken(h http.Header) (string, bool) {
	values := h.Values(tokenHeader)
	if len(values) != 1 {
		return "", false
	}
	scheme, token, _ := strings.Cut(values[0], " ")
	token = strings.TrimSpace(token)
	return token, strings.EqualFold(scheme, "Bearer") && token != ""
}
