package httpserver

import (
	"encoding/json"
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
)

const (
	header   = "Past-The-API-Server"
	audience = "reports"
)

// reviewer is an API server that only reviews. It knows two users, and tokens that are called after them; "reader-for-reports" is for that
// audience alone.
type reviewer struct{ asked atomic.Int32 }

func (v *reviewer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasSuffix(r.URL.Path, "/subjectaccessreviews") {
		var review authorizationv1.SubjectAccessReview
		_ = json.NewDecoder(r.Body).Decode(&review)
		url := review.Spec.NonResourceAttributes
		review.Status.Allowed = review.Spec.User == "reader" && url != nil && *url == authorizationv1.NonResourceAttributes{Path: "/report", Verb: "get"}
		_ = json.NewEncoder(w).Encode(&review)
		return
	}
	v.asked.Add(1)
	var review authenticationv1.TokenReview
	_ = json.NewDecoder(r.Body).Decode(&review)
	audiences := map[string][]string{"reader": nil, "writer": nil, "reader-for-reports": {audience}}
	if these, ok := audiences[review.Spec.Token]; ok && slices.Equal(these, review.Spec.Audiences) {
		review.Status = authenticationv1.TokenReviewStatus{
			Authenticated: true, User: authenticationv1.UserInfo{Username: review.Spec.Token[:6]}, Audiences: these,
		}
	}
	_ = json.NewEncoder(w).Encode(&review)
}

func (v *reviewer) reviews(t *testing.T) Reviews {
	t.Helper()
	api := httptest.NewServer(v)
	t.Cleanup(api.Close)
	client, err := ReviewClient(&rest.Config{Host: api.URL, QPS: -1})
	if err != nil {
		t.Fatal(err)
	}
	reviews, err := NewReviews(client, nil)
	if err != nil {
		t.Fatal(err)
	}
	return reviews
}

// from has all requests come from an address.
func from(address string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = address
		next.ServeHTTP(w, r)
	})
}

func TestGuard(t *testing.T) {
	const far, near = "192.0.2.7:4000", "127.0.0.1:4000"
	for name, row := range map[string]struct {
		from, scheme string
		header       http.Header
		path         string
		want         int
	}{
		"nobody":                            {far, "https", nil, "/report", http.StatusUnauthorized},
		"nobody, without TLS":               {far, "http", nil, "/report", http.StatusUnauthorized},
		"an unknown token":                  {far, "https", bearer("Authorization", "x"), "/report", http.StatusUnauthorized},
		"a user without the right":          {far, "https", bearer("Authorization", "writer"), "/report", http.StatusForbidden},
		"a user with the right to another":  {far, "https", bearer("Authorization", "reader"), "/metrics", http.StatusForbidden},
		"a user with the right":             {far, "https", bearer("Authorization", "reader"), "/report", http.StatusOK},
		"a token without TLS":               {far, "http", bearer("Authorization", "reader"), "/report", http.StatusUnauthorized},
		"somebody on this machine":          {near, "http", nil, "/report", http.StatusOK},
		"the same by IPv6":                  {"[::1]:4000", "http", nil, "/metrics", http.StatusOK},
		"a loopback address within IPv6":    {"[::ffff:127.0.0.1]:4000", "http", nil, "/report", http.StatusOK},
		"past an API server":                {far, "https", bearer(header, "reader-for-reports"), "/report", http.StatusOK},
		"past it, with a token for it":      {far, "https", bearer(header, "reader"), "/report", http.StatusUnauthorized},
		"such a token in the usual header":  {far, "https", bearer("Authorization", "reader-for-reports"), "/report", http.StatusUnauthorized},
		"a loopback address that is a word": {far, "https", http.Header{"X-Forwarded-For": {"127.0.0.1"}}, "/report", http.StatusUnauthorized},
	} {
		t.Run(name, func(t *testing.T) {
			var api reviewer
			config, err := SelfSigned()
			if err != nil {
				t.Fatal(err)
			}
			guard := &Guard{Reviews: api.reviews(t), Header: header, Audience: audience, Log: zap.NewNop()}
			ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
			at := run(t, Config{TLS: config, Plain: true, Limits: Small(), Handler: from(row.from, guard.Protect(ok))})
			for range 2 {
				if status, text := get(t, row.scheme+"://"+at+row.path, row.header); status != row.want {
					t.Errorf("%d %q, want %d", status, text, row.want)
				}
			}
			if api.asked.Load() > 1 {
				t.Errorf("the API server was asked %d times about one token", api.asked.Load())
			}
		})
	}
}

func bearer(name, token string) http.Header { return http.Header{name: {"Bearer " + token}} }

// TestReviews_AreLimited: who sends one token after the other does not have the API server asked about them as fast as he sends.
func TestReviews_AreLimited(t *testing.T) {
	var api reviewer
	reviews, begun := api.reviews(t), time.Now()
	const atOnce, more = 2 * reviewsPerSecond, 10
	for i := range atOnce + more {
		r := httptest.NewRequest(http.MethodGet, "/report", nil)
		r.Header = bearer("Authorization", strconv.Itoa(i))
		if _, ok, _ := reviews.AuthenticateRequest(r); ok {
			t.Errorf("token %d counts", i)
		}
	}
	if took, least := time.Since(begun), (more-1)*time.Second/reviewsPerSecond; took < least || api.asked.Load() != atOnce+more {
		t.Errorf("%d reviews in %s, want %d in %s or more", api.asked.Load(), took, atOnce+more, least)
	}
}

// TestGuard_None: an installation of before lets everybody in.
func TestGuard_None(t *testing.T) {
	w := httptest.NewRecorder()
	(*Guard)(nil).Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/report", nil))
	if w.Code != http.StatusOK {
		t.Errorf("%d", w.Code)
	}
}
