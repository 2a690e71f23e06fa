package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

const testHost = "127.0.0.1:8080"

func newTestHandler() *handler {
	h := newHandler(8080, newPublisher(newCache("home", cluster.KubeconfigRef{})))
	h.explain = func(context.Context, string, string) (explanation, error) { return explanation{}, nil }
	return h
}

// request calls h for a client that has already disconnected, so that a stream ends after its first event.
func request(h *handler, method, host, target string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	path, query, _ := strings.Cut(target, "?")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, (&http.Request{Method: method, Host: host, URL: &url.URL{Path: path, RawQuery: query}}).WithContext(ctx))
	return w
}

func TestHandler(t *testing.T) {
	h := newTestHandler()
	const text = "text/plain"
	for name, tc := range map[string]struct {
		method, host, target string
		code                 int
		contentType          string
	}{
		"the page":               {"GET", testHost, "/TOKEN/", 200, "text/html"},
		"localhost":              {"HEAD", "localhost:8080", "/TOKEN/", 200, "text/html"},
		"a script":               {"GET", testHost, "/TOKEN/app.js", 200, "text/javascript"},
		"the style sheet":        {"GET", testHost, "/TOKEN/style.css", 200, "text/css"},
		"the logo":               {"GET", testHost, "/TOKEN/logo.svg", 200, "image/svg+xml"},
		"events":                 {"GET", testHost, "/TOKEN/api/events", 200, "text/event-stream"},
		"pods":                   {"GET", testHost, "/TOKEN/api/pods?namespace=a&kind=Pod&limit=10000", 200, "application/json"},
		"no trailing slash":      {"GET", testHost, "/TOKEN", 303, "text/html"},
		"another host":           {"GET", "example.com:8080", "/TOKEN/", 403, text},
		"another port":           {"GET", "localhost:8081", "/TOKEN/", 403, text},
		"no port":                {"GET", "localhost", "/TOKEN/", 403, text},
		"no token":               {"GET", testHost, "/", 403, text},
		"the API without token":  {"GET", testHost, "/api/events", 403, text},
		"a longer token":         {"GET", testHost, "/TOKENx/app.js", 403, text},
		"a write":                {"POST", testHost, "/TOKEN/", 405, text},
		"a path outside of web":  {"GET", testHost, "/TOKEN/../handler.go", 404, text},
		"a directory":            {"GET", testHost, "/TOKEN/lib", 404, text},
		"too many pods":          {"GET", testHost, "/TOKEN/api/pods?namespace=a&kind=Pod&limit=10001", 400, text},
		"a negative limit":       {"GET", testHost, "/TOKEN/api/pods?namespace=a&kind=Pod&limit=-1", 400, text},
		"a path as a pod's name": {"GET", testHost, "/TOKEN/api/explain?namespace=a&name=../secrets/x", 400, text},
	} {
		t.Run(name, func(t *testing.T) {
			w := request(h, tc.method, tc.host, strings.Replace(tc.target, "TOKEN", h.token, 1))
			if got := w.Header().Get("Content-Type"); w.Code != tc.code || !strings.HasPrefix(got, tc.contentType) {
				t.Errorf("%s: got %d %s, want %d %s", name, w.Code, got, tc.code, tc.contentType)
			}

			for key, want := range map[string]string{"Content-Security-Policy": contentSecurityPolicy, "X-Content-Type-Options": "nosniff",
				"Referrer-Policy": "no-referrer", "Cache-Control": "no-store", "Cross-Origin-Resource-Policy": "same-origin"} {
				if got := w.Header().Get(key); got != want {
					t.Errorf("%s: %s is %q, want %q", name, key, got, want)
				}
			}
		})
	}
}

func TestHandler_OneTimeURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHandler()
		path := strings.TrimPrefix(h.newOneTimeURL(), "http://"+testHost)
		if got := request(h, "GET", testHost, path).Header().Get("Location"); got != "/"+h.token+"/" || strings.Contains(path, h.token) {
			t.Errorf("%s redirects to %q", path, got)
		}
		if code := request(h, "GET", testHost, path).Code; code != http.StatusForbidden {
			t.Errorf("a second use got %d", code)
		}

		path = strings.TrimPrefix(h.newOneTimeURL(), "http://"+testHost)
		<-time.After(oneTimeTTL)
		if code := request(h, "GET", testHost, path).Code; code != http.StatusForbidden {
			t.Errorf("an expired URL got %d", code)
		}
	})
}

func TestHandler_LimitsExplains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHandler()
		release := make(chan struct{})
		h.explain = func(context.Context, string, string) (explanation, error) {
			<-release
			return explanation{}, nil
		}

		call := func() int { return request(h, "GET", testHost, "/"+h.token+"/api/explain?namespace=a&name=b").Code }
		for range maxExplains {
			go call()
		}

		synctest.Wait()
		busy := call()
		close(release)
		synctest.Wait()
		if idle := call(); busy != http.StatusTooManyRequests || idle != http.StatusOK {
			t.Errorf("got %d while busy and %d afterwards", busy, idle)
		}
	})
}

func TestHandler_StreamsChangesAndPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHandler()
		w := httptest.NewRecorder()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()

		go h.states.run(ctx, defaultIntervals().publish)
		go func() {
			for i := range 100 { // within one publish interval
				<-time.After(time.Millisecond)
				h.states.cache.update(func() { h.states.cache.context = fmt.Sprint("context-", i) })
			}
			<-time.After(time.Second)
			h.states.cache.update(func() {})
		}()

		h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", h.url()+"api/events", nil))
		if body := w.Body.String(); strings.Count(body, "event: state\n") != 3 || !strings.Contains(body, "context-99") ||
			!strings.HasSuffix(body, "event: ping\ndata: {}\n\n") {
			t.Errorf("want the initial state, the first and the last change, and a ping; got:\n%s", body)
		}
	})
}

func FuzzHandler(f *testing.F) {
	f.Add("GET", testHost, "/TOKEN/api/pods?namespace=a&kind=Pod&limit=5&filter=x")
	f.Add("GET", "localhost:8080", "/TOKEN/api/explain?namespace=a&name=b")
	f.Add("HEAD", "localhost:8080.example.com", "/TOKEN/api/events")
	f.Add("GET", testHost, "//../app.js")
	h := newTestHandler()
	f.Fuzz(func(t *testing.T, method, host, target string) {
		target = strings.Replace(target, "TOKEN", h.token, 1)
		w := request(h, method, host, target)
		allowed := (method == "GET" || method == "HEAD") && (host == testHost || host == "localhost:8080") &&
			strings.HasPrefix(strings.TrimPrefix(target, "/"), h.token)
		if w.Code >= 500 || (!allowed && (w.Code < 400 || strings.Contains(fmt.Sprint(w.Header(), w.Body), h.token))) {
			t.Errorf("%s %s%s got %d %s", method, host, target, w.Code, w.Body)
		}
	})
}
