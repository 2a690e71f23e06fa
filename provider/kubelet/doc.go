// Package kubelet serves the kubelet API of virtual nodes. It proxies logs, exec, attach and port-forward to the peer's
// API server, reports pod resource usage from the peer's kubelets, and authenticates and authorizes callers as a
// kubelet does.
//
// Streams are not decoded. An upgraded connection is proxied byte for byte, as an API server does for its kubelets, so
// every protocol that both ends support works (SPDY, WebSocket, remotecommand v1 to v5), including half-closes and exit
// codes. Only the start of a command's Status is sent early; see statusPrefix.
//
// By default each virtual node has its own port, because a request for metrics names no node.
package kubelet

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	statsv1alpha1 "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// Node is the kubelet API's view of a virtual node. It must be safe for concurrent use.
type Node interface {
	// Name returns the name of the Node object.
	Name() string
	// Peer returns the name of the Peering.
	Peer() string
	// Pods returns the local pods bound to the node. They must not be modified.
	Pods() []*corev1.Pod
	// Pod returns a local pod, which must not be modified, or false if the node has no such pod.
	Pod(namespace, name string) (*corev1.Pod, bool)
	// RemoteNamespace returns the tenant namespace for a local namespace, or false if there is none yet. Twins have the
	// same names as their pods.
	RemoteNamespace(local string) (remote string, ok bool)
	// Absent reports whether a pod is known to have no twin, in which case a remote pod of the same name must not be
	// used.
	Absent(pod *corev1.Pod) bool
	// Remote returns the tenant's configuration for the peer's API server. It must not be modified.
	Remote() *rest.Config
	// Lost returns why the peer is considered unreachable, or nil if it is reachable.
	Lost() error
}

// Usage reports the resource usage of a node's pods, under their local names and UIDs. Its errors are shown to HTTP
// callers.
type Usage interface {
	// Resource and Cadvisor return /metrics/resource and /metrics/cadvisor in the Prometheus text format.
	Resource(ctx context.Context, node Node) ([]byte, error)
	Cadvisor(ctx context.Context, node Node) ([]byte, error)
	// Summary returns /stats/summary.
	Summary(ctx context.Context, node Node) (*statsv1alpha1.Summary, error)
}
