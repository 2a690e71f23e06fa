package kubelet

import (
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/oauth2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

const onePod = "# TYPE pod_cpu_usage_seconds_total counter\npod_cpu_usage_seconds_total{namespace=\"home-shop\",pod=\"p\"} 1 1000\n"

func onePodNode(name string, remote *rest.Config) *usageNode {
	return &usageNode{name: name, peer: "west", remote: remote,
		pods: []*corev1.Pod{usagePod("shop", "p", "aaaaaaaa-0000-4000-8000-000000000001")}}
}

// This test uses a real server, because it depends on the order of client-go's transport wrappers.
func TestUsage_RepeatsTheToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("of-a-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	source := oauth2.StaticTokenSource(&oauth2.Token{AccessToken: "of-a-source"})
	for name, row := range map[string]struct {
		config rest.Config
		want   string
	}{
		"a token source": {rest.Config{WrapTransport: transport.TokenSourceWrapTransport(source)}, "Bearer of-a-source"},
		"a resettable source": {rest.Config{WrapTransport: transport.ResettableTokenSourceWrapTransport(
			transport.NewCachedTokenSource(source))}, "Bearer of-a-source"},
		"a token":      {rest.Config{BearerToken: "plain"}, "Bearer plain"},
		"a token file": {rest.Config{BearerTokenFile: file}, "Bearer of-a-file"},
		"a password":   {rest.Config{Username: "u", Password: "p"}, ""},
		"nothing":      {rest.Config{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var seen http.Header
			var path string
			server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				seen = r.Header.Clone()
				path = r.URL.Path
				_, _ = io.WriteString(w, onePod)
			}))
			defer server.Close()

			config := row.config
			config.Host = server.URL
			config.CAData = certificateOf(server)
			config.DisableCompression = true
			node := onePodNode("west", &config)
			u := NewUsage(UsageConfig{}).(*usageCache)
			defer func() { u.peers["west"].close() }()

			if _, err := u.Resource(t.Context(), node); err != nil {
				t.Fatal(err)
			}
			if got := seen.Get(headerToken); got != row.want {
				t.Errorf("%s: %q, want %q", headerToken, got, row.want)
			}
			if got := seen.Get("Authorization"); row.want != "" && got != row.want {
				t.Errorf("Authorization: %q, want %q", got, row.want)
			}
			if want := "/api/v1/namespaces/spillway-system/services/https:spillway-usage:usage/proxy/v1/resource"; path != want {
				t.Errorf("%s, want %s", path, want)
			}

			if !strings.Contains(seen.Get("Accept-Encoding"), "gzip") {
				t.Error("gzip was not requested")
			}
		})
	}
}

func certificateOf(server *httptest.Server) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
}

// Following a redirect would leak the token.
func TestUsage_TokenIsNotRedirected(t *testing.T) {
	var other atomic.Int32
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { other.Add(1) }))
	defer elsewhere.Close()
	server := httptest.NewServer(http.RedirectHandler(elsewhere.URL, http.StatusFound))
	defer server.Close()
	_, err := NewUsage(UsageConfig{}).Resource(t.Context(), onePodNode("west", &rest.Config{Host: server.URL, BearerToken: "x"}))
	if err == nil || other.Load() != 0 {
		t.Errorf("%v, %d requests elsewhere", err, other.Load())
	}
}

func TestUsage_Gzip(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set(headerScraped, "1234")
		w.Header().Set(headerFailed, "2")
		zipped := gzip.NewWriter(w)
		_, _ = io.WriteString(zipped, onePod)
		_ = zipped.Close()
	}))
	defer server.Close()

	node := onePodNode("west", &rest.Config{Host: server.URL})
	u := NewUsage(UsageConfig{})
	got, err := u.Resource(t.Context(), node)
	if err != nil || !strings.Contains(string(got), `{namespace="shop",pod="p"} 1 1000`) {
		t.Errorf("%v\n%s", err, got)
	}
	if !strings.HasSuffix(string(got), "resource_scrape_error 1\n") {
		t.Errorf("two nodes failed, but resource_scrape_error is not 1:\n%s", got)
	}

	node = &usageNode{name: "empty", peer: "west", remote: node.remote}
	if got, err = u.Resource(t.Context(), node); err != nil || !strings.Contains(string(got), "node_cpu_usage_seconds_total 0 1234\n") {
		t.Errorf("an empty node must have the scrape's timestamp: %v\n%s", err, got)
	}
}

