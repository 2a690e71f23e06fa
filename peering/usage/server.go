package usage

import (
	"bufio"
	"compress/gzip"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
)

const (
	headerTimeout       = 5 * time.Second
	writeTimeout        = time.Minute // includes the time that a slow client takes to read
	idleTimeout         = 2 * time.Minute
	shutdownTimeout     = time.Second // a leader that has lost its Lease has three seconds to stop
	maxHeaderBytes      = 16 << 10
	maxInflightRequests = 64
	// maxConnections limits concurrent connections; further ones wait. One API server may use half. API servers keep
	// some idle for reuse.
	maxConnections = 256
)

// Path is the prefix of all served paths.
const Path = "/v1/"

// Response headers.
const (
	// scrapedHeader is the time of the oldest scrape in a response, in Unix milliseconds.
	scrapedHeader = "Spillway-Scraped"
	// failedHeader is the number of nodes that run pods of the tenant but are missing from a response.
	failedHeader = "Spillway-Nodes-Failed"
)

// Config configures a Server.
type Config struct {
	// REST is the client configuration for this cluster. Kubelets are scraped with the same credentials, and their
	// certificates must be signed by the same CA.
	REST *rest.Config
	// Client is a client created from REST.
	Client kubernetes.Interface
	Source Source
	// Address is the listen address. Port 0 selects a free port.
	Address netip.AddrPort
	// Mount, if set, registers a handler for Path on an existing server that listens on Address, until unmount is
	// called.
	Mount func(http.Handler) (unmount func())
	// Pod is the name of the pod in SystemNamespace that has Address. The API server proxies only to pods.
	Pod string
	// Interval is the maximum age of served metrics, and the minimum time between scrapes.
	Interval time.Duration
	// InsecureKubelets skips the verification of kubelet certificates.
	InsecureKubelets bool
	Log              *zap.Logger
}

// Server serves tenants the resource usage of their pods. Create it with New and call Run once.
type Server struct {
	cfg      Config
	listener net.Listener // nil with cfg.Mount
	cert     *tls.Config
	tokens   authenticator.Token
	scraper  *scraper
	inflight chan struct{}   // a semaphore of requests in flight
	runCtx   context.Context // the context of Run
}

// New opens the listener, and fails if the address is in use. No request is served before Run.
func New(cfg Config) (*Server, error) {
	reviews, err := httpauth.NewReviewClient(cfg.REST)
	if err != nil {
		return nil, err
	}

	tokens, err := newAuthenticator(reviews)
	if err != nil {
		return nil, fmt.Errorf("create token authenticator: %w", err)
	}

	client, err := kubeletClient(cfg.REST, cfg.InsecureKubelets)
	if err != nil {
		return nil, err
	}

	cert, err := httpserver.SelfSigned() // the API server's Service proxy does not verify certificates
	if err != nil {
		return nil, err
	}

	s := &Server{
		cfg: cfg, cert: cert, tokens: tokens, inflight: make(chan struct{}, maxInflightRequests),
		scraper: &scraper{source: cfg.Source, client: client, interval: cfg.Interval, log: cfg.Log},
	}
	if cfg.Mount != nil {
		return s, nil
	}
	if s.listener, err = net.Listen("tcp", cfg.Address.String()); err != nil {
		return nil, fmt.Errorf("listen for usage requests: %w", err)
	}

	return s, nil
}

// Run serves requests and reconciles the usage Service until ctx is done. Only one process per cluster may run it at a
// time. It leaves the Service in place.
func (s *Server) Run(ctx context.Context) {
	s.runCtx = ctx
	var running sync.WaitGroup
	running.Go(func() { s.publish(ctx) })
	if s.cfg.Mount != nil {
		unmount := s.cfg.Mount(withWriteTimeout(s.handler()))
		<-ctx.Done()
		unmount()
	} else {
		s.listen(ctx)
	}

	running.Wait()
	utilnet.CloseIdleConnectionsFor(s.scraper.client.Transport)
}

// listen serves on the Server's own listener until ctx is done.
func (s *Server) listen(ctx context.Context) {
	err := httpserver.Run(ctx, s.listener, httpserver.Config{
		Handler: s.handler(), Log: s.cfg.Log.Named("usage"), ShutdownTimeout: shutdownTimeout,
		Limits: httpserver.Limits{
			ReadHeaderTimeout: headerTimeout, ReadTimeout: headerTimeout, WriteTimeout: writeTimeout,
			IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
			MaxConns: maxConnections, MaxConnsPerClient: maxConnections / 2,
		},
		TLS: s.cert,
	})
	if err != nil {
		s.cfg.Log.Error("usage server stopped: tenants get no metrics for their pods", zap.Error(err))
	}
}

