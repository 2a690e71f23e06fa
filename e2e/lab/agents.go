//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// agentServiceAccount is the ServiceAccount of the agents, in AgentNamespace.
	agentServiceAccount = "spillway-node"
	agentProgram        = "spillwayd"
	gatewayLabel        = "spillway.dev/gateway"
	agentConfig         = "agent.kubeconfig"
)

// AgentLog returns the path of the log of a node's agent. A restart appends to it.
func (l *Lab) AgentLog(node string) string { return filepath.Join(l.dir, "log", node+"-agent.log") }

// StartAgents labels every real node as a gateway and starts an agent on it, as SpillwayOptions.Agents does at startup.
func (l *Lab) StartAgents(ctx context.Context, binary string) error {
	for _, c := range l.clusters {
		if err := c.startAgents(ctx, binary); err != nil {
			return fmt.Errorf("cluster %s: %w", c.Name(), err)
		}
	}
	return nil
}

func (c *Cluster) startAgents(ctx context.Context, binary string) error {
	for _, node := range c.lab.real.names(c.index) {
		label := fmt.Appendf(nil, `{"metadata":{"labels":{%q:""}}}`, gatewayLabel)
		if _, err := c.client().CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("label node %s as a gateway: %w", node, err)
		}
		if err := c.InstallAgent(ctx, node, binary); err != nil {
			return err
		}
		if err := c.StartAgent(ctx, node); err != nil {
			return err
		}
		c.lab.progress("cluster %s: the agent of node %s is running", c.Name(), node)
	}

	return nil
}

// InstallAgent copies the spillwayd binary and a kubeconfig to the real node. The chart must already be applied; see
// InstallSpillway.
func (c *Cluster) InstallAgent(ctx context.Context, node, binary string) error {
	dir := c.lab.RealNodes().Dir(node)
	program, err := os.ReadFile(binary)
	if err != nil {
		return fmt.Errorf("read agent binary: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, agentProgram), program, 0o755); err != nil {
		return fmt.Errorf("install the agent of node %s: %w", node, err)
	}

	// Like a pod's token, this token names the agent's node.
	as, err := c.boundAccess(ctx, AgentNamespace, agentServiceAccount,
		&authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: node})
	if err != nil {
		return err
	}
	return writeKubeconfig(filepath.Join(dir, agentConfig), as)
}

// StartAgent runs `spillwayd node` in all namespaces of a real node. The agent terminates with the node and logs to
// AgentLog.
func (c *Cluster) StartAgent(ctx context.Context, node string) error {
	if err := c.lab.waitForAgentBinary(ctx, node); err != nil {
		return err
	}

	cmd, err := c.lab.RealNodes().Command(context.WithoutCancel(ctx), node, "/node/"+agentProgram, "node", "--node-name", node,
		"--kubeconfig", "/node/"+agentConfig)
	if err != nil {
		return fmt.Errorf("start the agent of node %s: %w", node, err)
	}

	log, err := os.OpenFile(c.lab.AgentLog(node), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the log of the agent of node %s: %w", node, err)
	}
	defer log.Close()

	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the agent of node %s: %w", node, err)
	}

	go func() { _ = cmd.Wait() }() // the agent exits when it or its node is killed
	return nil
}

// waitForAgentBinary waits until the binary is visible on the node. A node mounts its files shortly after it starts.
func (l *Lab) waitForAgentBinary(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	var last error
	err := poll(ctx, 50*time.Millisecond, func(ctx context.Context) (bool, error) {
		cmd, err := l.RealNodes().Command(ctx, node, "test", "-x", "/node/"+agentProgram)
		if err != nil {
			return false, err
		}
		last = cmd.Run()
		return last == nil, nil
	})
	if err != nil {
		return fmt.Errorf("wait for the agent binary on node %s: %w", node, errors.Join(err, last))
	}

	return nil
}
