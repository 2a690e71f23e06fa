//go:build linux

package testbed

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/remotecommand"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// Pod is a pod on a real node: a pod of home, or a twin. It comes from a cache and must not be modified.
type Pod struct {
	*corev1.Pod
	Cluster string
}

// IsMover reports whether the pod belongs to a VolumeTransfer.
func (p Pod) IsMover() bool { return IsMoverName(p.Name) }

// IsMoverName reports whether a name is that of a mover's pod, Job, Secret or NetworkPolicy. Labels would not tell,
// because twins do not get Spillway's.
func IsMoverName(name string) bool {
	return strings.HasPrefix(name, "spillway-sender-") || strings.HasPrefix(name, "spillway-receiver-")
}

// Is reports whether the pod has that name, or belongs to a Deployment of that name.
func (p Pod) Is(name string) bool {
	return !p.IsMover() && (p.Name == name || strings.HasPrefix(p.Name, name+"-"))
}

// RunningPods returns the pods of a namespace of home whose first container runs, in both clusters, home's first.
func (b *Testbed) RunningPods(namespace string) []Pod {
	var running []Pod
	for _, cluster := range []string{Home, Peer} {
		name := b.NamespaceIn(cluster, namespace)
		if name == "" {
			continue
		}

		pods, _ := b.observers[cluster].pods.Pods(name).List(labels.Everything()) // a lister does not fail
		for _, pod := range pods {
			statuses := pod.Status.ContainerStatuses
			if pod.Spec.NodeName != framework.VirtualNode && len(statuses) > 0 && statuses[0].State.Running != nil {
				running = append(running, Pod{pod, cluster})
			}
		}
	}

	return running
}

// Movers returns the RunningPods that are movers.
func (b *Testbed) Movers(namespace string) []Pod {
	return slices.DeleteFunc(b.RunningPods(namespace), func(p Pod) bool { return !p.IsMover() })
}

// ReadyPod returns the pod of which Pod.Is(name) is true. It must be the only one that runs, and be Ready in cluster.
func (b *Testbed) ReadyPod(cluster, namespace, name string) (Pod, error) {
	pods := slices.DeleteFunc(b.RunningPods(namespace), func(p Pod) bool { return !p.Is(name) })
	if len(pods) != 1 {
		return Pod{}, fmt.Errorf("%d pods of %s run", len(pods), name)
	}

	switch pod := pods[0]; {
	case pod.Cluster != cluster:
		return pod, fmt.Errorf("pod %s runs in %s", pod.Name, pod.Cluster)
	case pod.DeletionTimestamp != nil || !pod.Status.ContainerStatuses[0].Ready:
		return pod, fmt.Errorf("pod %s is not Ready", pod.Name)
	default:
		return pod, nil
	}
}

// HostPath returns the host path of a path in a pod's first container.
func (b *Testbed) HostPath(pod Pod, path string) (string, error) {
	proc, err := b.Lab.RealNodes().ProcDir(pod.Pod)
	return filepath.Join(proc, "root", path), err
}

// Exec runs a command in a pod with one container, and returns its standard output. An error includes the other.
func (b *Testbed) Exec(ctx context.Context, pod Pod, command ...string) (string, error) {
	url := b.Kube(pod.Cluster).CoreV1().RESTClient().Post().Resource("pods").Namespace(pod.Namespace).Name(pod.Name).
		SubResource("exec").
		VersionedParams(&corev1.PodExecOptions{Command: command, Stdout: true, Stderr: true}, scheme.ParameterCodec).URL()
	executor, err := remotecommand.NewWebSocketExecutor(b.Lab.Cluster(pod.Cluster).Config(), http.MethodGet, url.String())
	if err != nil {
		return "", err
	}

	var stdout, stderr bytes.Buffer
	err = executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: &stdout, Stderr: &stderr})
	if ctx.Err() != nil {
		return "", ctx.Err() // the stream may still write to the buffers
	}
	if err != nil {
		err = fmt.Errorf("run %s in pod %s: %w: %s", command[0], pod.Name, err, &stderr)
	}
	return stdout.String(), err
}
