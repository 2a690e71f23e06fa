//go:build linux

package lab

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Component returns the process of a component (see the name constants), or nil if the cluster has no such component.
func (c *Cluster) Component(name string) *Proc {
	if c.callOwner != nil {
		return c.lab.component(c.Name() + "-" + name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.procs[name]
}

// Components returns the sorted names of the cluster's components.
func (c *Cluster) Components() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var names []string
	for n := range c.procs {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}

// Kill terminates a component or node immediately, like a crash. It stays down until Restart. A simulated node is
// removed from kwok, so its Lease is no longer renewed and its pods stop changing. A real node's processes are killed;
// NODE/COMPONENT kills only its containerd, kubelet or kube-proxy.
func (c *Cluster) Kill(ctx context.Context, name string) error {
	if c.callOwner != nil {
		return c.callOwner(ctx, "kill", nameRequest{name}, nil)
	}
	if p := c.Component(name); p != nil {
		return p.Kill()
	}
	if c.isReal(name) {
		return c.lab.real.kill(ctx, name)
	}
	if err := c.checkSimulated(ctx, name); err != nil {
		return err
	}

	return setSimulated(ctx, c.client(), name, false)
}

// Restart kills a component or node if it is running and starts it again. For etcd and the API server, it waits until
// the API server is ready. If the component was down, the controllers are restarted too, as they would be after losing
// their Lease. Otherwise they would back off for up to a minute.
func (c *Cluster) Restart(ctx context.Context, name string) error {
	if c.callOwner != nil {
		return c.callOwner(ctx, "restart", nameRequest{name}, nil)
	}
	if p := c.Component(name); p != nil {
		return c.restart(ctx, name, p)
	}
	if c.isReal(name) {
		return c.lab.real.restart(ctx, name)
	}
	if err := c.checkSimulated(ctx, name); err != nil {
		return err
	}

	return setSimulated(ctx, c.client(), name, true)
}

func (c *Cluster) restart(ctx context.Context, name string, p *Proc) error {
	wasDown := !p.Running()
	if err := p.Restart(); err != nil {
		return err
	}
	if name != Etcd && name != APIServer {
		return nil
	}
	if err := c.waitFor(ctx, name, c.apiReady); err != nil || !wasDown {
		return err
	}

	for _, controller := range []string{ControllerManager, Scheduler} {
		if p := c.Component(controller); p != nil && p.Running() {
			if err := restartUntilStable(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// restartUntilStable restarts a controller until it keeps running, as a kubelet would. A ready API server may not have
// loaded RBAC yet, and a controller exits when it is denied a permission.
func restartUntilStable(ctx context.Context, p *Proc) error {
	const (
		maxAttempts = 10
		minUptime   = 2 * time.Second
	)
	for range maxAttempts {
		if err := p.Restart(); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(minUptime):
			return nil
		case <-p.Done():
		}
	}

	return p.exitError()
}

// isReal reports whether name (NODE or NODE/COMPONENT) refers to a real node.
func (c *Cluster) isReal(name string) bool {
	node, _, _ := strings.Cut(name, "/")
	return slices.Contains(c.lab.real.names(c.index), node)
}

// checkSimulated returns an error unless name is one of the lab's simulated nodes. For an unknown name, the error lists
// the valid ones.
func (c *Cluster) checkSimulated(ctx context.Context, name string) error {
	nodes := c.simulatedNames()
	if slices.Contains(nodes, name) {
		return nil
	}

	_, err := c.client().CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	switch {
	case err == nil:
		return fmt.Errorf("node %s of cluster %s does not belong to the lab, so the lab cannot kill or restart it", name, c.Name())
	case apierrors.IsNotFound(err):
		return fmt.Errorf("cluster %s has no component or node %q: its components are %v, its nodes %v",
			c.Name(), name, c.Components(), append(c.lab.real.names(c.index), nodes...))
	default:
		return fmt.Errorf("get node %s of cluster %s: %w", name, c.Name(), err)
	}
}

func (c *Cluster) simulatedNames() []string {
	var names []string
	for _, n := range simulatedNodes(c.index, c.opts) {
		names = append(names, n.Name)
	}
	return names
}
