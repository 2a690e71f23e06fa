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

// networksEnvVar overrides the pod networks of the three clusters, as a comma-separated list.
const networksEnvVar = "SPILLWAY_JOINED_NETWORKS"

// proxyModeEnvVar overrides the mode of kube-proxy in all clusters.
const proxyModeEnvVar = "SPILLWAY_JOINED_KUBE_PROXY"

// podNetwork returns the pod network of the cluster with the given index. Empty means the default.
func podNetwork(cluster int) realnode.Network {
	if kinds := strings.Split(os.Getenv(networksEnvVar), ","); cluster < len(kinds) {
		return realnode.Network(kinds[cluster])
	}
	return ""
}

// TestNetworks reruns tests on common pod networks where Node.spec.podCIDRs does not say where pods are. Each set of
// networks runs in a subprocess with its own lab. The first set runs kube-proxy in nftables mode.
func TestNetworks(t *testing.T) {
	framework.SkipUnlessRealNodes(t)
	tests := "TestMatrix|TestHomeAPI|TestPolicies"
	sets := [][]string{{"blocks", "flat", "pools"}}
	if framework.IsLong() {
		tests += "|TestServices|TestIsolation|TestOpenByPolicy|TestHomeDNS|TestFromOutside|TestHomeAddresses"
		sets = append(sets, []string{"blocks", "blocks", "blocks"}, []string{"pools", "pools", "pools"}, []string{"flat", "flat", "flat"})
	}

	for i, set := range sets {
		t.Run(strings.Join(set, ","), func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^("+tests+")$")
			cmd.Env = append(os.Environ(), networksEnvVar+"="+strings.Join(set, ","))
			if i == 0 {
				cmd.Env = append(cmd.Env, proxyModeEnvVar+"="+string(realnode.NFTables))
			}

			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// expectNewBlockReachable checks that the peer reaches the first pod in an IPAM block that home's gateways have not
// seen before.
func (env *testEnv) expectNewBlockReachable(t *testing.T, namespace string, from *caller) {
	t.Helper()
	worker := env.clusters[east].Nodes[1]
	block, err := env.lab.Cluster(east).AddBlock(t.Context(), worker)
	if err != nil {
		t.Fatal(err)
	}

	pod := env.createPods(t, namespace, "late", "", 1, func(pod *corev1.Pod) { pod.Spec.NodeName = worker })[0]
	if !block.Contains(pod.addr) {
		t.Fatalf("the pod has the address %s, and the new block is %s", pod.addr, block)
	}

	framework.Eventually(t, waitTimeout, "the peer reaches a pod in a new block", func(context.Context) error {
		if a := from.call(call{Proto: "tcp", To: netip.AddrPortFrom(env.aliasOf(t, west, east, pod.addr), podPort),
			Size: 10, Brief: true}); a.Error != "" {
			return errors.New(a.Error)
		}
		return nil
	})
}

// expectPodSources checks that each cluster detected the right source of pod locations for its network.
func (env *testEnv) expectPodSources(t *testing.T) {
	t.Helper()
	sources := map[realnode.Network]podnet.Source{"": podnet.PodCIDRs, realnode.Blocks: podnet.Calico,
		realnode.Pools: podnet.Cilium, realnode.Flat: podnet.Pods,
		realnode.Flannel: podnet.PodCIDRs}
	for i, c := range []struct{ cluster, peering string }{{east, west}, {west, east}, {far, east}} {
		p, err := env.clusters[c.cluster].Peerings.Get(t.Context(), c.peering, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if want := string(sources[podNetwork(i)]); p.Status.Tunnel.PodSource != want {
			t.Errorf("%s with network %q has pod source %s, want %s", c.cluster, podNetwork(i), p.Status.Tunnel.PodSource, want)
		}
	}
}

// expectHostIPs checks that offloaded pods report the virtual node's address as their hostIP. With Cilium at home they
// must report none, because Cilium would route their packets to it.
func (env *testEnv) expectHostIPs(t *testing.T, namespace string, away []*caller) {
	t.Helper()
	for _, a := range away {
		pod, err := env.clusters[east].Kube.CoreV1().Pods(namespace).Get(t.Context(), a.pod, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		hasHostIP := pod.Status.HostIP != ""
		want := podNetwork(0) != realnode.Pools
		if hasHostIP != want {
			t.Errorf("%s shows the hostIP %q on network %q", a.pod, pod.Status.HostIP, podNetwork(0))
		}
	}
}
