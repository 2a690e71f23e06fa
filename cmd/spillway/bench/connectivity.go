package bench

import (
	"context"
	"errors"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ErrSimulated means that a pod of a Fixture is on a node that only pretends to run it, as those of kwok do.
var ErrSimulated = errors.New("a simulated node, which runs no containers")

// Connectivity is the result of CheckConnectivity.
type Connectivity struct {
	SetupError                  string // empty if the server pods started
	OutboundError, InboundError string // empty if the direction works
	OutboundRTTMicros           float64
	Skipped                     string // why nothing was tested
}

// Server is the server pod at home.
type Server struct {
	Pod   *corev1.Pod
	Alias netip.Addr // the address at which the peer reaches the pod
}

// StartServer starts the server at home, unless it runs already. extraLifetime extends its activeDeadlineSeconds.
func (f *Fixture) StartServer(ctx context.Context, extraLifetime time.Duration) (*Server, error) {
	if f.server != nil {
		return f.server, nil
	}
	if err := f.createService(ctx); err != nil {
		return nil, err
	}

	pod, ip, err := f.serve(ctx, podOptions{name: localServer, extraLifetime: extraLifetime})
	if err != nil {
		return nil, err
	}

	f.server = &Server{Pod: pod, Alias: aliasInPeer(f.peering, ip)}
	return f.server, nil
}

// serve creates a server pod, and waits for its IP.
func (f *Fixture) serve(ctx context.Context, opts podOptions) (*corev1.Pod, netip.Addr, error) {
	opts.args = []string{"serve"}
	if err := f.createPod(ctx, opts); err != nil {
		return nil, netip.Addr{}, err
	}

	pod, err := f.waitForRunning(ctx, opts.name)
	if err != nil {
		return nil, netip.Addr{}, err
	}

	ip, err := podIP(pod)
	return pod, ip, err
}

// PoolPod returns a pod of the Fixture for the pool of a virtual node. It does not create it.
func (f *Fixture) PoolPod(name string, pool *corev1.Node) *corev1.Pod {
	return f.newPod(podOptions{name: name, remote: true, pool: pool})
}

// DeletePod deletes a pod of the Fixture.
func (f *Fixture) DeletePod(ctx context.Context, name string) error {
	err := f.home.Kube.CoreV1().Pods(f.namespace).Delete(ctx, name, metav1.DeleteOptions{})
	return cluster.WrapError(f.home, "delete pod "+name, err)
}

// requirePool restricts a pod for the peer to the pool of a virtual node, whatever its taints.
func requirePool(spec *corev1.PodSpec, node *corev1.Node) {
	if pool := node.Labels[v1alpha1.LabelPool]; pool != "" {
		spec.NodeSelector[v1alpha1.LabelPool] = pool
	}
	for _, taint := range node.Spec.Taints {
		spec.Tolerations = append(spec.Tolerations, corev1.Toleration{Key: taint.Key, Operator: corev1.TolerationOpExists, Effect: taint.Effect})
	}
}

// CheckConnectivity tests connections from a local pod to a pod in the peer, and in the opposite direction.
func (f *Fixture) CheckConnectivity(ctx context.Context) *Connectivity { return f.CheckPool(ctx, nil) }

// CheckPool is CheckConnectivity in the pool of a virtual node, or in any pool if that is nil.
func (f *Fixture) CheckPool(ctx context.Context, pool *corev1.Node) *Connectivity {
	local, err := f.StartServer(ctx, 0)
	if err != nil {
		return NotStarted(err)
	}

	_, remoteIP, err := f.serve(ctx, podOptions{name: remoteServer, remote: true, pool: pool})
	if err != nil {
		return NotStarted(err)
	}

	shortRun := []string{"--duration", "0s", "--count", "20", "--wait", "15s", "--timeout", "40s"}
	outbound, _, outboundErr := f.measure(ctx, podOptions{name: "near-client", args: shortRun}, remoteIP)
	_, _, inboundErr := f.measure(ctx, podOptions{name: "far-client", args: shortRun, remote: true, pool: pool}, local.Alias)

	result := &Connectivity{OutboundRTTMicros: outbound.TCP.MedianMicros}
	result.record(&result.OutboundError, outboundErr)
	result.record(&result.InboundError, inboundErr)
	return result
}

// NotStarted returns the result for pods that did not start because of err.
func NotStarted(err error) *Connectivity {
	result := &Connectivity{}
	result.record(&result.SetupError, err)
	return result
}

// record stores err in a field of c. A simulated node is no failure.
func (c *Connectivity) record(field *string, err error) {
	switch {
	case errors.Is(err, ErrSimulated):
		c.Skipped = err.Error()
	case err != nil:
		*field = err.Error()
	}
}
