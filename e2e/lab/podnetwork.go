//go:build linux

package lab

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// crdTemplate is a CRD in which a pod network publishes its pod CIDRs. The group, kind and fields match upstream;
// validation is omitted.
const crdTemplate = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[3]s.%[1]s}
spec:
  group: %[1]s
  scope: Cluster
  names: {kind: %[4]s, listKind: %[4]sList, plural: %[3]s, singular: %[5]s}
  versions:
  - name: %[2]s
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// networkCRD returns the CRDs for the network's objects, or "" if it has none.
func networkCRD(n realnode.Network) string {
	kind := func(group, version, name string) string {
		singular := strings.ToLower(name)
		plural := singular + "s"
		if stem, ok := strings.CutSuffix(singular, "y"); ok {
			plural = stem + "ies"
		}
		return fmt.Sprintf(crdTemplate, group, version, plural, name, singular)
	}

	switch n {
	case realnode.Blocks:
		return kind("crd.projectcalico.org", "v1", "BlockAffinity") + "---\n" + kind("crd.projectcalico.org", "v1", "IPPool")
	case realnode.Pools:
		return kind("cilium.io", "v2", "CiliumNode")
	}
	return ""
}

// networkObjects returns the objects that publish the pod CIDRs of a cluster's nodes.
func networkObjects(c realnode.ClusterPlan) string {
	var all strings.Builder
	if c.Network == realnode.Blocks {
		fmt.Fprintf(&all, calicoObjects, c.Pods, realnode.PauseImage)
	}

	for _, n := range c.Nodes {
		switch c.Network {
		case realnode.Blocks:
			for _, block := range n.Pods {
				all.WriteString(blockObject(n.Name, block))
			}
		case realnode.Pools:
			all.WriteString(ciliumNode(n))
		}
	}

	return all.String()
}

// calicoObjects are an IPPool, and an idle DaemonSet that is scheduled as Calico's is.
const calicoObjects = `---
apiVersion: crd.projectcalico.org/v1
kind: IPPool
metadata: {name: default-ipv4-ippool}
spec: {cidr: %s, blockSize: 26, vxlanMode: Always, natOutgoing: true, nodeSelector: all(), allowedUses: [Workload, Tunnel]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      hostNetwork: true
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 0
      containers: [{name: calico-node, image: %q, imagePullPolicy: Never}]
`

func blockObject(node string, block netip.Prefix) string {
	name := node + "-" + strings.NewReplacer(".", "-", "/", "-").Replace(block.String())
	return fmt.Sprintf(`---
apiVersion: crd.projectcalico.org/v1
kind: BlockAffinity
metadata: {name: %s}
spec: {node: %s, cidr: %s, state: confirmed, deleted: "false"}
`, name, node, block)
}

func ciliumNode(n realnode.NodePlan) string {
	var cidrs []string
	for _, p := range n.Pods {
		cidrs = append(cidrs, p.String())
	}

	return fmt.Sprintf(`---
apiVersion: cilium.io/v2
kind: CiliumNode
metadata: {name: %s}
spec:
  addresses: [{type: InternalIP, ip: %s}]
  ipam: {podCIDRs: [%s]}
`, n.Name, n.Addr, strings.Join(cidrs, ", "))
}

// publishNetwork creates the objects of the cluster's pod network.
func (c *Cluster) publishNetwork(ctx context.Context) error {
	kind := networkCRD(c.opts.Network)
	if kind == "" {
		return nil
	}

	a, err := newApplier(c.Config())
	if err != nil {
		return err
	}
	if err := a.apply(ctx, []byte(kind)); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	return poll(ctx, 50*time.Millisecond, func(ctx context.Context) (bool, error) {
		a.mapper.Reset() // discovery lags behind the CRD
		err := a.apply(ctx, []byte(networkObjects(c.lab.real.plan.Clusters[c.index])))
		return err == nil, err
	})
}

// AddBlock adds an IPAM block to a running real node, as Calico does when a block is full. The node's next pods get
// addresses from it, and a BlockAffinity records it. It requires the realnode.Blocks network.
func (c *Cluster) AddBlock(ctx context.Context, node string) (netip.Prefix, error) {
	if c.callOwner != nil {
		var block netip.Prefix
		err := c.callOwner(ctx, "blocks", nameRequest{node}, &block)
		return block, err
	}
	if !c.isReal(node) {
		return netip.Prefix{}, invalid("cluster %s has no real node %q", c.Name(), node)
	}

	block, err := c.lab.RealNodes().AddBlock(node, func(block netip.Prefix) error {
		return c.Apply(ctx, []byte(blockObject(node, block)))
	})
	if err != nil {
		return block, fmt.Errorf("add a block to node %s: %w", node, err)
	}
	return block, nil
}
