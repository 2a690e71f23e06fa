//go:build linux

package realnode

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// ProcDir returns the host path of the /proc directory of the main process in a pod's first container. Its entry root
// leads to the container's files and volumes. The pod must be on a real node: for an offloaded pod, pass its twin.
func (ns *Nodes) ProcDir(pod *corev1.Pod) (string, error) {
	root, pid, err := ns.mainProcess(pod)
	return filepath.Join(root, "proc", pid), err
}

// KillContainer sends SIGKILL to the main process in a pod's first container.
func (ns *Nodes) KillContainer(ctx context.Context, pod *corev1.Pod) error {
	_, pid, err := ns.mainProcess(pod)
	if err != nil {
		return err
	}

	cmd, err := ns.Command(ctx, pod.Spec.NodeName, "sh", "-c", `kill -KILL "$0"`, pid)
	if err != nil {
		return err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("kill the container of pod %s: %w: %s", pod.Name, err, out)
	}
	return nil
}

// mainProcess returns the host path of the root directory of a pod's node, and the PID that the main process of the
// first container has on that node.
func (ns *Nodes) mainProcess(pod *corev1.Pod) (root, pid string, err error) {
	statuses := pod.Status.ContainerStatuses
	if len(statuses) == 0 || statuses[0].State.Running == nil {
		return "", "", fmt.Errorf("the container of pod %s: %w", pod.Name, ErrNotRunning)
	}

	node, err := ns.PID(pod.Spec.NodeName)
	if err != nil {
		return "", "", err
	}

	root = filepath.Join("/proc", strconv.Itoa(node), "root")
	id := strings.TrimPrefix(statuses[0].ContainerID, "containerd://")
	text, err := os.ReadFile(filepath.Join(root, "run/containerd/io.containerd.runtime.v2.task/k8s.io", id, "init.pid"))
	if err != nil {
		return "", "", fmt.Errorf("find the container of pod %s: %w", pod.Name, err)
	}
	return root, strings.TrimSpace(string(text)), nil
}
