//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const idlePort = 7100

// TestIdleConnections checks that, with Service exchange enabled, idle connections through Services survive a restart
// of all agents in both clusters, and that the server can send first afterwards.
func TestIdleConnections(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t)
	x := &exchange{testEnv: env}
	x.setExchangedNamespaces(t, ns)
	t.Cleanup(func() { x.setExchangedNamespaces(t, "none") })

	home := env.createPods(t, ns, "near", "", 2)
	away := env.createPods(t, ns, "far", west, 1)
	pods := slices.Concat(home, away)
	framework.Eventually(t, waitTimeout, "west sees its own pods through east", func(ctx context.Context) error {
		p, err := env.clusters[east].Peerings.Get(ctx, west, metav1.GetOptions{})
		if err == nil && !slices.ContainsFunc(p.Spec.Tunnel.Remote.SeenRanges,
			func(r string) bool { return netip.MustParsePrefix(r).Contains(away[0].addr) }) {
			err = fmt.Errorf("the seen CIDRs are %v", p.Spec.Tunnel.Remote.SeenRanges)
		}
		return err
	})

	idleStep(t, "listen", pods...)
	for app, clients := range map[string][]*caller{"near": away, "far": home} {
		service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: app}, Spec: corev1.ServiceSpec{
			Selector: map[string]string{"app": app}, Ports: []corev1.ServicePort{{Port: idlePort}},
		}}
		service, err := env.clusters[east].Kube.CoreV1().Services(ns).Create(t.Context(), service, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}

		to := netip.AddrPortFrom(netip.MustParseAddr(service.Spec.ClusterIP), idlePort)
		for _, client := range slices.Repeat(clients, 4) { // to reach the pods of both nodes
			framework.Eventually(t, waitTimeout, client.pod+" connects to Service "+app, func(context.Context) error {
				if got := client.call(call{Proto: "idle", Name: "dial", To: to}); got.Error != "" {
					return errors.New(got.Error)
				}
				return nil
			})
		}
	}

	for _, cluster := range []string{east, west} {
		for _, node := range env.clusters[cluster].Nodes {
			if err := errors.Join(env.agents[node].kill(t.Context()), env.agents[node].start(t.Context())); err != nil {
				t.Fatal(err)
			}
			env.slotHolder(t, cluster)
		}
	}

	framework.Eventually(t, waitTimeout, "the tunnel is up", env.clusters[east].tunnelUpIs(true, west))
	for _, step := range []string{"push", "reply", "confirm"} {
		idleStep(t, step, pods...)
	}
}

func idleStep(t *testing.T, step string, pods ...*caller) {
	t.Helper()
	for _, pod := range pods {
		if got := pod.call(call{Proto: "idle", Name: step}); got.Error != "" {
			t.Fatalf("idle connections of %s, step %s: %s", pod.pod, step, got.Error)
		}
	}
}

// idleConns are the TCP connections of a pod that carry data only on request. They have no keepalives.
type idleConns struct {
	accepted       chan net.Conn
	server, client []net.Conn
}

// do runs one step. "listen", "push" and "confirm" are the server's, "dial" and "reply" the client's.
func (c *idleConns) do(step string, to netip.AddrPort) error {
	switch step {
	case "listen":
		l, err := (&net.ListenConfig{KeepAlive: -1}).Listen(context.Background(), "tcp4", fmt.Sprintf(":%d", idlePort))
		if err == nil {
			c.accepted = make(chan net.Conn, 64)
			go c.accept(l)
		}
		return err
	case "dial":
		conn, err := (&net.Dialer{Timeout: 2 * time.Second, KeepAlive: -1}).Dial("tcp", to.String())
		if err != nil {
			return err
		}
		c.client = append(c.client, conn)
		return receiveByte(conn)
	case "push":
		for len(c.accepted) > 0 {
			c.server = append(c.server, <-c.accepted)
		}
		return sendByte(c.server...)
	case "reply":
		return errors.Join(receiveByte(c.client...), sendByte(c.client...))
	case "confirm":
		return receiveByte(c.server...)
	}

	return fmt.Errorf("unknown step %q", step)
}

func (c *idleConns) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c.accepted <- conn
		_ = sendByte(conn)
	}
}

func sendByte(conns ...net.Conn) error {
	for _, conn := range conns {
		if _, err := conn.Write([]byte{0}); err != nil {
			return err
		}
	}
	return nil
}

func receiveByte(conns ...net.Conn) error {
	for _, conn := range conns {
		_ = conn.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
			return err
		}
	}
	return nil
}
