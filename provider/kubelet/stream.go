package kubelet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/proxy"
)

var errNoResponse = errors.New("it accepted the connection but did not respond")

var errNotConnected = errors.New("there is no connection to it")

// httpError is an error with the HTTP status code to respond with.
type httpError struct {
	code    int
	message string
}

func (e httpError) Error() string { return e.message }

// streamProxy proxies the container streams of one node to its peer. It is safe for concurrent use.
type streamProxy struct {
	node            Node
	log             *zap.Logger
	responseTimeout time.Duration // streamResponseTimeout, except in tests

	buffers sync.Pool // of *[]byte, for logs

	mu   sync.Mutex
	peer *peerClient // guarded by mu; nil before the first stream
}

// streamTarget is the remote pod and container that a request addresses.
type streamTarget struct {
	namespace string // the tenant namespace
	pod       string
	container string // empty for port-forward
}

// findTarget resolves a request's path to the twin of one of the node's pods.
func (s *streamProxy) findTarget(r *http.Request) (streamTarget, error) {
	namespace := r.PathValue("namespace")
	name := r.PathValue("pod")
	container := r.PathValue("container")
	pod, ok := s.node.Pod(namespace, name)
	if !ok {
		return streamTarget{}, httpError{http.StatusNotFound, fmt.Sprintf("pod %q does not exist", name)}
	}
	if uid := r.PathValue("uid"); uid != "" && types.UID(uid) != pod.UID {
		return streamTarget{}, httpError{http.StatusNotFound, fmt.Sprintf("pod %q with uid %s not found", name, uid)}
	}
	if container != "" && !hasContainer(&pod.Spec, container) {
		return streamTarget{}, httpError{http.StatusNotFound, fmt.Sprintf("container %q not found in pod %q", container, name)}
	}

	remote, ok := s.node.RemoteNamespace(namespace)
	if !ok {
		return streamTarget{}, httpError{http.StatusNotFound,
			fmt.Sprintf("pod %q not found at peer %s: namespace %s is not offloaded there", name, s.node.Peer(), namespace)}
	}
	if s.node.Absent(pod) {
		return streamTarget{}, httpError{http.StatusBadRequest,
			fmt.Sprintf("pod %q is waiting to start: it is not at peer %s yet", name, s.node.Peer())}
	}
	return streamTarget{namespace: remote, pod: name, container: container}, nil
}

func hasContainer(spec *corev1.PodSpec, name string) bool {
	for _, list := range [][]corev1.Container{spec.Containers, spec.InitContainers} {
		for i := range list {
			if list[i].Name == name {
				return true
			}
		}
	}

	for i := range spec.EphemeralContainers {
		if spec.EphemeralContainers[i].Name == name {
			return true
		}
	}
	return false
}

// client returns the cached client for the peer, or an error if the peer is unreachable.
func (s *streamProxy) client() (*peerClient, error) {
	if err := s.node.Lost(); err != nil {
		return nil, err
	}

	config := s.node.Remote()
	if config == nil {
		return nil, errNotConnected
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.peer != nil && s.peer.config == config {
		return s.peer, nil
	}

	p, err := newPeerClient(config, s.responseTimeout)
	if err != nil {
		return nil, err
	}

	s.peer = p
	return p, nil
}

// unreachableMessage returns the error message for callers when the peer is unreachable.
func (s *streamProxy) unreachableMessage(err error) string {
	return fmt.Sprintf("peer %s does not answer: %v", s.node.Peer(), err)
}

// resolve returns the target of a request and the client for its peer. The error is an httpError, with unreachableCode
// if the peer is unreachable.
func (s *streamProxy) resolve(r *http.Request, unreachableCode int) (streamTarget, *peerClient, error) {
	t, err := s.findTarget(r)
	if err != nil {
		return t, nil, err
	}
	p, err := s.client()
	if err != nil {
		return t, nil, httpError{unreachableCode, s.unreachableMessage(err)}
	}
	return t, p, nil
}

// upgradeHandler serves a subresource that upgrades its connection: exec, attach or portforward.
func (s *streamProxy) upgradeHandler(subresource string, query func(url.Values, string) url.Values) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		t, p, err := s.resolve(r, http.StatusServiceUnavailable)
		if err != nil {
			s.reject(w, subresource, err)
			return
		}
		s.track(subresource, func() {
			s.proxyUpgrade(w, r, p, p.location(t.namespace, t.pod, subresource, query(r.URL.Query(), t.container)))
		})
	}
}

// proxyUpgrade proxies the caller's connection to the peer until either side closes. A long output that ends while the
// client sends a ping can be truncated. That also happens with a real kubelet.
func (s *streamProxy) proxyUpgrade(w http.ResponseWriter, r *http.Request, p *peerClient, location *url.URL) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	timeout := time.AfterFunc(s.responseTimeout, func() { cancel(errNoResponse) })
	defer timeout.Stop()
	ctx = logr.NewContext(ctx, logr.Discard()) // the proxy would log client disconnects as errors

	// RemoteAddr is omitted to hide the caller from the peer. The body is omitted because the bytes after the header
	// belong to the upgraded protocol.
	out := (&http.Request{
		Method: r.Method, URL: r.URL, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Host: location.Host,
		Header: upgradeHeader(r.Header), Body: http.NoBody,
	}).WithContext(ctx)
	if r.Header.Get("Upgrade") == "" {
		out.Header.Del("Connection")
	}
	handler := proxy.NewUpgradeAwareHandler(location, p.upgrade, false, true, s)
	handler.UpgradeTransport = p.upgrade
	handler.UseLocationHost = true
	handler.ServeHTTP(hijackWriter{w, timeout.Stop}, out)
}

// Error implements proxy.ErrorResponder. It handles failures before the upgrade.
func (s *streamProxy) Error(w http.ResponseWriter, r *http.Request, err error) {
	var status apierrors.APIStatus
	switch cause := context.Cause(r.Context()); {
	case errors.As(err, &status):
		writeError(w, httpError{int(status.Status().Code), status.Status().Message})
	case errors.Is(cause, errNoResponse):
		writeError(w, httpError{http.StatusServiceUnavailable, s.unreachableMessage(errNoResponse)})
	case cause != nil: // the caller has disconnected
	default:
		s.log.Debug("cannot open a stream to the peer", zap.Error(err))
		writeError(w, httpError{http.StatusServiceUnavailable, s.unreachableMessage(err)})
	}
}

// hijackWriter calls onHijack when the caller's connection is hijacked, which happens only once the peer has responded.
type hijackWriter struct {
	http.ResponseWriter
	onHijack func() bool
}

// Unwrap is for http.ResponseController.
func (w hijackWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack implements http.Hijacker.
func (w hijackWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	w.onHijack()
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	return newLingeringConn(&statusConn{Conn: conn}), buffered, nil
}

// writeError writes a plain-text error response, as a kubelet does.
func writeError(w http.ResponseWriter, err error) {
	code := http.StatusServiceUnavailable
	if httpErr, ok := errors.AsType[httpError](err); ok {
		code = httpErr.code
	}
	http.Error(w, err.Error(), code)
}
