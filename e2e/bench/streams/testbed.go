//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	namespace = "streams"
	podName   = "subject"
)

// apiServer is an API server through which the pod can be reached: the home cluster's or the provider's.
type apiServer struct {
	config    *rest.Config
	kube      kubernetes.Interface
	namespace string
}

// testbed is an offloaded pod with a large log.
type testbed struct {
	home, provider apiServer
	logBytes       int64
}

const lineBytes = 100

// newTestbed starts the pod and waits until its log is complete.
func newTestbed(ctx context.Context, d *framework.ClusterPair, lines int) (*testbed, error) {
	if err := d.CreateNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	if _, err := d.Home.CoreV1().Pods(namespace).Create(ctx, newPod(lines), metav1.CreateOptions{}); err != nil {
		return nil, err
	}

	remote, err := d.TenantNamespace(ctx, namespace)
	if err != nil {
		return nil, err
	}

	b := &testbed{
		home:     apiServer{d.Lab.Cluster(framework.East).Config(), d.Home, namespace},
		provider: apiServer{d.Lab.Cluster(framework.West).Config(), d.Provider, remote},
		logBytes: int64(lines) * lineBytes,
	}

	err = framework.PollUntil(ctx, 4*framework.DefaultTimeout, func(ctx context.Context) error {
		p, err := d.Home.CoreV1().Pods(namespace).Get(ctx, podName, metav1.GetOptions{})
		if err != nil {
			return err
		}

		for _, c := range p.Status.ContainerStatuses {
			if c.Name == "log" && c.State.Terminated != nil {
				return nil
			}
		}
		return fmt.Errorf("pod %s is %s", podName, p.Status.Phase)
	})
	return b, err
}

// newPod returns a pod with one container that writes a large log and one to exec into.
func newPod(lines int) *corev1.Pod {
	container := func(name string, args ...string) corev1.Container {
		return corev1.Container{Name: name, Image: realnode.AppImage, ImagePullPolicy: corev1.PullNever, Args: args}
	}
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: podName}, Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, TerminationGracePeriodSeconds: ptr.To(int64(1)),
		NodeSelector: framework.NodeSelector(framework.VirtualNode),
		Tolerations:  []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
		Containers:   []corev1.Container{container("log", "fill", strconv.Itoa(lines)), container("main", "sleep")},
	}}
}

// measure measures logs and exec through both API servers, alternating which goes first.
func (b *testbed) measure(ctx context.Context, o options, r *result) error {
	r.LogBytes = b.logBytes
	for i := range o.rounds + 1 { // the first round warms up caches and connections
		home, provider, err := measureBoth(i, func(home bool) (float64, error) { return b.measureLog(ctx, home) })
		if err != nil {
			return err
		}
		if i > 0 {
			r.LogMBps.add(home, provider)
		}
	}

	for i := range o.execs + 1 {
		home, provider, err := measureBoth(i, func(home bool) (float64, error) { return b.measureExec(ctx, home) })
		if err != nil {
			return err
		}
		if i > 0 {
			r.ExecMs.add(home, provider)
		}
	}

	return nil
}

func measureBoth(i int, measure func(home bool) (float64, error)) (home, provider float64, err error) {
	for _, atHome := range []bool{i%2 == 0, i%2 != 0} {
		value, err := measure(atHome)
		if err != nil {
			return 0, 0, err
		}
		if atHome {
			home = value
		} else {
			provider = value
		}
	}

	return home, provider, nil
}

func (b *testbed) server(home bool) apiServer {
	if home {
		return b.home
	}
	return b.provider
}

// measureLog reads the whole log and returns the throughput in MB/s.
func (b *testbed) measureLog(ctx context.Context, home bool) (float64, error) {
	server := b.server(home)
	start := time.Now()
	in, err := server.kube.CoreV1().Pods(server.namespace).GetLogs(podName, &corev1.PodLogOptions{Container: "log"}).Stream(ctx)
	if err != nil {
		return 0, fmt.Errorf("read the log: %w", err)
	}
	defer in.Close()

	n, err := io.Copy(io.Discard, in)
	if err != nil {
		return 0, fmt.Errorf("read the log: %w", err)
	}
	if n != b.logBytes {
		return 0, fmt.Errorf("the log has %d bytes, not %d", n, b.logBytes)
	}
	return float64(n) / 1e6 / time.Since(start).Seconds(), nil
}

// measureExec runs a no-op command as kubectl exec does, and returns the milliseconds until it exits.
func (b *testbed) measureExec(ctx context.Context, home bool) (float64, error) {
	server := b.server(home)
	u := server.kube.CoreV1().RESTClient().Post().Resource("pods").Namespace(server.namespace).Name(podName).SubResource("exec").
		VersionedParams(&corev1.PodExecOptions{Container: "main", Command: []string{"/app", "true"}, Stdout: true, Stderr: true}, scheme.ParameterCodec).URL()
	start := time.Now()

	executor, err := remotecommand.NewWebSocketExecutor(server.config, "GET", u.String())
	if err != nil {
		return 0, err
	}
	if err := executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: io.Discard, Stderr: io.Discard}); err != nil {
		return 0, fmt.Errorf("exec: %w", err)
	}
	return float64(time.Since(start).Microseconds()) / 1e3, nil
}
