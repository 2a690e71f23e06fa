//go:build linux

package realnode_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// TestNetworks checks that every network type works, and that the network's own objects describe the pod IPs where
// podCIDRs do not. Each cluster is named after its network. The short form leaves the networks pools and flat to
// TestNetworks in e2e/joined, which also adds a block and enforces policies.
func TestNetworks(t *testing.T) {
	requireRealNodes(t)
	c := &testLab{T: t, kube: map[string]kubernetes.Interface{}, pods: map[string][]corev1.Pod{}}
	var options []lab.ClusterOptions
	for _, network := range framework.ShortOrLong([]realnode.Network{realnode.Blocks, realnode.Flannel}, realnode.Networks()[1:]) {
		c.names = append(c.names, string(network))
		options = append(options, lab.ClusterOptions{Name: string(network), Real: 2, Network: network,
			Policies: network == enforcingNetwork})
	}

	start := time.Now()
	l, err := lab.Up(t.Context(), lab.Options{Progress: logWriter{t}, Clusters: options})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
		t.Logf("everything: %.1f s", time.Since(start).Seconds())
	})

	c.lab = l
	c.nodes = l.RealNodes()
	c.startPods()
	type step struct {
		name string
		run  func(*testLab)
	}

	steps := []step{
		{"PodToPod", (*testLab).podToPod},
		{"NodeToPod", (*testLab).nodeToPod},
		{"ServiceAndDNS", (*testLab).serviceAndDNS},
		{"Outside", (*testLab).egressMasquerade},
		{"AddressesAreWhereTheNetworkSays", (*testLab).podIPAllocation},
		{"TunnelAddress", (*testLab).blocksTunnelAddress},
		{"PacketRules", (*testLab).blocksPacketRules},
	}

	if framework.IsLong() {
		steps = append(steps, step{"Policies", (*testLab).policies}, step{"AddBlock", (*testLab).addBlock},
			step{"Reboot", (*testLab).reboot})
	}

	for _, step := range steps {
		t.Run(step.name, func(t *testing.T) {
			sub := *c
			sub.T = t
			step.run(&sub)
		})
	}
}

// nodeToPod checks that processes on a node reach the pods of all nodes.
func (c *testLab) nodeToPod() {
	for _, name := range c.names {
		for _, from := range c.pods[name] {
			for _, to := range c.pods[name] {
				conn, err := c.nodes.Dial(c.Context(), from.Spec.NodeName, to.Status.PodIP+":8080")
				if err != nil {
					c.Error(err)
					continue
				}
				if err := conn.Close(); err != nil {
					c.Error(err)
				}
			}
		}
	}
}

// egressMasquerade checks that pod traffic to another cluster has the node's address as its source. The responding pod
// is on the target node.
func (c *testLab) egressMasquerade() {
	for i, name := range c.names {
		to := (i + 1) % len(c.names)
		local := appService()
		local.Name = "local"
		local.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal

		service, err := c.kube[c.names[to]].CoreV1().Services("default").Create(c.Context(), local, metav1.CreateOptions{})
		if err != nil {
			c.Fatal(err)
		}

		address := fmt.Sprintf("http://%s:%d/", c.nodes.Plan().Clusters[to].Nodes[0].Addr, service.Spec.Ports[0].NodePort)
		for _, from := range c.pods[name] {
			node := c.nodePlan(i, from.Spec.NodeName)
			c.eventually(2*time.Minute, func() error {
				out, err := c.execApp(name, from, "get", address)
				if err == nil && !strings.Contains(out, "client: "+node.Addr.String()+":") {
					err = fmt.Errorf("%s of %s: %q, want its node's address %s", from.Name, name, out, node.Addr)
				}
				return err
			})
		}
	}
}

func (c *testLab) nodePlan(cluster int, node string) realnode.NodePlan {
	c.Helper()
	nodes := c.nodes.Plan().Clusters[cluster].Nodes
	i := slices.IndexFunc(nodes, func(n realnode.NodePlan) bool { return n.Name == node })
	if i < 0 {
		c.Fatalf("no node %s in %v", node, nodes)
	}
	return nodes[i]
}

// podIPAllocation compares the pod IPs with the podCIDRs, which only Flannel uses, and with the actual CIDRs.
func (c *testLab) podIPAllocation() {
	for i, name := range c.names {
		published := c.publishedPodCIDRs(name)
		for _, pod := range c.pods[name] {
			address := netip.MustParseAddr(pod.Status.PodIP)
			node, err := c.kube[name].CoreV1().Nodes().Get(c.Context(), pod.Spec.NodeName, metav1.GetOptions{})
			if err != nil {
				c.Fatal(err)
			}
			if podCIDR := netip.MustParsePrefix(node.Spec.PodCIDRs[0]); podCIDR.Contains(address) != (name == string(realnode.Flannel)) {
				c.Errorf("%s: pod %s, its node's podCIDR %s", name, address, podCIDR)
			}
			if !inAnyCIDR(address, published[pod.Spec.NodeName]) {
				c.Errorf("%s: pod %s on %s: its network says %v", name, address, pod.Spec.NodeName, published)
			}
			if !inAnyCIDR(address, c.nodePlan(i, pod.Spec.NodeName).Pods) {
				c.Errorf("%s: pod %s on %s: its plan says %v", name, address, pod.Spec.NodeName, c.nodePlan(i, pod.Spec.NodeName))
			}
		}
	}
}

func inAnyCIDR(address netip.Addr, cidrs []netip.Prefix) bool {
	return slices.ContainsFunc(cidrs, func(p netip.Prefix) bool { return p.Contains(address) })
}

