package kubelet

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

// nodesPath is the prefix of paths that name their node. A node's handler serves its own name; Shared serves all.
const nodesPath = "/nodes/"

// withNodePrefix also serves the paths of next under /nodes/NODE.
func withNodePrefix(node string, next http.Handler) http.Handler {
	prefix := nodesPath + node
	stripped := http.StripPrefix(prefix, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, prefix+"/") {
			stripped.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Shared serves all virtual nodes of a process on one port. It routes a request by the pod that it names, or by the
// node, as in /nodes/NODE/metrics/resource. The caller runs the HTTP server, configured with ServeConfig, even while
// this replica is not the leader. Shared is safe for concurrent use.
type Shared struct {
	port   uint16
	access func(node string) Access
	log    *zap.Logger

	mu     sync.RWMutex
	served map[string]*sharedNode // guarded by mu
	known  map[string]bool        // guarded by mu; all virtual nodes, including those not served yet
}

// NewShared returns a Shared without nodes. port is published in the Nodes, and access returns the Access for a node.
func NewShared(port uint16, access func(node string) Access, log *zap.Logger) *Shared {
	return &Shared{port: port, access: access, log: log, served: map[string]*sharedNode{}, known: map[string]bool{}}
}

// resetKnown forgets the nodes from this process's previous term as leader.
func (s *Shared) resetKnown() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.known)
}

func (s *Shared) addKnown(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[node] = true
}

func (s *Shared) removeKnown(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.known, node)
}

// serve serves a node until ctx is done, and then aborts its in-flight requests.
func (s *Shared) serve(ctx context.Context, node Node, handler http.Handler, listening func(port uint16)) {
	n := &sharedNode{node: node, handler: handler, requests: map[*inFlightRequest]bool{}}
	s.mu.Lock()
	s.known[node.Name()] = true
	s.served[node.Name()] = n
	s.mu.Unlock()

	listening(s.port)
	<-ctx.Done()
	s.mu.Lock()
	delete(s.served, node.Name())
	s.mu.Unlock()
	n.shutdown()
}

// ServeHTTP routes a request to its node. Routing errors require authorization too, so that unauthorized callers cannot
// discover pods and nodes.
func (s *Shared) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node, routeErr := s.route(r)
	switch {
	case node == nil:
		writeError(w, *routeErr)
	case routeErr != nil:
		withAuth(s.access(node.node.Name()), s.log,
			http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeError(w, *routeErr) })).ServeHTTP(w, r)
	default:
		node.ServeHTTP(w, r)
	}
}

// route returns the node that handles a request. With an error, the node serves only to authorize the caller; if it is
// nil, any caller may see the error.
func (s *Shared) route(r *http.Request) (*sharedNode, *httpError) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	if len(s.served) == 0 {
		return nil, &httpError{http.StatusServiceUnavailable,
			"no virtual node is served here: send the request to the spillwayd leader, whose address is in the Node objects"}
	}

	fallback := s.served[slices.Min(slices.Collect(maps.Keys(s.served)))]
	parts := strings.SplitN(strings.TrimPrefix(r.URL.Path, "/"), "/", 4)
	switch {
	case parts[0] == "healthz":
		return fallback, nil
	case parts[0] == "nodes" && len(parts) > 2:
		if node := s.served[parts[1]]; node != nil {
			return node, nil
		}
		return fallback, &httpError{http.StatusNotFound, fmt.Sprintf("virtual node %q is not served here", parts[1])}
	case slices.Contains([]string{"exec", "attach", "portForward", "containerLogs"}, parts[0]) && len(parts) > 2:
		if node := s.nodeForPodLocked(parts[1], parts[2]); node != nil {
			return node, nil
		}
		if len(s.served) < len(s.known) {
			return fallback, &httpError{http.StatusServiceUnavailable,
				fmt.Sprintf("pod %q is not on any virtual node that is served yet: try again", parts[2])}
		}
		return fallback, nil // its handler reports that the pod does not exist
	case len(s.known) > 1:
		return fallback, &httpError{http.StatusBadRequest,
			fmt.Sprintf("%d virtual nodes share this port: request %sNODE%s", len(s.known), nodesPath, r.URL.Path)}
	}

	return fallback, nil
}

// nodeForPodLocked returns the node that has the newest pod of that name. An older one may still be in another node's
// cache.
func (s *Shared) nodeForPodLocked(namespace, name string) (found *sharedNode) {
	var newest *corev1.Pod
	for _, node := range s.served {
		pod, ok := node.node.Pod(namespace, name)
		if ok && (newest == nil || newest.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			found = node
			newest = pod
		}
	}
	return found
}

// sharedNode is a node on the shared port. Its connections also carry requests for other nodes, so it must abort its
// requests individually.
type sharedNode struct {
	node    Node
	handler http.Handler

	running  sync.WaitGroup
	mu       sync.Mutex
	stopped  bool                      // guarded by mu
	requests map[*inFlightRequest]bool // guarded by mu
}

type inFlightRequest struct {
	w      http.ResponseWriter
	r      *http.Request
	cancel context.CancelFunc
}

func (n *sharedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	request := &inFlightRequest{w, r, cancel}
	if !n.tryAdd(request) {
		writeError(w, httpError{http.StatusServiceUnavailable,
			fmt.Sprintf("virtual node %s is no longer served here: try again", n.node.Name())})
		return
	}
	defer n.done(request)
	n.handler.ServeHTTP(w, r.WithContext(ctx))
}

func (n *sharedNode) tryAdd(request *inFlightRequest) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		return false
	}
	n.running.Add(1)
	n.requests[request] = true
	return true
}

func (n *sharedNode) done(request *inFlightRequest) {
	n.mu.Lock()
	delete(n.requests, request)
	n.mu.Unlock()
	n.running.Done()
}

// shutdown aborts the in-flight requests and waits for them. Each response is aborted before its handler is canceled,
// or a truncated response would look complete.
func (n *sharedNode) shutdown() {
	n.mu.Lock()
	n.stopped = true
	for request := range n.requests {
		httpserver.Abort(request.w, request.r)
		request.cancel()
	}
	n.mu.Unlock()
	n.running.Wait()
}
