//go:build linux

package realnode_test

import (
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const blocksCluster = string(realnode.Blocks)

// blocksTunnelAddress checks that a node calls the pods of another from its published tunnel address in the IPPool.
func (c *testLab) blocksTunnelAddress() {
	pods := c.pods[blocksCluster]
	node, err := c.kube[blocksCluster].CoreV1().Nodes().Get(c.Context(), pods[0].Spec.NodeName, metav1.GetOptions{})
	if err != nil {
		c.Fatal(err)
	}

	tunnelAddr := node.Annotations["projectcalico.org/IPv4VXLANTunnelAddr"]
	pools := c.listObjects(blocksCluster, "crd.projectcalico.org", "v1", "ippools")
	pool, _, _ := unstructured.NestedString(pools[0].Object, "spec", "cidr")
	if !netip.MustParsePrefix(pool).Contains(netip.MustParseAddr(tunnelAddr)) {
		c.Errorf("the tunnel address %s is not in the IPPool %s", tunnelAddr, pool)
	}

	conn, err := c.nodes.Dial(c.Context(), node.Name, pods[1].Status.PodIP+":8080")
	if err != nil {
		c.Fatal(err)
	}
	defer conn.Close()

	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if reply, err := io.ReadAll(conn); !strings.Contains(string(reply), "client: "+tunnelAddr+":") {
		c.Errorf("got %q and error %v, want the client %s", reply, err, tunnelAddr)
	}
	c.expectNodeOutput(node.Name, "cat /proc/sys/net/ipv4/conf/veth*/proxy_arp /proc/sys/net/ipv4/conf/veth*/route_localnet | uniq", "1")
	c.expectNodeOutput(node.Name, "ip -o link | grep ': veth' | grep -o 'mtu [0-9]*' | uniq", "mtu 1450")
}

// blocksPacketRules sends a pod's packets to another link of its node, as to a tunnel. They are masqueraded and marked.
// Once the node routes the pod's address elsewhere, they count as spoofed.
func (c *testLab) blocksPacketRules() {
	pod := c.pods[blocksCluster][0]
	node := c.nodePlan(slices.Index(c.names, blocksCluster), pod.Spec.NodeName)
	c.expectNodeOutput(node.Name, fmt.Sprintf(`ip link add probe up arp off type veth peer name sink; ip link set sink up
ip route add 192.0.2.1 dev probe
nft 'add table ip probe; add chain ip probe out { type filter hook postrouting priority 200; }
add rule ip probe out oifname probe ip saddr %s meta mark 0x10000 counter'`, node.Addr), "")
	defer c.expectNodeOutput(node.Name, "ip link delete probe; nft delete table ip probe", "")

	const counted = " | grep -c 'packets [1-9]'"
	_, _ = c.execApp(blocksCluster, pod, "get", "http://192.0.2.1/") // nothing on that link replies
	c.expectNodeOutput(node.Name, "nft list table ip probe"+counted, "1")
	c.expectNodeOutput(node.Name, "nft list chain ip lab arriving"+counted, "0")

	c.expectNodeOutput(node.Name, "ip route prepend "+pod.Status.PodIP+" dev probe", "")
	_, _ = c.execApp(blocksCluster, pod, "get", "http://192.0.2.1/")
	c.expectNodeOutput(node.Name, "nft list chain ip lab arriving"+counted, "1")
}

func (c *testLab) expectNodeOutput(node, script, want string) {
	c.Helper()
	cmd, err := c.nodes.Command(c.Context(), node, "sh", "-c", script)
	if err != nil {
		c.Fatal(err)
	}
	if out, err := cmd.CombinedOutput(); strings.TrimSpace(string(out)) != want {
		c.Errorf("%s: got %q and error %v, want %q", script, out, err, want)
	}
}
