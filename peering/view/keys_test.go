package view

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeAPIServer issues tokens to gateways only, and records who reads the keys.
type fakeAPIServer struct {
	mu       sync.Mutex
	gateway  bool   // whether the agent gets tokens
	readers  string // users who may read the keys
	tokenTTL time.Duration
	tokens   int      // number of tokens issued
	readBy   []string // users who have read the keys
}

func (a *fakeAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()

	user := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	w.Header().Set("Content-Type", "application/json")
	switch {
	case strings.HasSuffix(r.URL.Path, "/namespaces/spillway-node/serviceaccounts/spillway-gateway/token") && user == "agent" && a.gateway:
		a.tokens++
		expiry := time.Now().Add(a.tokenTTL).UTC().Format(time.RFC3339)
		_, _ = w.Write([]byte(`{"kind":"TokenRequest","apiVersion":"authentication.k8s.io/v1","status":{"token":"gateway","expirationTimestamp":"` + expiry + `"}}`))
	case strings.HasSuffix(r.URL.Path, "/namespaces/spillway-system/secrets/"+v1alpha1.GatewaySecret) && strings.Contains(a.readers, user):
		a.readBy = append(a.readBy, user)
		_, _ = fmt.Fprintf(w, `{"kind":"Secret","apiVersion":"v1","data":{"slot-0":"%04d"}}`, len(a.readBy)) // a new key each time
	default:
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"Forbidden","code":403,"message":"` +
			user + ` is forbidden"}`))
	}
}

// TestKeyReader checks that the keys are read with a token, which is reused until it nearly expires, or else with the
// agent's own credentials.
func TestKeyReader(t *testing.T) {
	for name, row := range map[string]struct {
		api    *fakeAPIServer
		read   string
		tokens int
	}{
		"a gateway":                       {&fakeAPIServer{gateway: true, readers: "gateway", tokenTTL: time.Hour}, "gateway gateway", 1},
		"short-lived tokens":              {&fakeAPIServer{gateway: true, readers: "gateway", tokenTTL: time.Second}, "gateway gateway", 2},
		"a non-gateway":                   {&fakeAPIServer{readers: "gateway"}, "", 0},
		"an agent that may read the keys": {&fakeAPIServer{readers: "agent gateway"}, "agent agent", 0},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(row.api)
			defer server.Close()

			config := &rest.Config{Host: server.URL, BearerToken: "agent"}
			client, err := kubernetes.NewForConfig(config)
			if err != nil {
				t.Fatal(err)
			}

			reader := &keyReader{cfg: Config{REST: config, Client: client}}
			for range 2 {
				secret, err := reader.read(t.Context())
				if (err == nil) != (row.read != "") {
					t.Fatalf("reading the keys: %v", err)
				}
				if err == nil && len(secret.Data) != 1 {
					t.Errorf("read %v", secret)
				}
				if row.api.tokenTTL == time.Second { // simulate that the token is about to expire
					reader.renewAt = time.Now()
				}
			}

			if got := strings.Join(row.api.readBy, " "); got != row.read || row.api.tokens != row.tokens {
				t.Errorf("read by %q with %d tokens, want %q with %d", got, row.api.tokens, row.read, row.tokens)
			}
		})
	}
}

// TestSlotKeys checks that the Secret is read while the node is a gateway, and again when other keys are announced,
// and that the keys and the token are discarded afterwards.
func TestSlotKeys(t *testing.T) {
	api := &fakeAPIServer{gateway: true, readers: "gateway", tokenTTL: time.Hour}
	server := httptest.NewServer(api)
	defer server.Close()

	config := &rest.Config{Host: server.URL, BearerToken: "agent"}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}

	changed := make(chan struct{}, 100)
	keys := newSlotKeys(Config{REST: config, Client: client, Changed: func() { changed <- struct{}{} }})
	var mu sync.Mutex
	needed := false
	setNeeded := func(value bool) {
		mu.Lock()
		needed = value
		mu.Unlock()
		keys.wake()
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		keys.run(ctx, func() bool {
			mu.Lock()
			defer mu.Unlock()
			return needed
		})
	}()

	awaitKey := func() string {
		select {
		case <-changed:
		case <-time.After(30 * time.Second):
			t.Fatal("timed out waiting for the keys")
		}
		return string(keys.secret.Load().Data["slot-0"])
	}
	announcing := func(key string) *v1alpha1.Peering {
		local := &v1alpha1.ClusterNetwork{Gateways: []v1alpha1.GatewaySlot{{PublicKey: key}}}
		p := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{Local: local}}}
		trimPeering(p)
		return p
	}

	for range 2 {
		setNeeded(true)
		first := awaitKey()

		keys.onPeeringChange(announcing("old"), announcing("new"))
		if awaitKey() == first {
			t.Error("the rotated key was not read")
		}

		setNeeded(false)
		for deadline := time.After(30 * time.Second); keys.secret.Load() != nil; {
			select {
			case <-deadline:
				t.Fatal("a former gateway still has the keys")
			case <-time.After(time.Millisecond):
			}
		}
	}

	cancel()
	<-done
	if api.tokens != 2 {
		t.Errorf("requested %d tokens, want 2: one for each time as a gateway", api.tokens)
	}
}