// 200 concurrent callers across ten nodes cause one request per endpoint.
func TestUsage_CallersShareOneRequest(t *testing.T) {
	var requests sync.Map
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		count, _ := requests.LoadOrStore(filepath.Base(r.URL.Path), new(atomic.Int32))
		count.(*atomic.Int32).Add(1)
		<-release
		if strings.HasSuffix(r.URL.Path, "summary") {
			_, _ = io.WriteString(w, `{"pods":[]}`)
			return
		}
		_, _ = io.WriteString(w, onePod)
	}))
	defer server.Close()

	u := NewUsage(UsageConfig{Now: fixedClock})
	remote := &rest.Config{Host: server.URL}
	var readers sync.WaitGroup
	for i := range 200 {
		node := onePodNode(fmt.Sprint("west-", i%10), remote)
		readers.Go(func() {
			_, resource := u.Resource(t.Context(), node)
			_, cadvisor := u.Cadvisor(t.Context(), node)
			_, summary := u.Summary(t.Context(), node)
			if err := errors.Join(resource, cadvisor, summary); err != nil {
				t.Error(err)
			}
		})
	}

	close(release)
	readers.Wait()
	for _, kind := range []string{"resource", "cadvisor", "summary"} {
		if count, ok := requests.Load(kind); !ok || count.(*atomic.Int32).Load() != 1 {
			t.Errorf("%s was not requested exactly once", kind)
		}
	}
}

// CloseIdleConnections is called when a transport is discarded.
func (t roundTripperFunc) CloseIdleConnections() {}

// countingConfig returns a configuration whose requests are counted and handled by serve.
func countingConfig(requests *atomic.Int32, serve func(*http.Request) (*http.Response, error)) *rest.Config {
	return &rest.Config{Host: "http://west.example", Transport: roundTripperFunc(func(r *http.Request) (*http.Response, error) {
		requests.Add(1)
		return serve(r)
	})}
}

func TestUsage_ScrapesOncePerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		node := onePodNode("west", countingConfig(&requests, func(r *http.Request) (*http.Response, error) {
			return usageResponse(r, http.StatusOK, onePod), nil
		}))
		u := NewUsage(UsageConfig{}).(*usageCache)
		expectRequests := func(want int32) {
			t.Helper()
			if _, err := u.Resource(t.Context(), node); err != nil {
				t.Fatal(err)
			}
			if got := requests.Load(); got != want {
				t.Errorf("%d requests, want %d", got, want)
			}
		}

		expectRequests(1)
		sleep(9 * time.Second)
		expectRequests(1)
		sleep(time.Second)
		expectRequests(2)
		sleep(time.Hour) // no callers
		if got := requests.Load(); got != 2 {
			t.Errorf("%d requests without callers", got-2)
		}

		synctest.Wait()
		peer := u.peers["west"]
		peer.mu.Lock()
		cached := len(peer.results)
		peer.mu.Unlock()

		if cached != 0 {
			t.Errorf("%d results still cached without callers", cached)
		}

		expectRequests(3)
		node.remote = rest.CopyConfig(node.remote) // a new configuration
		expectRequests(4)
		sleep(time.Hour)
	})
}

