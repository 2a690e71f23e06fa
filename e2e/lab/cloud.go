//go:build linux

package lab

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// CloudAudience is a second token audience that the API server of the site realnode.Cloud accepts.
const CloudAudience = "cloud.lab.example"

// cloudPolicy adds the toleration that GKE Autopilot adds to every pod. It needs Kubernetes 1.36.
const cloudPolicy = `apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: tolerate-architecture}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}]
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          [JSONPatch{op: "add", path: "/spec/tolerations/-",
            value: {"key": "kubernetes.io/arch", "operator": "Equal", "value": "amd64", "effect": "NoSchedule"}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: tolerate-architecture}
spec: {policyName: tolerate-architecture}
`

// cloudClasses has the only StorageClass of a new EKS cluster, which is not the default.
const cloudClasses = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: gp2}
provisioner: ` + StorageDriver + `
parameters: {csi.storage.k8s.io/fstype: ext4}
volumeBindingMode: WaitForFirstConsumer
`

// The templates with which kwok scatters addresses over the /19 subnets of the VPC. A subnet has 1024 groups of eight
// addresses. Package realnode uses the first four of each, simulated nodes the fifth, and their pods the next two. An odd
// multiplier permutes the groups.
const (
	// vpcNodeIP numbers a node by its resourceVersion. Addresses repeat after 3072 writes to the cluster.
	vpcNodeIP = `{{ $n := atoi .metadata.resourceVersion }}{{ $host := add (mul (mod (mul $n 613) 1024) 8) 4 }}` +
		`{{ with printf "192.168.%d.%d" (add 96 (mul (mod $n 3) 32) (div $host 256)) (mod $host 256) }}`

	// vpcPodIPs numbers a pod by the address that kwok has allocated. Addresses repeat after 2048 pods.
	vpcPodIPs = `{{ if not .spec.hostNetwork }}` +
		`{{ $pod := splitList "." (index $podIPs 0) }}{{ $n := add (mul (atoi (index $pod 2)) 256) (atoi (index $pod 3)) }}` +
		`{{ $subnet := mul (div (atoi (index (splitList "." (index $hostIPs 0)) 2)) 32) 32 }}` +
		`{{ $host := add (mul (mod (mul $n 613) 1024) 8) 5 (mod (div $n 1024) 2) }}` +
		`{{ $podIPs = list (printf "192.168.%d.%d" (add $subnet (div $host 256)) (mod $host 256)) }}` +
		`{{ end }}{{ with $podIPs }}`
)

// withVPCAddresses changes kwok's stages so that nodes and pods get addresses as from the VPC CNI.
func withVPCAddresses(stages string) string {
	return strings.NewReplacer("{{ with NodeIP }}", vpcNodeIP, "{{ with $podIPs }}", vpcPodIPs).Replace(stages)
}

// withSiteDefaults validates the options of a cluster that has a site, and applies its defaults.
func (c ClusterOptions) withSiteDefaults(inCluster bool) (ClusterOptions, error) {
	switch {
	case c.Site == "":
	case !inCluster || c.Metrics:
		return c, invalid("cluster %s: the host does not reach private nodes, so Spillway must run in pods, and without metrics-server", c.Name)
	case c.simulatedCount() > 0:
		return c, invalid("cluster %s: only Karpenter adds simulated nodes to a private network", c.Name)
	case c.Site == realnode.Cloud && c.InstanceTypes == nil:
		c.InstanceTypes = map[string]corev1.ResourceList{"large": {
			corev1.ResourceCPU: resource.MustParse("2"), corev1.ResourceMemory: resource.MustParse("8Gi"),
			corev1.ResourcePods: resource.MustParse("29"),
		}}
	}
	return c, nil
}

// realNodes returns the cluster's real nodes. In the cloud, they form a managed node group.
func (c ClusterOptions) realNodes() []realnode.Node {
	nodes := make([]realnode.Node, c.Real)
	if c.Site == realnode.Cloud {
		for i := range nodes {
			nodes[i].Labels = map[string]string{"eks.amazonaws.com/nodegroup": "system"}
		}
	}
	return nodes
}

// startCloud installs the mutating policy of the site realnode.Cloud, and starts its load balancer controller.
func (c *Cluster) startCloud(ctx context.Context) error {
	if c.opts.Site != realnode.Cloud {
		return nil
	}
	if err := c.Apply(ctx, []byte(cloudPolicy)); err != nil {
		return fmt.Errorf("cluster %s: install the mutating policy, which needs Kubernetes 1.36: %w", c.Name(), err)
	}

	c.stopLoadBalancers = c.startLoadBalancers(ctx)
	return nil
}

// Allow opens ports, such as udp/5380, in the filter between the nodes of a cluster with the site realnode.Cloud.
func (c *Cluster) Allow(ctx context.Context, ports ...string) error {
	if c.opts.Real == 0 || c.lab.real.plan.Clusters[c.index].Site != realnode.Cloud {
		return fmt.Errorf("cluster %s has no filter between its nodes", c.Name())
	}
	return c.lab.RealNodes().Allow(ctx, ports...)
}
