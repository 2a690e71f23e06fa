//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestRebootEveryNode power-cycles each node of both clusters in turn, and checks that traffic resumes. The short form
// reboots only east's active gateway and another node of west.
func TestRebootEveryNode(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 2)
	env.awaitConnectivity(t, home, away)

	for _, name := range []string{east, west} {
		for _, node := range env.clusters[name].Nodes {
			active := env.slotHolder(t, name) == node
			if active != (name == east) && !framework.IsLong() {
				continue
			}

			env.reboot(t, name, node)
			// in a real cluster, the kubelet restarts the DaemonSet's pod
			if err := env.agents[node].start(t.Context()); err != nil {
				t.Fatal(err)
			}

			framework.Eventually(t, waitTimeout, "the tunnel is up", func(ctx context.Context) error {
				if err := env.clusters[east].tunnelUpIs(true, west)(ctx); err != nil {
					return err
				}
				return env.clusters[west].tunnelUpIs(true, east)(ctx)
			})

			home = env.reenterPods(t, ns, home)
			away = env.reenterPods(t, ns, away)
			for _, h := range home {
				for _, a := range away {
					env.awaitBidirectional(t, h, a)
				}
			}

			if !framework.IsLong() {
				break
			}
		}
	}
}

// reboot power-cycles a node, and waits until its kubelet renews its Lease and the node is Ready.
func (env *testEnv) reboot(t *testing.T, cluster, node string) {
	t.Helper()
	kube := env.clusters[cluster].Kube
	if err := env.clusters[cluster].Kill(t.Context(), node); err != nil {
		t.Fatal(err)
	}

	before, err := kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(t.Context(), node, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := env.clusters[cluster].Restart(t.Context(), node); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, node+" is Ready", func(ctx context.Context) error {
		lease, err := kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, node, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if !before.Spec.RenewTime.Before(lease.Spec.RenewTime) {
			return errors.New("its Lease is not renewed")
		}

		n, err := kube.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{})
		if err != nil {
			return err
		}

		for _, c := range n.Status.Conditions {
			if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue {
				return nil
			}
		}
		return fmt.Errorf("conditions %v", n.Status.Conditions)
	})
}

// reenterPods replaces the callers of pods that a reboot killed, once those pods run again with their new IPs.
func (env *testEnv) reenterPods(t *testing.T, namespace string, old []*caller) []*caller {
	t.Helper()
	out := make([]*caller, len(old))
	for i, c := range old {
		out[i] = c
		if syscall.Kill(c.pid, 0) == nil {
			continue
		}

		var addr netip.Addr
		framework.Eventually(t, waitTimeout, "pod "+c.pod+" runs again", func(ctx context.Context) error {
			pod, err := env.clusters[east].Kube.CoreV1().Pods(namespace).Get(ctx, c.pod, metav1.GetOptions{})
			if err != nil {
				return err
			}

			pid := podPID(c.pod)
			own, err := exec.CommandContext(ctx, "nsenter", "-t", fmt.Sprint(pid), "--net", "ip", "-4", "-o", "addr",
				"show", "eth0").CombinedOutput()
			if pid == 0 || err != nil {
				return fmt.Errorf("process %d: %v %s", pid, err, own)
			}
			if addr, err = netip.ParseAddr(pod.Status.PodIP); err == nil &&
				!strings.Contains(string(own), fmt.Sprintf(".%d/", addr.As4()[3])) {
				err = fmt.Errorf("status says %s, the pod has %s", addr, own) // aliases preserve the last byte
			}

			return err
		})
		out[i] = startCaller(t, c.pod, c.node, addr)
	}

	return out
}

// awaitBidirectional waits until two pods reach each other in both directions.
func (env *testEnv) awaitBidirectional(t testing.TB, home, away *caller) {
	t.Helper()
	env.awaitConnectivity(t, []*caller{home}, []*caller{away})
	provider := strings.TrimPrefix(away.node, "spillway-")
	back := call{Proto: "tcp", To: netip.AddrPortFrom(env.aliasOf(t, provider, east, home.addr), podPort), Size: 3000}
	framework.Eventually(t, waitTimeout, "the offloaded pod reaches the pod at home", func(context.Context) error {
		if a := away.call(back); a.Error != "" {
			return fmt.Errorf("%s → %s: %s", away.pod, home.pod, a.Error)
		}
		return nil
	})
}
