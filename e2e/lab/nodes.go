//go:build linux

package lab

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	nodeutil "k8s.io/component-helpers/node/util"
)

// podCIDRAllocator splits a cluster's pod CIDR into one /24 per node, by node index. Real nodes come first.
type podCIDRAllocator netip.Prefix

const nodeBits = 24

// node returns the CIDR of node i, or false if the pod CIDR is exhausted.
func (r podCIDRAllocator) node(i int) (netip.Prefix, bool) {
	all := netip.Prefix(r)
	if all.Bits() > nodeBits || i >= 1<<(nodeBits-all.Bits()) {
		return netip.Prefix{}, false
	}
	return netip.PrefixFrom(addTo(all.Addr(), uint32(i)<<(32-nodeBits)), nodeBits), true
}

func addTo(a netip.Addr, n uint32) netip.Addr {
	b := a.As4()
	binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])+n)
	return netip.AddrFrom4(b)
}

// simulatedNodes returns the Node objects for kwok to manage. index is the cluster's index in the lab.
func simulatedNodes(index int, o ClusterOptions) []*corev1.Node {
	cidrs := podCIDRAllocator(netip.MustParsePrefix(o.PodCIDR))
	hosts := netip.AddrFrom4([4]byte{172, 20, byte(index * 4), 0})
	var nodes []*corev1.Node
	for _, g := range o.Simulated {
		for i := range g.Count {
			n := simulatedNode(fmt.Sprintf("%s-%d", g.Prefix, i+1), o.version(), g)
			number := len(nodes)
			n.Status.Addresses = []corev1.NodeAddress{
				{Type: corev1.NodeInternalIP, Address: addTo(hosts, uint32(number+1)).String()},
				{Type: corev1.NodeHostName, Address: n.Name},
			}
			if p, ok := cidrs.node(o.Real + number); ok {
				n.Spec.PodCIDR = p.String()
				n.Spec.PodCIDRs = []string{p.String()}
			}
			nodes = append(nodes, n)
		}
	}

	return nodes
}

// AddNodes creates simulated nodes without addresses, and returns their names. They become Ready shortly afterwards. The
// cluster must have been started with a simulated node or Karpenter.
func (c *Cluster) AddNodes(ctx context.Context, g NodeGroup) (names []string, err error) {
	g = g.withDefaults(c.Name(), len(c.opts.Simulated))
	var nodes []*corev1.Node
	for i := range g.Count {
		names = append(names, fmt.Sprintf("%s-%d", g.Prefix, i+1))
		nodes = append(nodes, simulatedNode(names[i], c.opts.version(), g))
	}
	return names, createNodes(ctx, c.client(), nodes)
}

func simulatedNode(name, version string, g NodeGroup) *corev1.Node {
	labels := map[string]string{
		simulatedLabel:         "true",
		corev1.LabelHostname:   name,
		corev1.LabelOSStable:   "linux",
		corev1.LabelArchStable: runtime.GOARCH,
	}

	for k, v := range g.Labels {
		labels[k] = v
	}

	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels},
		Spec:       corev1.NodeSpec{Taints: g.Taints},
		Status: corev1.NodeStatus{
			Capacity: g.Capacity, Allocatable: g.Capacity,
			NodeInfo: corev1.NodeSystemInfo{
				Architecture: runtime.GOARCH, OperatingSystem: "linux", KubeletVersion: version,
			},
		},
	}
}

// createNodes creates the nodes that do not exist yet.
func createNodes(ctx context.Context, client kubernetes.Interface, nodes []*corev1.Node) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(16)
	for _, n := range nodes {
		g.Go(func() error {
			_, err := client.CoreV1().Nodes().Create(ctx, n, metav1.CreateOptions{})
			if err != nil && !apierrors.IsAlreadyExists(err) {
				return fmt.Errorf("create node %s: %w", n.Name, err)
			}
			return nil
		})
	}

	return g.Wait()
}

// waitUsable waits until count simulated nodes are Ready without a not-ready taint, and
// pods can be created in namespace default (its ServiceAccount is there).
func waitUsable(ctx context.Context, client kubernetes.Interface, count int) error {
	err := poll(ctx, 50*time.Millisecond, func(ctx context.Context) (bool, error) {
		err := checkNamespacesInitialized(ctx, client)
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("wait for the cluster's own controllers: %w", err)
	}

	err = poll(ctx, 100*time.Millisecond, func(ctx context.Context) (bool, error) {
		list, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0", LabelSelector: simulatedLabel})
		if err != nil {
			return false, err
		}
		if ready := countReady(list.Items); ready < count {
			return false, fmt.Errorf("%d of %d are Ready", ready, count)
		}
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("wait for the nodes: %w", err)
	}

	return nil
}

// checkNamespacesInitialized returns an error until the built-in namespaces have their default objects. Tests that
// compare snapshots would otherwise report those objects as changes.
func checkNamespacesInitialized(ctx context.Context, client kubernetes.Interface) error {
	namespaces, err := client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	if len(namespaces.Items) < 4 {
		return fmt.Errorf("%d of the four system namespaces exist", len(namespaces.Items))
	}

	for _, ns := range namespaces.Items {
		if _, err := client.CoreV1().ServiceAccounts(ns.Name).Get(ctx, "default", metav1.GetOptions{}); err != nil {
			return err
		}
		if _, err := client.CoreV1().ConfigMaps(ns.Name).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{}); err != nil {
			return err
		}
	}

	return nil
}

func countReady(nodes []corev1.Node) int {
	n := 0
	for i := range nodes {
		if isNodeReady(&nodes[i]) {
			n++
		}
	}
	return n
}

func isNodeReady(n *corev1.Node) bool {
	for _, t := range n.Spec.Taints {
		if t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable {
			return false
		}
	}
	_, ready := nodeutil.GetNodeCondition(&n.Status, corev1.NodeReady)
	return ready != nil && ready.Status == corev1.ConditionTrue
}

// setSimulated adds a node to kwok or removes it. A removed node's Lease is no longer renewed and its pods stop
// changing, as if its kubelet had died.
func setSimulated(ctx context.Context, client kubernetes.Interface, node string, on bool) error {
	value := "null"
	if on {
		value = `"true"`
	}
	patch := fmt.Sprintf(`{"metadata":{"labels":{%q:%s}}}`, simulatedLabel, value)
	_, err := client.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	if err != nil {
		return fmt.Errorf("patch node %s: %w", node, err)
	}
	return nil
}

// poll calls f until it returns true or ctx is done. If ctx is done, poll returns f's last error, or else the cause of
// ctx.
func poll(ctx context.Context, interval time.Duration, f func(context.Context) (bool, error)) error {
	var last error
	for start := time.Now(); ; {
		ok, err := f(ctx)
		if ok {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			last = err
		}

		select {
		case <-ctx.Done():
			if last == nil {
				last = context.Cause(ctx)
			}
			return last
		// back off, because a long wait suggests a busy machine
		case <-time.After(interval + min(time.Since(start)/20, time.Second/2)):
		}
	}
}
