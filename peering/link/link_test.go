package link

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	"golang.org/x/oauth2"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A peer is declared lost once, after LostAfter without a response.
func TestDeclareLost(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	broken := errors.New("connection refused")
	for name, row := range map[string]struct {
		link  *Link
		after time.Duration // since start
		want  bool
	}{
		"recent response":                     {&Link{lastResponse: start}, time.Second, false},
		"probes fail briefly":                 {&Link{lastResponse: start, err: broken}, LostAfter - time.Second, false},
		"probes fail for LostAfter":           {&Link{lastResponse: start, err: broken}, LostAfter, true},
		"a probe hangs briefly":               {&Link{lastResponse: start}, LostAfter, false},
		"a probe hangs for long":              {&Link{lastResponse: start}, LostAfter + probeInterval, true},
		"no response shortly after the start": {&Link{started: start, err: broken}, LostAfter - time.Second, false},
		"no response since the start":         {&Link{started: start, err: broken}, LostAfter, true},
		"already lost":                        {&Link{lastResponse: start, err: broken, lost: true}, time.Hour, false},
		"response between two hanging probes": {&Link{lastResponse: start.Add(time.Minute)}, time.Minute + probeInterval, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := row.link.declareLost(start.Add(row.after)); got != row.want {
				t.Errorf("lost %t, want %t", got, row.want)
			}
		})
	}
}

func TestIsRenewalDue(t *testing.T) {
	fetched := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for name, row := range map[string]struct {
		life, age time.Duration
		want      bool
	}{
		"fresh":                    {time.Hour, 0, false},
		"a little too early":       {time.Hour, 47 * time.Minute, false},
		"four fifths are over":     {time.Hour, 48 * time.Minute, true},
		"expired":                  {time.Hour, 2 * time.Hour, true},
		"shorter lifetime granted": {10 * time.Minute, 8 * time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isRenewalDue(fetched, fetched.Add(row.life), fetched.Add(row.age)); got != row.want {
				t.Errorf("due %t, want %t", got, row.want)
			}
		})
	}
}

// fakeTokenServer issues a token to accepted credentials and records the credential of each request.
type fakeTokenServer struct {
	mu       sync.Mutex
	accepted map[string]bool // guarded by mu
	requests []string        // guarded by mu
	token    string          // guarded by mu
}

func (i *fakeTokenServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()

	credential := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	i.requests = append(i.requests, credential)
	w.Header().Set("Content-Type", "application/json")
	var resp any = &authenticationv1.TokenRequest{
		TypeMeta: metav1.TypeMeta{APIVersion: "authentication.k8s.io/v1", Kind: "TokenRequest"},
		Status:   authenticationv1.TokenRequestStatus{Token: i.token, ExpirationTimestamp: metav1.NewTime(time.Now().Add(time.Hour))},
	}
	if !i.accepted[credential] {
		w.WriteHeader(http.StatusUnauthorized)
		resp = &metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: "Failure",
			Reason: metav1.StatusReasonUnauthorized, Code: 401}
	}
	_ = json.NewEncoder(w).Encode(resp)
}

func TestTokenSource_Renewal(t *testing.T) {
	for name, row := range map[string]struct {
		age, life    time.Duration // of the current token; life 0 means no token
		newer        []string      // credentials that come before "renewal"
		accepted     []string
		wantRequests []string
		want         string // the resulting token; empty for an error
	}{
		"no token yet":       {accepted: []string{"renewal"}, wantRequests: []string{"renewal"}, want: "new"},
		"a newer credential": {newer: []string{"next"}, accepted: []string{"next", "renewal"}, wantRequests: []string{"next"}, want: "new"},
		"a newer credential that is rejected": {newer: []string{"next"}, accepted: []string{"renewal"},
			wantRequests: []string{"next", "renewal"}, want: "new"},
		"a fresh token": {age: time.Minute, life: time.Hour, want: "old"},
		"an old token does not renew itself": {age: 50 * time.Minute, life: time.Hour, accepted: []string{"old", "renewal"},
			wantRequests: []string{"renewal"}, want: "new"},
		"an expired token, after a long outage": {age: 5 * time.Hour, life: time.Hour, accepted: []string{"renewal"},
			wantRequests: []string{"renewal"},
			want:         "new"},
		"an old token, and the peer grants no other": {age: 50 * time.Minute, life: time.Hour,
			wantRequests: []string{"renewal"}, want: "old"},
		"an expired token, and the peer grants no other": {age: 5 * time.Hour, life: time.Hour, wantRequests: []string{"renewal"}},
	} {
		t.Run(name, func(t *testing.T) {
			i := &fakeTokenServer{accepted: map[string]bool{}, token: "new"}
			for _, credential := range row.accepted {
				i.accepted[credential] = true
			}

			server := httptest.NewServer(i)
			defer server.Close()

			source, err := newTokenSource(t.Context(), &rest.Config{Host: server.URL},
				&v1alpha1.APIEndpoint{TenantNamespace: "spillway-tenant-home"}, append(row.newer, "renewal"))
			if err != nil {
				t.Fatal(err)
			}
			if row.life > 0 {
				source.fetched = time.Now().Add(-row.age)
				source.current = &oauth2.Token{AccessToken: "old", Expiry: source.fetched.Add(row.life)}
			}

			token, err := source.Token()
			if err == nil {
				token, err = source.Token() // sends no second request, even if the renewal was refused
			}

			got := ""
			if err == nil {
				got = token.AccessToken
			}
			if diff := cmp.Diff(row.want, got) + cmp.Diff(row.wantRequests, i.requests); diff != "" {
				t.Errorf("token %q, error %v (-want +got):\n%s", got, err, diff)
			}
		})
	}
}