// Samples that the peer has cached for seven seconds are cached for only three more.
func TestUsage_SubtractsSampleAge(t *testing.T) {
	for name, row := range map[string]struct{ age, ttl time.Duration }{
		"just scraped": {0, 10 * time.Second}, "scraped before": {7 * time.Second, 3 * time.Second},
		"scraped long before": {time.Hour, minScrapeInterval}, "a clock that goes back": {-time.Hour, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int32
				u := NewUsage(UsageConfig{})
				node := onePodNode("west", countingConfig(&requests, func(r *http.Request) (*http.Response, error) {
					peerNow := time.Now().Add(-5 * time.Hour) // the peer's clock is skewed
					response := usageResponse(r, http.StatusOK, onePod)
					response.Header.Set("Date", peerNow.UTC().Format(http.TimeFormat))
					response.Header.Set(headerScraped, fmt.Sprint(peerNow.Add(-row.age).UnixMilli()))
					return response, nil
				}))

				expectRequests := func(want int32) {
					t.Helper()
					if _, err := u.Resource(t.Context(), node); err != nil || requests.Load() != want {
						t.Errorf("%v, %d requests, want %d", err, requests.Load(), want)
					}
				}

				expectRequests(1)
				sleep(row.ttl - time.Nanosecond)
				expectRequests(1)
				sleep(time.Nanosecond)
				expectRequests(2)
				sleep(time.Minute)
			})
		})
	}
}

// sleep advances the fake time of a synctest bubble.
func sleep(d time.Duration) { <-time.After(d) }

func TestUsage_Errors(t *testing.T) {
	status := func(code int, message string) string {
		return fmt.Sprintf(`{"kind":"Status","apiVersion":"v1","status":"Failure","message":%q,"code":%d}`, message, code)
	}
	const noUsage = "peer west does not report usage: its Spillway is too old or runs without --usage-address "
	for name, row := range map[string]struct {
		code int
		body string
		want string
		ttl  time.Duration // how long the error is cached
	}{
		"no service": {404, status(404, `services "https:spillway-usage:usage" not found`),
			noUsage + `(services "https:spillway-usage:usage" not found)`, 10 * time.Second},
		"forbidden": {403, status(403, `services is forbidden`), noUsage + `(services is forbidden)`, 10 * time.Second},
		"no endpoints": {503, status(503, `no endpoints available for service "https:spillway-usage:usage"`),
			noUsage + `(no endpoints available for service "https:spillway-usage:usage")`, 10 * time.Second},
		"token refused": {401, status(401, "Unauthorized"),
			"scrape peer west (resource): its API server returned 401 Unauthorized: Unauthorized", 2 * time.Second},
		"the service itself": {503, "none of the 2 kubelets with pods of yours answered\n",
			"scrape peer west (resource): its usage service returned 503 Service Unavailable: none of the 2 kubelets with pods of yours answered", 2 * time.Second},
		"line too long": {200, strings.Repeat("x", 1<<20+1), "scrape peer west (resource): bufio.Scanner: token too long", 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int32
				node := onePodNode("west", countingConfig(&requests, func(r *http.Request) (*http.Response, error) {
					return usageResponse(r, row.code, row.body), nil
				}))
				u := NewUsage(UsageConfig{})
				expectRequests := func(want int32) {
					t.Helper()
					_, err := u.Resource(t.Context(), node)
					if diff := cmp.Diff(row.want, fmt.Sprint(err)); diff != "" {
						t.Errorf("-want +got:\n%s", diff)
					}
					if got := requests.Load(); got != want {
						t.Errorf("%d requests, want %d", got, want)
					}
				}

				expectRequests(1)
				sleep(row.ttl - time.Nanosecond)
				expectRequests(1)
				sleep(time.Nanosecond)
				expectRequests(2)
				sleep(time.Minute)
			})
		})
	}
}

