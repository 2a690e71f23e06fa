//go:build linux

package joined

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/podnet"
)

// networksVariable has the pod networks of the three clusters, if not all have the lab's usual one.
const networksVariable = "SPILLWAY_JOINED_NETWORKS"

// proxyVariable overrides the mode of kube-proxy in all clusters.
const proxyVariable = "SPILLWAY_JOINED_KUBE_PROXY"

// network is that of a cluster; empty: the usual one.
func network(cluster int) realnode.Network {
	if kinds := strings.Split(os.Getenv(networksVariable), ","); cluster < len(kinds) {
		return realnode.Network(kinds[cluster])
	}
	return ""
}

// TestNetworks: the matrix on the networks that people have, each with pods where Node.spec.podCIDRs do not say. Another process runs it, with a lab of
// its own. The first set of networks runs kube-proxy in nftables mode.
func TestNetworks(t *testing.T) {
	framework.NeedsRealNodes(t)
	tests := "TestMatrix|TestHomeAPI|TestPolicies"
	sets := [][]string{{"blocks", "flat", "pools"}}
	if framework.Long() {
		tests += "|TestServices|TestIsolation|TestOpenByPolicy|TestNamesOfHome|TestFromOutside|TestAddressesOfHome"
		sets = append(sets, []string{"blocks", "blocks", "blocks"}, []string{"pools", "pools", "pools"}, []string{"flat", "flat", "flat"})
	}
	for i, set := range sets {
		t.Run(strings.Join(set, ","), func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^("+tests+")$")
			cmd.Env = append(os.Environ(), networksVariable+"="+strings.Join(set, ","))
			if i == 0 {
				cmd.Env = append(cmd.Env, proxyVariable+"="+string(realnode.NFTables))
			}
			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// newBlock: the first pod of home in a block that is new to the gateways is reached from the peer.
func (w *world) newBlock(t *testing.T, namespace string, from *caller) {
	t.Helper()
	ordinary := w.sides[east].Nodes[1]
	block, err := w.lab.Cluster(east).AddBlock(t.Context(), ordinary)
	if err != nil {
		t.Fatal(err)
	}
	pod := w.pods(t, namespace, "late", "", 1, func(pod *corev1.Pod) { pod.Spec.NodeName = ordinary })[0]
	if !block.Contains(pod.addr) {
		t.Fatalf("the pod has the address %s, and the new block is %s", pod.addr, block)
	}
	framework.Eventually(t, soon, "the peer reaches a pod in a new block", func(context.Context) error {
		if a := from.call(call{Proto: "tcp", To: netip.AddrPortFrom(w.seen(t, west, east, pod.addr), podPort), Size: 10, Brief: true}); a.Error != "" {
			return errors.New(a.Error)
		}
		return nil
	})
}

// sources: each cluster knows who tells where its pods are.
func (w *world) sources(t *testing.T) {
	t.Helper()
	told := map[realnode.Network]podnet.Source{"": podnet.PodCIDRs, realnode.Blocks: podnet.Calico, realnode.Pools: podnet.Cilium, realnode.Flat: podnet.Pods,
		realnode.Flannel: podnet.PodCIDRs}
	for i, c := range []struct{ cluster, peering string }{{east, west}, {west, east}, {far, east}} {
		p, err := w.sides[c.cluster].Peerings.Get(t.Context(), c.peering, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if want := string(told[network(i)]); p.Status.Tunnel.PodSource != want {
			t.Errorf("%s with network %q believes %s, want %s", c.cluster, network(i), p.Status.Tunnel.PodSource, want)
		}
	}
}

// hostIPs: pods in peers show the address of their virtual node, but with Cilium at home none: it would send their packets there.
func (w *world) hostIPs(t *testing.T, namespace string, away []*caller) {
	t.Helper()
	for _, a := range away {
		pod, err := w.sides[east].Kube.CoreV1().Pods(namespace).Get(t.Context(), a.pod, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if shows, want := pod.Status.HostIP != "", network(0) != realnode.Pools; shows != want {
			t.Errorf("%s shows the hostIP %q on network %q", a.pod, pod.Status.HostIP, network(0))
		}
	}
}
