package provider

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// serveRetryInterval is the delay before a kubelet API that failed to start is retried.
const serveRetryInterval = 10 * time.Second

// nodeAPI is the kubelet API of a virtual node. It lives as long as the node: it survives a change of the peer's
// client, and keeps serving while the peer is lost so that callers get an explanation. It implements kubelet.Node.
type nodeAPI struct {
	node, peer string
	backend    atomic.Pointer[backend] // never nil once the API is served

	markAttempted func()        // closes attempted; idempotent
	attempted     chan struct{} // closed after the first attempt to serve, whether or not it succeeded
}

// backend is an immutable snapshot of a virtual node's connection to its peer.
type backend struct {
	pair   *reflector.Pair
	remote *rest.Config
	lost   error
}

func newNodeAPI(node, peer string) *nodeAPI {
	a := &nodeAPI{node: node, peer: peer, attempted: make(chan struct{})}
	a.markAttempted = sync.OnceFunc(func() { close(a.attempted) })
	return a
}

// Name implements kubelet.Node.
func (a *nodeAPI) Name() string { return a.node }

// Peer implements kubelet.Node.
func (a *nodeAPI) Peer() string { return a.peer }

// Pods implements kubelet.Node.
func (a *nodeAPI) Pods() []*corev1.Pod {
	pods, _ := a.backend.Load().pair.PodsOn(a.node)
	return pods
}

// Pod implements kubelet.Node.
func (a *nodeAPI) Pod(namespace, name string) (*corev1.Pod, bool) {
	if pod, ok := a.backend.Load().pair.Pod(namespace, name); ok && pod.Spec.NodeName == a.node {
		return pod, true
	}
	return nil, false
}

// RemoteNamespace implements kubelet.Node.
func (a *nodeAPI) RemoteNamespace(local string) (remote string, ok bool) {
	return a.backend.Load().pair.RemoteNamespace(local)
}

// Absent implements kubelet.Node.
func (a *nodeAPI) Absent(pod *corev1.Pod) bool { return a.backend.Load().pair.Absent(pod) }

// Remote implements kubelet.Node.
func (a *nodeAPI) Remote() *rest.Config { return a.backend.Load().remote }

// Lost implements kubelet.Node.
func (a *nodeAPI) Lost() error { return a.backend.Load().lost }

// waitForFirstAttempt blocks until the API has been served or has failed to start, so that a restart does not register
// the node without its endpoint.
func (a *nodeAPI) waitForFirstAttempt(ctx context.Context) {
	if a != nil {
		receive(ctx, a.attempted)
	}
}

// setBackend updates the connection to the peer. a may be nil.
func (a *nodeAPI) setBackend(peer Peer, pair *reflector.Pair) {
	if a == nil {
		return
	}
	current := &backend{pair: pair, remote: peer.RemoteConfig}
	if peer.Lost {
		current.lost = fmt.Errorf("peer %s is lost: %s", peer.Peer, peer.Message)
	}
	a.backend.Store(current)
}

// runAPI serves the kubelet API of a node, if it has one, until ctx is done.
func (n *Nodes) runAPI(ctx context.Context, node *virtualNode) {
	for a := node.api; a != nil && ctx.Err() == nil; {
		// node registration waits for this to succeed
		err := n.reservePorts(ctx)
		retryAfter := registerRetryInterval
		if err == nil {
			err = n.cfg.Kubelet.Serve(ctx, a, func(port uint16) { n.onServing(node, port) })
			retryAfter = serveRetryInterval
			a.markAttempted()
		}
		if ctx.Err() != nil {
			return
		}

		n.cfg.Log.Warn("cannot serve the kubelet API of a virtual node", zap.String("node", a.node),
			zap.Duration("again", retryAfter), zap.Error(err))
		select {
		case <-ctx.Done():
		case <-time.After(retryAfter):
		}
	}
}

// onServing publishes the endpoint of the kubelet API in the Node.
func (n *Nodes) onServing(node *virtualNode, port uint16) {
	n.cfg.Log.Info("kubelet API served", zap.String("node", node.api.node), zap.Uint16("port", port))
	node.controller.setEndpoint(netip.AddrPortFrom(n.cfg.Kubelet.Address(), port))
	node.api.markAttempted()
}

// reservePorts reserves, once, the ports recorded in existing virtual nodes, so that each node keeps its port
// regardless of startup order.
func (n *Nodes) reservePorts(ctx context.Context) error {
	n.portsMu.Lock()
	defer n.portsMu.Unlock()

	if n.portsReserved {
		return nil
	}

	nodes, err := n.cfg.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
	if err != nil {
		return fmt.Errorf("list virtual nodes: %w", err)
	}

	for i := range nodes.Items {
		node := &nodes.Items[i]
		if port := node.Status.DaemonEndpoints.KubeletEndpoint.Port; port > 0 && port <= math.MaxUint16 {
			n.cfg.Kubelet.ReservePort(node.Name, uint16(port))
		}
	}

	n.portsReserved = true
	return nil
}
