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

	"github.com/spillway-dev/spillway/internal/httpserver"
)

// nodesPath is what paths begin with that name their node. Each node knows its own, and Shared those of all.
const nodesPath = "/nodes/"

// named serves the paths below /nodes/NODE too, as if they were asked without.
func named(node string, next http.Handler) http.Handler {
	prefix := nodesPath + node
	short := http.StripPrefix(prefix, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, prefix+"/") {
			short.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Shared answers for the virtual nodes of a process at one port, in the place of a port for each: by the pod that a request names, or by the node,
// as in /nodes/NODE/metrics/resource. It is a handler for a server that somebody else runs, as that of a Server is set up, and it answers while
// nobody leads here too. Safe for concurrent use.
type Shared struct {
	port   uint16
	access func(node string) Access
	log    *zap.Logger

	mu     sync.RWMutex
	served map[string]*sharedNode // guarded by mu
	known  map[string]bool        // guarded by mu; nodes of the cluster, served or not yet
}

// NewShared returns a Shared without nodes. Port is what Nodes say, access is that of a node.
func NewShared(port uint16, access func(node string) Access, log *zap.Logger) *Shared {
	return &Shared{port: port, access: access, log: log, served: map[string]*sharedNode{}, known: map[string]bool{}}
}

// begin forgets what nodes there were when this process last led.
func (s *Shared) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.known)
}

func (s *Shared) know(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[node] = true
}

func (s *Shared) forget(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.known, node)
}

// serve answers for a node until ctx ends, and cuts off then what is under way.
func (s *Shared) serve(ctx context.Context, node Node, handler http.Handler, listening func(port uint16)) {
	n := &sharedNode{node: node, handler: handler, requests: map[*underWay]bool{}}
	s.mu.Lock()
	s.known[node.Name()], s.served[node.Name()] = true, n
	s.mu.Unlock()
	listening(s.port)
	<-ctx.Done()
	s.mu.Lock()
	delete(s.served, node.Name())
	s.mu.Unlock()
	n.end()
}

// ServeHTTP finds out who is meant. Who is answered what is up to the node: strangers are not told which pods and nodes there are.
func (s *Shared) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node, why := s.meant(r)
	switch {
	case node == nil:
		answer(w, *why)
	case why != nil:
		examined(s.access(node.node.Name()), s.log, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { answer(w, *why) })).ServeHTTP(w, r)
	default:
		node.ServeHTTP(w, r)
	}
}

// meant is the node that a request is for. With a refusal, it is one that knows whether the caller may be told that; nil: everybody may.
func (s *Shared) meant(r *http.Request) (*sharedNode, *refusal) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.served) == 0 {
		return nil, &refusal{http.StatusServiceUnavailable, "no virtual node is served here: ask the replica of spillwayd that leads, whose address the Nodes have"}
	}
	some := s.served[slices.Min(slices.Collect(maps.Keys(s.served)))]
	parts := strings.SplitN(strings.TrimPrefix(r.URL.Path, "/"), "/", 4)
	switch {
	case parts[0] == "healthz":
		return some, nil
	case parts[0] == "nodes" && len(parts) > 2:
		if node := s.served[parts[1]]; node != nil {
			return node, nil
		}
		return some, &refusal{http.StatusNotFound, fmt.Sprintf("virtual node %q is not served here", parts[1])}
	case slices.Contains([]string{"exec", "attach", "portForward", "containerLogs"}, parts[0]) && len(parts) > 2:
		if node := s.with(parts[1], parts[2]); node != nil {
			return node, nil
		}
		if len(s.served) < len(s.known) {
			return some, &refusal{http.StatusServiceUnavailable, fmt.Sprintf("pod %q is on no virtual node that is served yet: ask again", parts[2])}
		}
		return some, nil // which has no such pod, and says so
	case len(s.known) > 1:
		return some, &refusal{http.StatusBadRequest, fmt.Sprintf("%d virtual nodes answer at this port: ask %sNODE%s", len(s.known), nodesPath, r.URL.Path)}
	}
	return some, nil
}

// with is the node that has a pod: the newest of that name, as the old one may still be in the cache of another node. mu is held.
func (s *Shared) with(namespace, name string) (has *sharedNode) {
	var newest *corev1.Pod
	for _, node := range s.served {
		pod, ok := node.node.Pod(namespace, name)
		if ok && (newest == nil || newest.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			has, newest = node, pod
		}
	}
	return has
}

// sharedNode is a node whose connections others have too, so that it has to end its requests one by one.
type sharedNode struct {
	node    Node
	handler http.Handler

	running  sync.WaitGroup
	mu       sync.Mutex
	ended    bool               // guarded by mu
	requests map[*underWay]bool // guarded by mu
}

// underWay is a request that is being answered.
type underWay struct {
	w      http.ResponseWriter
	r      *http.Request
	cancel context.CancelFunc
}

func (n *sharedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	request := &underWay{w, r, cancel}
	if !n.begin(request) {
		answer(w, refusal{http.StatusServiceUnavailable, fmt.Sprintf("virtual node %s is no longer served here: ask again", n.node.Name())})
		return
	}
	defer n.leave(request)
	n.handler.ServeHTTP(w, r.WithContext(ctx))
}

func (n *sharedNode) begin(request *underWay) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ended {
		return false
	}
	n.running.Add(1)
	n.requests[request] = true
	return true
}

func (n *sharedNode) leave(request *underWay) {
	n.mu.Lock()
	delete(n.requests, request)
	n.mu.Unlock()
	n.running.Done()
}

// end cuts off the requests under way, and waits for them. Their handlers see the end after their callers: an answer that ended before would look
// complete.
func (n *sharedNode) end() {
	n.mu.Lock()
	n.ended = true
	for request := range n.requests {
		httpserver.Cut(request.w, request.r)
		request.cancel()
	}
	n.mu.Unlock()
	n.running.Wait()
}
