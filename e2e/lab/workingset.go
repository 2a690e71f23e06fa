//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const cgroupRoot = "/sys/fs/cgroup"

// ContainerUsage is the resource usage of a container.
type ContainerUsage struct {
	WorkingSet int64         // bytes, as the kubelet defines it: the cgroup's usage minus inactive_file
	CPU        time.Duration // user and system, since the container started
}

// ContainerUsage reads the current usage of the single container of a pod on a real node. It reads the container's
// cgroup, because the kubelet's summary is cached for seconds.
func (c *Cluster) ContainerUsage(ctx context.Context, namespace, pod string) (ContainerUsage, error) {
	cgroup, err := c.ContainerCgroup(ctx, namespace, pod)
	if err != nil {
		return ContainerUsage{}, err
	}
	return cgroup.Usage()
}

// Cgroup is the cgroup of a running container or of a real node. It is valid until that terminates.
type Cgroup struct {
	memoryDir, cpuDir string
	v2                bool
}

// ContainerCgroup finds the cgroup of the single container of a pod on a real node, for callers that sample its usage
// often.
func (c *Cluster) ContainerCgroup(ctx context.Context, namespace, pod string) (Cgroup, error) {
	p, err := c.client().CoreV1().Pods(namespace).Get(ctx, pod, metav1.GetOptions{})
	if err != nil {
		return Cgroup{}, fmt.Errorf("get pod %s/%s: %w", namespace, pod, err)
	}

	statuses := p.Status.ContainerStatuses
	if len(statuses) != 1 || statuses[0].State.Running == nil {
		return Cgroup{}, fmt.Errorf("pod %s/%s does not have exactly one running container", namespace, pod)
	}

	_, id, _ := strings.Cut(statuses[0].ContainerID, "://")
	files, err := filepath.Glob("/proc/[0-9]*/cgroup")
	if err != nil {
		return Cgroup{}, fmt.Errorf("list processes: %w", err)
	}

	for _, file := range files {
		text, _ := os.ReadFile(file) // the process may have exited
		if strings.Contains(string(text), fmt.Sprintf("/pod%s/%s\n", p.UID, id)) {
			return parseProcCgroup(string(text)), nil
		}
	}
	return Cgroup{}, fmt.Errorf("pod %s/%s has no process on this machine: it must run on a real node", namespace, pod)
}

// parseProcCgroup parses /proc/PID/cgroup. On a host with both versions, the v1 controllers do the accounting.
func parseProcCgroup(text string) Cgroup {
	var v1, v2 Cgroup
	for line := range strings.Lines(text) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		list, path, _ := strings.Cut(rest, ":")
		if list == "" {
			dir := filepath.Join(cgroupRoot, path)
			v2 = Cgroup{memoryDir: dir, cpuDir: dir, v2: true}
		}

		controllers := strings.Split(list, ",")
		if slices.Contains(controllers, "memory") {
			v1.memoryDir = filepath.Join(cgroupRoot, "memory", path)
		}
		if slices.Contains(controllers, "cpuacct") {
			v1.cpuDir = filepath.Join(cgroupRoot, "cpuacct", path)
		}
	}

	if v1.memoryDir != "" {
		return v1
	}
	return v2
}

// NodeCgroup returns the cgroup of a real node, which includes the kubelet, containerd and all pods.
func (l *Lab) NodeCgroup(node string) (Cgroup, error) {
	pid, err := l.RealNodes().PID(node)
	if err != nil {
		return Cgroup{}, err
	}

	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return Cgroup{}, fmt.Errorf("read the cgroup of node %s: %w", node, err)
	}

	g := parseProcCgroup(string(text))
	for _, dir := range []*string{&g.memoryDir, &g.cpuDir} {
		parent, _, _ := strings.Cut(*dir+"/", "/"+node+"/")
		*dir = filepath.Join(parent, node)
	}
	return g, nil
}

// Usage reads the cgroup's current usage.
func (g Cgroup) Usage() (ContainerUsage, error) {
	memoryFile := "memory.usage_in_bytes"
	inactiveKey := "total_inactive_file "
	cpuFile := "cpuacct.usage"
	cpuKey := ""
	cpuUnit := time.Nanosecond
	if g.v2 {
		memoryFile = "memory.current"
		inactiveKey = "inactive_file "
		cpuFile = "cpu.stat"
		cpuKey = "usage_usec "
		cpuUnit = time.Microsecond
	}

	memory, err1 := readCgroupValue(filepath.Join(g.memoryDir, memoryFile), "")
	inactive, err2 := readCgroupValue(filepath.Join(g.memoryDir, "memory.stat"), inactiveKey)
	cpu, err3 := readCgroupValue(filepath.Join(g.cpuDir, cpuFile), cpuKey)
	if err := errors.Join(err1, err2, err3); err != nil {
		return ContainerUsage{}, fmt.Errorf("read the usage of a cgroup: %w", err)
	}
	return ContainerUsage{WorkingSet: max(0, memory-inactive), CPU: time.Duration(cpu) * cpuUnit}, nil
}

// readCgroupValue returns the number on the first line of a file that starts with prefix.
func readCgroupValue(file, prefix string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			return strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no line that starts with %q", file, prefix)
}
