//go:build linux

package realnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// ErrNotRunning means that a node or the lab's router is not running.
var ErrNotRunning = errors.New("not running")

// Nodes controls the nodes of a lab. All state is in the lab's directory, so several processes can use it concurrently.
type Nodes struct {
	state state
}

// Open returns the nodes that Start created with the given Config.Dir.
func Open(dir string) (*Nodes, error) {
	s, err := readState(dir)
	if err != nil {
		return nil, err
	}
	return &Nodes{state: s}, nil
}

// Plan returns the plan as of Open. Only AddBlock changes a lab's plan.
func (ns *Nodes) Plan() Plan { return ns.state.Plan }

// Dir is the host path of a node's directory; its logs are in log/ (init, containerd, kubelet, kube-proxy, pods/).
func (ns *Nodes) Dir(node string) string { return nodeDir(ns.state.Config.Dir, node) }

// PID returns the host PID of the node's init process, or ErrNotRunning if the node was killed.
func (ns *Nodes) PID(node string) (int, error) {
	if _, _, err := ns.state.Plan.findNode(node); err != nil {
		return 0, err
	}
	pid, err := findInitPID(ns.Dir(node))
	if err == nil && pid == 0 {
		err = fmt.Errorf("node %s: %w", node, ErrNotRunning)
	}
	return pid, err
}

// RouterPID returns the PID of the process that holds the router's network namespace.
func (ns *Nodes) RouterPID() (int, error) {
	pid, err := findInitPID(routerDir(ns.state.Config.Dir))
	if err == nil && pid == 0 {
		err = fmt.Errorf("router: %w", ErrNotRunning)
	}
	return pid, err
}

// Kill simulates a power failure. When it returns, the node's processes, mounts and devices are gone; its disk is kept.
// Killing a stopped node is not an error.
func (ns *Nodes) Kill(ctx context.Context, node string) error {
	pid, err := ns.PID(node)
	if errors.Is(err, ErrNotRunning) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill node %s: %w", node, err)
	}
	if err := killNodeProcesses(ctx, ns.Dir(node)); err != nil {
		return err
	}

	groups, err := ns.cgroups(node)
	if err != nil {
		return err
	}
	return removeCgroups(ctx, groups)
}

// Restart boots a killed node from its disk, or power-cycles a running one. It does not wait for the node to become
// Ready.
func (ns *Nodes) Restart(ctx context.Context, node string) error {
	if err := ns.Kill(ctx, node); err != nil {
		return err
	}

	current, err := readState(ns.state.Config.Dir)
	if err != nil {
		return err
	}

	i, j, err := current.Plan.findNode(node)
	if err != nil {
		return err
	}

	router, err := ns.RouterPID()
	if err != nil {
		return err
	}

	spec, err := nodespec.Read(filepath.Join(ns.Dir(node), "spec.json"))
	if err != nil {
		return err
	}

	c := current.Plan.Clusters[i]
	started, err := boot(ctx, ns.state.NodeInit, spec, nodeAttachment{cluster: c, node: c.Nodes[j], router: router})
	if err != nil {
		return err
	}
	defer started.in.Close()
	return started.send(nodespec.PhaseAPI)
}

// KillComponent sends SIGKILL to Containerd, Kubelet or KubeProxy on a node and keeps it stopped. Pods keep running.
func (ns *Nodes) KillComponent(ctx context.Context, node, component string) error {
	return ns.control(ctx, node, nodespec.VerbKill, component)
}

// RestartComponent starts a component, after killing it if it is running.
func (ns *Nodes) RestartComponent(ctx context.Context, node, component string) error {
	return ns.control(ctx, node, nodespec.VerbRestart, component)
}

func (ns *Nodes) control(ctx context.Context, node, verb, component string) error {
	conn, err := ns.request(ctx, node, verb, component)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Command returns a command that runs as root in all of a node's namespaces, for example to inspect the node or to load
// images with ctr. The programs of Binaries are in its PATH.
func (ns *Nodes) Command(ctx context.Context, node string, args ...string) (*exec.Cmd, error) {
	pid, err := ns.PID(node)
	if err != nil {
		return nil, err
	}
	return nsenterCommand(ctx, pid, []string{"--all"}, args), nil
}

// RouterCommand returns a command that runs in the router's network namespace, for example nft or tc to partition or
// slow the WAN. The Plan has the device names.
func (ns *Nodes) RouterCommand(ctx context.Context, args ...string) (*exec.Cmd, error) {
	pid, err := ns.RouterPID()
	if err != nil {
		return nil, err
	}
	return nsenterCommand(ctx, pid, []string{"--net"}, args), nil
}

func nsenterCommand(ctx context.Context, pid int, namespaces, args []string) *exec.Cmd {
	flags := append([]string{"--target", strconv.Itoa(pid)}, namespaces...)
	cmd := exec.CommandContext(ctx, "nsenter", append(append(flags, "--"), args...)...)
	cmd.Env = []string{"PATH=" + nodespec.BinInNode + ":/usr/sbin:/usr/bin:/sbin:/bin", "CONTAINERD_ADDRESS=" + criSocket}
	return cmd
}

// Load imports images into a node, for pods with imagePullPolicy Never.
func (ns *Nodes) Load(ctx context.Context, node string, images ...Image) error {
	for i, im := range images {
		name := fmt.Sprintf("load-%d-%d.tar", os.Getpid(), i)
		if err := im.packTo(filepath.Join(ns.Dir(node), name)); err != nil {
			return fmt.Errorf("load image %s on %s: %w", im.Name, node, err)
		}
		if err := ns.importFrom(ctx, node, name); err != nil {
			return fmt.Errorf("load image %s on %s: %w", im.Name, node, err)
		}
	}
	return nil
}

// Import imports a docker archive on the host into a node. The images keep the names that they have in the archive.
func (ns *Nodes) Import(ctx context.Context, node, archive string) error {
	name := fmt.Sprintf("import-%d-%08x.tar", os.Getpid(), hash(archive))
	if err := linkFile(archive, filepath.Join(ns.Dir(node), name), 0o600); err != nil {
		return fmt.Errorf("import %s on %s: %w", archive, node, err)
	}
	if err := ns.importFrom(ctx, node, name); err != nil {
		return fmt.Errorf("import %s on %s: %w", archive, node, err)
	}
	return nil
}

// importFrom imports an archive in the node's directory and removes the file.
func (ns *Nodes) importFrom(ctx context.Context, node, name string) error {
	defer os.Remove(filepath.Join(ns.Dir(node), name))
	cmd, err := ns.Command(ctx, node, "ctr", "-n", "k8s.io", "images", "import", nodePath(name))
	if err != nil {
		return err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (ns *Nodes) cgroups(node string) ([]nodespec.Cgroup, error) {
	return cgroupHierarchies(filepath.Join(cgroupName(ns.state.Config.Lab, ns.state.Config.Dir), node))
}
