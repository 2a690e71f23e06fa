package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
)

//go:embed web
var web embed.FS

const (
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

	// writeTimeout limits a response or one event. It exceeds the timeout of explain.
	writeTimeout = 45 * time.Second
	pingInterval = 2 * time.Second
	oneTimeTTL   = 2 * time.Minute

	maxExplains     = 4 // at the same time
	defaultPodLimit = 50
	maxPodLimit     = 10000
)

// handler serves the page and its API below /TOKEN/.
type handler struct {
	port     int
	token    string
	oneTime  atomic.Pointer[oneTimeToken]
	states   *publisher
	explain  func(ctx context.Context, namespace, name string) (explanation, error)
	explains chan struct{} // semaphore
}

// oneTimeToken can be exchanged once for the handler's token.
type oneTimeToken struct {
	value  string
	expiry time.Time
}

func newHandler(port int, states *publisher) *handler {
	return &handler{port: port, token: rand.Text(), states: states, explains: make(chan struct{}, maxExplains)}
}

func (h *handler) url() string { return fmt.Sprintf("http://%s:%d/%s/", loopback, h.port, h.token) }

// newOneTimeURL returns a URL that redirects to the page once. The browser gets this URL, because other users of the
// machine can read the arguments of a process.
func (h *handler) newOneTimeURL() string {
	token := &oneTimeToken{rand.Text(), time.Now().Add(oneTimeTTL)}
	h.oneTime.Store(token)
	return fmt.Sprintf("http://%s:%d/%s", loopback, h.port, token.value)
}

func (h *handler) redeem(value string) bool {
	token := h.oneTime.Load()
	return token != nil && equalTokens(value, token.value) && time.Now().Before(token.expiry) && h.oneTime.CompareAndSwap(token, nil)
}

func equalTokens(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// isOwnHost rejects the requests of a site whose DNS name resolves to the loopback address.
func (h *handler) isOwnHost(host string) bool {
	name, hasPort := strings.CutSuffix(host, ":"+strconv.Itoa(h.port))
	return (hasPort || h.port == 80) && (name == loopback || name == "localhost")
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentSecurityPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cache-Control", "no-store")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")

	token, name, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch valid := equalTokens(token, h.token); {
	case !h.isOwnHost(r.Host):
		http.Error(w, fmt.Sprintf("The dashboard answers only at %s:%d and localhost:%[2]d.", loopback, h.port), http.StatusForbidden)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "The dashboard is read-only.", http.StatusMethodNotAllowed)
	case valid && hasSlash:
		h.route(w, r, name)
	case valid || h.redeem(token):
		http.Redirect(w, r, "/"+h.token+"/", http.StatusSeeOther)
	default:
		http.Error(w, "This URL is not valid, or was already used. Open the one that `spillway dashboard` printed.", http.StatusForbidden)
	}
}

func (h *handler) route(w http.ResponseWriter, r *http.Request, name string) {
	switch name {
	case "api/events":
		h.serveEvents(w, r)
	case "api/pods":
		h.servePods(w, r.URL.Query())
	case "api/explain":
		h.serveExplain(w, r)
	case "":
		serveFile(w, "index.html")
	default:
		serveFile(w, name)
	}
}

func serveFile(w http.ResponseWriter, name string) {
	data, err := web.ReadFile("web/" + name)
	if err != nil {
		http.Error(w, "There is no such file.", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", contentType(name))
	_, _ = w.Write(data)
}

// contentType does not use package mime, which on Windows takes wrong types from the registry.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}

	return "text/plain; charset=utf-8"
}

// serveEvents streams the state as server-sent events. A slow client skips to the latest state.
func (h *handler) serveEvents(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	if r.Method == http.MethodHead {
		return
	}

	controller := http.NewResponseController(w)
	event, changed := h.states.latest()
	for {
		_ = controller.SetWriteDeadline(time.Now().Add(writeTimeout)) // if the connection is broken, Write fails too
		if _, err := w.Write(event); err != nil || controller.Flush() != nil {
			return
		}

		select {
		case <-r.Context().Done():
			return
		case <-changed:
			event, changed = h.states.latest()
		case <-time.After(pingInterval):
			event = []byte("event: ping\ndata: {}\n\n")
		}
	}
}

func (h *handler) servePods(w http.ResponseWriter, query url.Values) {
	key := workloadKey{query.Get("namespace"), query.Get("kind"), query.Get("name")}
	if len(validation.IsDNS1123Label(key.namespace)) > 0 || key.kind == "" {
		http.Error(w, "Specify a valid namespace and a kind.", http.StatusBadRequest)
		return
	}

	limit := defaultPodLimit
	if text := query.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > maxPodLimit {
			http.Error(w, fmt.Sprintf("The limit must be a number from 1 to %d.", maxPodLimit), http.StatusBadRequest)
			return
		}
	}
	writeJSON(w, listPods(h.states.cache.snapshot(), key, query.Get("filter"), limit))
}

func (h *handler) serveExplain(w http.ResponseWriter, r *http.Request) {
	namespace := r.URL.Query().Get("namespace")
	name := r.URL.Query().Get("name")
	if len(validation.IsDNS1123Label(namespace)) > 0 || len(validation.IsDNS1123Subdomain(name)) > 0 {
		http.Error(w, "Specify a valid namespace and pod name.", http.StatusBadRequest)
		return
	}

	select {
	case h.explains <- struct{}{}:
		defer func() { <-h.explains }()
	default:
		http.Error(w, "Too many pods are being explained. Try again in a moment.", http.StatusTooManyRequests)
		return
	}

	switch result, err := h.explain(r.Context(), namespace, name); {
	case err == nil:
		writeJSON(w, result)
	case apierrors.IsNotFound(err):
		http.Error(w, err.Error(), http.StatusNotFound)
	case apierrors.IsForbidden(err):
		http.Error(w, err.Error(), http.StatusForbidden)
	default:
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // fails only if the client is gone
}