func TestTokenSource_DiscardsRejectedToken(t *testing.T) {
	fetched := time.Now().Add(-time.Minute)
	source := &tokenSource{ctx: context.WithoutCancel(t.Context()), fetched: fetched,
		current: &oauth2.Token{AccessToken: "old", Expiry: fetched.Add(time.Hour)}}
	source.ResetTokenOlderThan(fetched.Add(-time.Second))
	if source.current == nil {
		t.Fatal("a token that is newer than the refused one was forgotten")
	}

	source.ResetTokenOlderThan(time.Now())
	if source.current != nil {
		t.Error("a refused token was kept")
	}
}

// Link.Access authenticates as the tenant.
func TestLink_Access(t *testing.T) {
	i := &fakeTokenServer{accepted: map[string]bool{"renewal": true}, token: "new"}
	seen := make(chan string, 1)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.TLS.ServerName == "": // clients send none for an IP address
			http.Error(w, "no TLS server name", http.StatusMisdirectedRequest)
		case strings.HasSuffix(r.URL.Path, "/token"):
			i.ServeHTTP(w, r)
		case strings.HasSuffix(r.URL.Path, "/log"):
			seen <- r.Header.Get("Authorization")
		default:
			http.Error(w, "unexpected request", http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()

	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{API: &v1alpha1.APIEndpoint{
		Server: server.URL, TenantNamespace: "spillway-tenant-home", PeeringName: "home", TLSServerName: server.Certificate().DNSNames[0],
		CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
	}}}

	l, err := Dial(t.Context(), p, "renewal", zap.NewNop(), func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err := rest.HTTPClientFor(l.Access)
	if err != nil {
		t.Fatal(err)
	}

	resp, err := client.Get(l.Access.Host + "/api/v1/namespaces/shop-1f2e/pods/web/log")
	if err != nil {
		t.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil {
		t.Error(err)
	}
	if got := <-seen; got != "Bearer new" {
		t.Errorf("the peer sees %q", got)
	}
	if l.Access.ContentType != "" {
		t.Errorf("Access has content type %s, which streams do not support", l.Access.ContentType)
	}
}

// An endless response fails at the limit, but a watch is not limited.
func TestLimitResponses(t *testing.T) {
	const limit = 1 << 20
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		part := make([]byte, 64<<10)
		for sent := 0; r.URL.Path == "/endless" || sent < 2*limit; sent += len(part) {
			if _, err := w.Write(part); err != nil {
				return
			}
		}
	}))
	defer server.Close()

	config := &rest.Config{Host: server.URL}
	limitResponses(config, limit)
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}

	read := func(path string) (int64, error) {
		resp, err := client.Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		return io.Copy(io.Discard, resp.Body)
	}

	if n, err := read("/endless"); err == nil || n > limit {
		t.Errorf("read %d bytes of an endless response: %v", n, err)
	}
	if n, err := read("/pods?watch=true"); err != nil || n != 2*limit {
		t.Errorf("read %d bytes of a watch: %v", n, err)
	}
}

func TestDisableWatchCompression(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Accept-Encoding", r.Header.Get("Accept-Encoding"))
	}))
	defer server.Close()

	config := &rest.Config{Host: server.URL}
	disableWatchCompression(config)
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{"/pods": "gzip", "/pods?watch=true": "identity"} {
		t.Run(path, func(t *testing.T) {
			resp, err := client.Get(server.URL + path)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if got := resp.Header.Get("Accept-Encoding"); got != want {
				t.Errorf("%s accepts %q, want %q", path, got, want)
			}
		})
	}
}
