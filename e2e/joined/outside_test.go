//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestFromOutside checks that a client outside all clusters reaches offloaded pods through home: by a NodePort of any
// node, with and without session affinity, and by an external IP.
func TestFromOutside(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "away")
	env.createPods(t, ns, "away", west, 1)
	cmd, err := env.lab.RealNodes().RouterCommand(t.Context(), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}

	outside := &caller{pod: "the external client"}
	outside.start(t, cmd)
	nodes := env.clusterPlan(east).Nodes
	for name, change := range map[string]func(*corev1.ServiceSpec){
		"node-port":   func(*corev1.ServiceSpec) {},
		"affinity":    func(s *corev1.ServiceSpec) { s.SessionAffinity = corev1.ServiceAffinityClientIP },
		"external-ip": func(s *corev1.ServiceSpec) { s.ExternalIPs = []string{nodes[0].Addr.String()} },
	} {
		svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: ns}, Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeNodePort, Selector: map[string]string{"app": "away"}, Ports: []corev1.ServicePort{{Port: podPort}},
		}}
		change(&svc.Spec)
		if svc, err = env.clusters[east].Kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}

		targets := map[string]netip.AddrPort{}
		for _, n := range nodes {
			targets[n.Name] = netip.AddrPortFrom(n.Addr, uint16(svc.Spec.Ports[0].NodePort))
		}

		if len(svc.Spec.ExternalIPs) > 0 {
			targets["external"] = netip.AddrPortFrom(nodes[0].Addr, podPort)
		}

		for via, to := range targets {
			framework.Eventually(t, waitTimeout, name+" through "+via, func(context.Context) error {
				if got := outside.call(call{Proto: "tcp", To: to, Size: 3000}); got.Error != "" {
					return fmt.Errorf("%s: %s", to, got.Error)
				}
				return nil
			})
		}
	}
}