// publishedPodCIDRs returns each node's pod CIDRs according to the network's objects. A network without objects has its
// pods in the node CIDR.
func (c *testLab) publishedPodCIDRs(cluster string) map[string][]netip.Prefix {
	c.Helper()
	published := map[string][]netip.Prefix{}
	add := func(node string, cidrs ...string) {
		for _, r := range cidrs {
			published[node] = append(published[node], netip.MustParsePrefix(r))
		}
	}

	switch realnode.Network(cluster) {
	case realnode.Blocks:
		for _, o := range c.listObjects(cluster, "crd.projectcalico.org", "v1", "blockaffinities") {
			spec, _, _ := unstructured.NestedStringMap(o.Object, "spec")
			if spec["state"] != "confirmed" || spec["deleted"] != "false" {
				c.Errorf("block %s: %v", o.GetName(), spec)
			}
			add(spec["node"], spec["cidr"])
		}
	case realnode.Pools:
		for _, o := range c.listObjects(cluster, "cilium.io", "v2", "ciliumnodes") {
			cidrs, _, _ := unstructured.NestedStringSlice(o.Object, "spec", "ipam", "podCIDRs")
			add(o.GetName(), cidrs...)
		}
	case realnode.Flannel:
		c.flannelRoutes(add)
	default:
		for _, n := range c.nodes.Plan().Clusters[slices.Index(c.names, cluster)].Nodes {
			add(n.Name, netip.PrefixFrom(n.Addr, 24).Masked().String())
		}
	}

	return published
}

// flannelRoutes reads the routes that Flannel installed on the nodes.
func (c *testLab) flannelRoutes(add func(node string, cidrs ...string)) {
	c.Helper()
	nodes := c.nodes.Plan().Clusters[slices.Index(c.names, string(realnode.Flannel))].Nodes
	for i, n := range nodes {
		show, err := c.nodes.Command(c.Context(), nodes[1-i].Name, "ip", "route", "show", "dev", "flannel.1")
		if err != nil {
			c.Fatal(err)
		}

		out, err := show.Output()
		if err != nil {
			c.Fatal(err)
		}

		to, _, _ := strings.Cut(string(out), " ")
		add(n.Name, to)
	}
}

func (c *testLab) listObjects(cluster, group, version, resource string) []unstructured.Unstructured {
	c.Helper()
	client, err := dynamic.NewForConfig(c.lab.Cluster(cluster).Config())
	if err != nil {
		c.Fatal(err)
	}

	list, err := client.Resource(schema.GroupVersionResource{Group: group, Version: version, Resource: resource}).List(c.Context(),
		metav1.ListOptions{})
	if err != nil {
		c.Fatal(err)
	}
	return list.Items
}

// addBlock adds a block the way a separate process would. The next pod must get an IP in the new block and be
// reachable.
func (c *testLab) addBlock() {
	name := string(realnode.Blocks)
	node := c.pods[name][0].Spec.NodeName
	other := c.pods[name][1]
	ctx, stop := context.WithCancel(c.Context())
	served := make(chan error, 1)
	ready := make(chan struct{})
	go func() { served <- c.lab.Serve(ctx, func() { close(ready) }) }()
	defer func() {
		stop()
		if err := <-served; err != nil {
			c.Error(err)
		}
	}()

	select {
	case <-ready:
	case err := <-served:
		served <- nil
		c.Fatal(err)
	}

	attached, err := lab.Attach(c.lab.Name())
	if err != nil {
		c.Fatal(err)
	}

	block, err := attached.Cluster(name).AddBlock(c.Context(), node)
	if err != nil {
		c.Fatal(err)
	}
	if published := c.publishedPodCIDRs(name); !slices.Contains(published[node], block) || len(published[node]) != 2 {
		c.Errorf("%s has block %s, but the network says %v", node, block, published)
	}
	if _, err := attached.Cluster(string(realnode.Flat)).AddBlock(c.Context(), "flat-real-1"); err == nil ||
		!strings.Contains(err.Error(), "network flat") {
		c.Errorf("a block in a flat network: %v", err)
	}

	pod := c.startPod(name, node, "next")
	if !block.Contains(netip.MustParseAddr(pod.Status.PodIP)) {
		c.Errorf("the next pod has address %s, want one of %s", pod.Status.PodIP, block)
	}
	c.expectOutput(name, other, []string{"pod: next"}, "get", "http://"+pod.Status.PodIP+":8080/")
}

// startPod starts another app pod on a node, with the label app set to its name.
func (c *testLab) startPod(cluster, node, name string) corev1.Pod {
	c.Helper()
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}},
		Spec: appDaemonSet().Spec.Template.Spec}
	pod.Spec.NodeName = node
	if _, err := c.kube[cluster].CoreV1().Pods("default").Create(c.Context(), pod, metav1.CreateOptions{}); err != nil {
		c.Fatal(err)
	}
	return c.waitPods(cluster, "app="+name, 1)[0]
}

// reboot restarts one node of each cluster and checks that its pods recover and are reachable.
func (c *testLab) reboot() {
	g, ctx := errgroup.WithContext(c.Context())
	for _, name := range c.names {
		g.Go(func() error { return c.lab.Cluster(name).Restart(ctx, c.pods[name][0].Spec.NodeName) })
	}
	if err := g.Wait(); err != nil {
		c.Fatal(err)
	}
	for _, name := range c.names {
		c.waitForPodRecovery(name, c.pods[name][0], c.pods[name][1])
	}
}