// withWriteTimeout applies writeTimeout on a server that has no such timeout of its own.
func withWriteTimeout(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := http.NewResponseController(w)
		_ = response.SetWriteDeadline(time.Now().Add(writeTimeout)) // all of Spillway's servers support deadlines
		defer func() { _ = response.SetWriteDeadline(time.Time{}) }()
		next.ServeHTTP(w, r)
	})
}

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	for path, ep := range map[string]endpoint{"resource": resourceEndpoint, "cadvisor": cadvisorEndpoint, "summary": summaryEndpoint} {
		mux.HandleFunc("GET "+Path+path, func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, ep) })
	}
	return mux
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, ep endpoint) {
	namespaces, denied := s.authorize(r)
	if denied != nil {
		http.Error(w, denied.message, denied.status)
		return
	}

	select {
	case s.inflight <- struct{}{}: // acquired after authorization, so that only tenants can use up the limit
		defer func() { <-s.inflight }()
	default:
		http.Error(w, "too many concurrent requests: try again", http.StatusServiceUnavailable)
		return
	}

	snap, err := s.scraper.get(r.Context(), s.runCtx, ep)
	if err != nil {
		return // the client disconnected
	}

	view := snap.viewFor(namespaces)
	if view.failed > 0 && len(view.nodes) == 0 {
		http.Error(w, fmt.Sprintf("none of the %d kubelets that run your pods responded", view.failed), http.StatusServiceUnavailable)
		return
	}
	s.writeResponse(w, r, ep, view, namespaces)
}

// tenantView is the part of a snapshot that concerns one tenant.
type tenantView struct {
	nodes  []scrapeResult
	oldest time.Time
	failed int
}

// viewFor selects the nodes with pods in the given namespaces.
func (s *snapshot) viewFor(namespaces map[string]bool) tenantView {
	view := tenantView{oldest: s.start}
	for _, n := range s.nodes {
		switch {
		case !n.hasAnyNamespace(namespaces):
		case n.err != nil:
			view.failed++
		default:
			if len(view.nodes) == 0 || n.start.Before(view.oldest) {
				view.oldest = n.start
			}
			view.nodes = append(view.nodes, n)
		}
	}

	return view
}

func (t target) hasAnyNamespace(namespaces map[string]bool) bool {
	for name := range t.namespaces {
		if namespaces[name] {
			return true
		}
	}
	return false
}

func (s *Server) writeResponse(w http.ResponseWriter, r *http.Request, ep endpoint, view tenantView, namespaces map[string]bool) {
	h := w.Header()
	h.Set(scrapedHeader, strconv.FormatInt(view.oldest.UnixMilli(), 10))
	if view.failed > 0 {
		h.Set(failedHeader, strconv.Itoa(view.failed))
	}

	h.Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	if ep == summaryEndpoint {
		h.Set("Content-Type", "application/json")
	}

	h.Set("Vary", "Accept-Encoding")
	var out io.Writer = w
	if acceptsGzip(r.Header) {
		h.Set("Content-Encoding", "gzip")
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
		defer func() { _ = z.Close() }()
		out = z
	}

	buffered := bufio.NewWriterSize(out, 32<<10)
	if err := view.write(buffered, ep, namespaces); err != nil {
		return // the client disconnected
	}
	_ = buffered.Flush()
}

// write writes the metrics or the summary of the given namespaces.
func (v tenantView) write(w io.Writer, ep endpoint, namespaces map[string]bool) error {
	if ep == summaryEndpoint {
		var nodes [][]podStats
		for _, n := range v.nodes {
			nodes = append(nodes, n.pods)
		}
		return writeSummary(w, nodes, namespaces)
	}

	var pages []*page
	for _, n := range v.nodes {
		pages = append(pages, n.page)
	}
	return writeText(w, pages, namespaces)
}

// acceptsGzip reports whether the client accepts gzip. Any weight that starts with 0 counts as a refusal.
func acceptsGzip(h http.Header) bool {
	for encoding := range strings.SplitSeq(strings.Join(h.Values("Accept-Encoding"), ","), ",") {
		name, weight, _ := strings.Cut(strings.TrimSpace(encoding), ";")
		if name == "gzip" && !strings.HasPrefix(strings.ReplaceAll(weight, " ", ""), "q=0") {
			return true
		}
	}
	return false
}
