package httpauth

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

const (
	header   = "Proxied-Authorization"
	audience = "reports"
)

// fakeReviewServer serves TokenReviews and SubjectAccessReviews for two users, whose tokens start with their names. The
// token "reader-for-reports" is valid only for that audience.
type fakeReviewServer struct{ tokenReviews atomic.Int32 }

func (v *fakeReviewServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasSuffix(r.URL.Path, "/subjectaccessreviews") {
		var review authorizationv1.SubjectAccessReview
		_ = json.NewDecoder(r.Body).Decode(&review)
		url := review.Spec.NonResourceAttributes
		review.Status.Allowed = review.Spec.User == "reader" && url != nil &&
			*url == authorizationv1.NonResourceAttributes{Path: "/report", Verb: "get"}
		_ = json.NewEncoder(w).Encode(&review)
		return
	}

	v.tokenReviews.Add(1)
	var review authenticationv1.TokenReview
	_ = json.NewDecoder(r.Body).Decode(&review)
	audiences := map[string][]string{"reader": nil, "writer": nil, "reader-for-reports": {audience}}
	if tokenAudiences, ok := audiences[review.Spec.Token]; ok && slices.Equal(tokenAudiences, review.Spec.Audiences) {
		review.Status = authenticationv1.TokenReviewStatus{
			Authenticated: true, User: authenticationv1.UserInfo{Username: review.Spec.Token[:6]}, Audiences: tokenAudiences,
		}
	}
	_ = json.NewEncoder(w).Encode(&review)
}

func (v *fakeReviewServer) delegatedAuth(t *testing.T) DelegatedAuth {
	t.Helper()
	api := httptest.NewServer(v)
	t.Cleanup(api.Close)

	client, err := NewReviewClient(&rest.Config{Host: api.URL, QPS: -1})
	if err != nil {
		t.Fatal(err)
	}

	reviews, err := NewDelegatedAuth(client, nil)
	if err != nil {
		t.Fatal(err)
	}
	return reviews
}

func withRemoteAddr(address string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = address
		next.ServeHTTP(w, r)
	})
}

// run serves until the test ends, and returns the address.
func run(t *testing.T, c httpserver.Config) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() { ended <- httpserver.Run(t.Context(), listener, c) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String()
}

func get(t *testing.T, url string, header http.Header) (int, string) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}

	request.Header = header
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

func TestAuthFilter(t *testing.T) {
	const (
		remote   = "192.0.2.7:4000"
		loopback = "127.0.0.1:4000"
	)
	for name, row := range map[string]struct {
		from, scheme string
		header       http.Header
		path         string
		want         int
	}{
		"anonymous":                               {remote, "https", nil, "/report", http.StatusUnauthorized},
		"anonymous without TLS":                   {remote, "http", nil, "/report", http.StatusUnauthorized},
		"an unknown token":                        {remote, "https", bearer("Authorization", "x"), "/report", http.StatusUnauthorized},
		"a user without permission":               {remote, "https", bearer("Authorization", "writer"), "/report", http.StatusForbidden},
		"a user with permission for another path": {remote, "https", bearer("Authorization", "reader"), "/metrics", http.StatusForbidden},
		"a user with permission":                  {remote, "https", bearer("Authorization", "reader"), "/report", http.StatusOK},
		"a token without TLS":                     {remote, "http", bearer("Authorization", "reader"), "/report", http.StatusUnauthorized},
		"loopback":                                {loopback, "http", nil, "/report", http.StatusOK},
		"IPv6 loopback":                           {"[::1]:4000", "http", nil, "/metrics", http.StatusOK},
		"IPv4-mapped loopback":                    {"[::ffff:127.0.0.1]:4000", "http", nil, "/report", http.StatusOK},
		"proxied token":                           {remote, "https", bearer(header, "reader-for-reports"), "/report", http.StatusOK},
		"proxied token for another audience":      {remote, "https", bearer(header, "reader"), "/report", http.StatusUnauthorized},
		"proxy token in Authorization": {remote, "https", bearer("Authorization", "reader-for-reports"),
			"/report", http.StatusUnauthorized},
		"loopback in X-Forwarded-For": {remote, "https", http.Header{"X-Forwarded-For": {"127.0.0.1"}},
			"/report", http.StatusUnauthorized},
	} {
		t.Run(name, func(t *testing.T) {
			var api fakeReviewServer
			config, err := httpserver.SelfSigned()
			if err != nil {
				t.Fatal(err)
			}

			filter := &AuthFilter{Auth: api.delegatedAuth(t), Header: header, Audience: audience, Log: zap.NewNop()}
			ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
			addr := run(t, httpserver.Config{TLS: config, AllowPlainHTTP: true, Limits: httpserver.SmallLimits(), Log: zap.NewNop(),
				Handler: withRemoteAddr(row.from, filter.Protect(ok))})
			for range 2 {
				if status, text := get(t, row.scheme+"://"+addr+row.path, row.header); status != row.want {
					t.Errorf("%d %q, want %d", status, text, row.want)
				}
			}

			if api.tokenReviews.Load() > 1 {
				t.Errorf("%d TokenReviews for one token, want at most 1", api.tokenReviews.Load())
			}
		})
	}
}

func bearer(name, token string) http.Header { return http.Header{name: {"Bearer " + token}} }

func TestReviewClient_IsRateLimited(t *testing.T) {
	var api fakeReviewServer
	reviews := api.delegatedAuth(t)
	start := time.Now()
	const (
		burst = 2 * reviewQPS
		more  = 10
	)
	for i := range burst + more {
		r := httptest.NewRequest(http.MethodGet, "/report", nil)
		r.Header = bearer("Authorization", strconv.Itoa(i))
		if _, ok, _ := reviews.AuthenticateRequest(r); ok {
			t.Errorf("token %d was accepted", i)
		}
	}

	took := time.Since(start)
	least := (more - 1) * time.Second / reviewQPS
	if took < least || api.tokenReviews.Load() != burst+more {
		t.Errorf("%d reviews in %s, want %d in %s or more", api.tokenReviews.Load(), took, burst+more, least)
	}
}

func TestAuthFilter_NilAdmitsAll(t *testing.T) {
	w := httptest.NewRecorder()
	(*AuthFilter)(nil).Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w,
		httptest.NewRequest(http.MethodGet, "/report", nil))
	if w.Code != http.StatusOK {
		t.Errorf("%d", w.Code)
	}
}