func TestUsage_Lost(t *testing.T) {
	var requests atomic.Int32
	node := onePodNode("west", countingConfig(&requests,
		func(r *http.Request) (*http.Response, error) { return usageResponse(r, 200, onePod), nil }))
	u := NewUsage(UsageConfig{})
	node.lost = errors.New("no answer since 12:00")
	if _, err := u.Summary(t.Context(), node); fmt.Sprint(err) != "peer west does not answer: no answer since 12:00" {
		t.Error(err)
	}

	node.lost = nil
	node.remote = nil
	if _, err := u.Cadvisor(t.Context(), node); fmt.Sprint(err) != "peer west is not connected yet" {
		t.Error(err)
	}
	if requests.Load() != 0 {
		t.Error("an unreachable peer was scraped")
	}
}

// Callers get a result within 5 s, whichever step is slow.
func TestUsage_SlowPeer(t *testing.T) {
	stuck := func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	for name, row := range map[string]struct {
		serve func(*http.Request) (*http.Response, error)
		after time.Duration
		want  string
	}{
		"no connection": {stuck, scrapeHeaderTimeout, "scrape peer west (resource): request timed out"},
		"the body never ends": {func(r *http.Request) (*http.Response, error) {
			response := usageResponse(r, http.StatusOK, "")
			response.Body = stuckBody{r.Context()}
			return response, nil
		}, scrapeTimeout, "scrape peer west (resource): request timed out"},
		"the token source blocks": {func(*http.Request) (*http.Response, error) {
			sleep(20 * time.Second)
			return nil, errors.New("late")
		},
			scrapeTimeout, "scrape peer west (resource): request timed out"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int32
				u := NewUsage(UsageConfig{})
				node := onePodNode("west", countingConfig(&requests, row.serve))
				start := time.Now()
				_, err := u.Resource(t.Context(), node)
				if diff := cmp.Diff(row.want, fmt.Sprint(err)); diff != "" || time.Since(start) != row.after {
					t.Errorf("after %s, want %s; -want +got:\n%s", time.Since(start), row.after, diff)
				}
				sleep(time.Minute) // also checks for leaks: the bubble waits for its goroutines
			})
		})
	}
}

type stuckBody struct{ ctx context.Context }

func (b stuckBody) Read([]byte) (int, error) {
	<-b.ctx.Done()
	return 0, b.ctx.Err()
}
func (b stuckBody) Close() error { return nil }

// A caller that gives up does not cancel the scrape for other callers.
func TestUsage_CallerCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		u := NewUsage(UsageConfig{})
		node := onePodNode("west", countingConfig(&requests, func(r *http.Request) (*http.Response, error) {
			select {
			case <-r.Context().Done():
				return nil, r.Context().Err()
			case <-time.After(2 * time.Second):
				return usageResponse(r, http.StatusOK, onePod), nil
			}
		}))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if _, err := u.Resource(ctx, node); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		if _, err := u.Resource(t.Context(), node); err != nil || requests.Load() != 1 {
			t.Errorf("%v after %d requests", err, requests.Load())
		}
		sleep(time.Minute)
	})
}

func TestLimitedReader(t *testing.T) {
	text, err := io.ReadAll(&limitedReader{reader: strings.NewReader("12345"), remaining: 4})
	if string(text) != "1234" || !errors.Is(err, errResponseTooLarge) {
		t.Errorf("%q, %v", text, err)
	}
}

// A truncated response is an error.
func TestUsage_TruncatedResponse(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, onePod)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}))

	server.TLS = &tls.Config{}
	server.StartTLS()
	defer server.Close()

	config := &rest.Config{Host: server.URL}
	config.CAData = certificateOf(server)
	if text, err := NewUsage(UsageConfig{}).Resource(t.Context(), onePodNode("west", config)); err == nil {
		t.Errorf("a truncated response was accepted:\n%s", text)
	}
}

// One response covers all nodes of a peer, so an empty node must not lower the size limit.
func TestPeerScraper_CountsPodsOfAllNodes(t *testing.T) {
	p := &peerScraper{podCounts: map[string]int{}}
	p.setPodCount("far", 7)
	p.setPodCount("far", 500)
	p.setPodCount("far.gpu", 2)
	if got := p.podCount(); got != 502 {
		t.Errorf("%d pods, want 502", got)
	}
}
