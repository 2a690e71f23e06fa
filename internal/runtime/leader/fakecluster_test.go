package leader

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

const (
	namespace = "spillway-system"
	lease     = "spillwayd"
)

const port = 9641

// fakeCluster simulates an API server with one Lease, and the network between the replicas' pods.
type fakeCluster struct {
	t *testing.T

	mu        sync.Mutex
	version   int
	lease     *coordinationv1.Lease
	pods      map[string]*corev1.Pod
	listeners map[string]*pipeListener // by address and port
	working   []string                 // guarded by mu; replicas whose work is running
	changed   chan struct{}            // guarded by mu; closed when working changes
}

// replica simulates one process.
type replica struct {
	*Candidate
	name       string
	stop       context.CancelFunc
	result     chan error
	server     *http.Server
	listener   net.Listener
	disconnect func() // disconnects the replica from the API server
}

// newFakeCluster must be called in a synctest bubble.
func newFakeCluster(t *testing.T) *fakeCluster {
	return &fakeCluster{t: t, pods: map[string]*corev1.Pod{}, listeners: map[string]*pipeListener{}, changed: make(chan struct{})}
}

// pipeListener is an in-memory [net.Listener].
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{Port: port} }

// dial connects to the replica that listens at an address.
func (c *fakeCluster) dial(_ context.Context, network, address string) (net.Conn, error) {
	c.mu.Lock()
	l := c.listeners[address]
	c.mu.Unlock()

	if l != nil {
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-l.closed:
		}
	}

	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
}

// client returns a replica's client. All requests fail once disconnected is closed.
func (c *fakeCluster) client(disconnected <-chan struct{}) *fake.Clientset {
	client := fake.NewClientset()
	client.PrependReactor("*", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
		select {
		case <-disconnected:
			return true, nil, fmt.Errorf("API server unreachable")
		default:
		}

		c.mu.Lock()
		defer c.mu.Unlock()

		resource := action.GetResource().GroupResource()
		switch action.GetVerb() {
		case "get":
			name := action.(clienttesting.GetAction).GetName()
			if pod := c.pods[name]; pod != nil && resource.Resource == "pods" {
				return true, pod.DeepCopy(), nil
			}
			if c.lease != nil && resource.Resource == "leases" {
				return true, c.lease.DeepCopy(), nil
			}
			return true, nil, apierrors.NewNotFound(resource, name)
		case "update":
			updated := action.(clienttesting.UpdateAction).GetObject().(*coordinationv1.Lease)
			if c.lease == nil || updated.ResourceVersion != c.lease.ResourceVersion {
				return true, nil, apierrors.NewConflict(resource, lease, fmt.Errorf("stale resource version"))
			}
			return true, c.storeLocked(updated), nil
		case "create":
			if c.lease != nil {
				return true, nil, apierrors.NewAlreadyExists(resource, lease)
			}
			return true, c.storeLocked(action.(clienttesting.CreateAction).GetObject().(*coordinationv1.Lease)), nil
		}

		return false, nil, nil
	})
	return client
}

// storeLocked saves the Lease with a new resource version. The caller holds mu.
func (c *fakeCluster) storeLocked(l *coordinationv1.Lease) *coordinationv1.Lease {
	c.version++
	c.lease = l.DeepCopy()
	c.lease.ResourceVersion = strconv.Itoa(c.version)
	return c.lease.DeepCopy()
}

// start runs a replica whose work takes stopDelay to stop.
func (c *fakeCluster) start(name, ip string, stopDelay time.Duration) *replica {
	c.t.Helper()
	ctx, stop := context.WithCancel(c.t.Context())
	disconnected := make(chan struct{})
	r := &replica{
		name: name, stop: stop, result: make(chan error, 1), disconnect: sync.OnceFunc(func() { close(disconnected) }),
		Candidate: New(Config{
			Client: c.client(disconnected), Namespace: namespace, Lease: lease, Identity: name, Port: port, Log: zap.NewNop(),
		}),
	}

	r.dial = c.dial
	c.mu.Lock()
	c.pods[name] = &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}, Status: corev1.PodStatus{PodIP: ip}}
	c.mu.Unlock()

	c.serve(r, ip)
	var running sync.WaitGroup
	running.Go(func() {
		r.result <- r.Run(ctx, func(ctx context.Context) error {
			c.setWorking(name, true)
			defer c.setWorking(name, false)
			<-ctx.Done()
			<-time.After(stopDelay)
			return nil
		})
	})

	c.t.Cleanup(func() {
		stop()
		running.Wait()
		_ = r.server.Close()
	})
	return r
}

func (c *fakeCluster) serve(r *replica, ip string) {
	listener := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	c.mu.Lock()
	c.listeners[net.JoinHostPort(ip, strconv.Itoa(port))] = listener
	c.mu.Unlock()
	mux := http.NewServeMux()
	mux.Handle("GET "+Path, r)
	r.server = &http.Server{Handler: mux, ReadHeaderTimeout: time.Second, WriteTimeout: time.Second}
	r.listener = listener
	go func() { _ = r.server.Serve(listener) }()
}

// kill simulates SIGKILL: the replica stops writing to the API server, and its connections and listener close.
func (r *replica) kill() {
	r.disconnect()
	_ = r.server.Close()
	_ = r.listener.Close() // the server closes the listener only if Serve has already started
}

// setWorking records that a replica's work has started or stopped.
func (c *fakeCluster) setWorking(name string, working bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if working {
		c.working = append(c.working, name)
	} else {
		for i, other := range c.working {
			if other == name {
				c.working = append(c.working[:i:i], c.working[i+1:]...)
				break
			}
		}
	}

	close(c.changed)
	c.changed = make(chan struct{})
}

// waitForWorking waits until exactly the given replicas are working, and returns how long that took.
func (c *fakeCluster) waitForWorking(timeout time.Duration, want ...string) time.Duration {
	c.t.Helper()
	start := time.Now()
	deadline := time.After(timeout)
	for {
		c.mu.Lock()
		got := fmt.Sprint(c.working)
		changed := c.changed
		c.mu.Unlock()

		if got == fmt.Sprint(want) {
			return time.Since(start)
		}

		select {
		case <-changed:
		case <-deadline:
			c.t.Fatalf("working replicas after %s: %s, want %s", timeout, got, want)
		}
	}
}

// waitForFollower waits until a standby has a request open to the replica.
func (c *fakeCluster) waitForFollower(r *replica) {
	c.t.Helper()
	deadline := time.After(10 * time.Second)
	for {
		synctest.Wait()
		r.mu.Lock()
		waiters := r.waiters
		r.mu.Unlock()

		if waiters > 0 {
			return
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-deadline:
			c.t.Fatalf("no standby follows %s", r.name)
		}
	}
}
