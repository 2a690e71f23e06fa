// Package podnetwork detects a cluster's network plugin, describes how Spillway maps pod IPs to nodes with it, and
// finds plugin settings that break the tunnel.
package podnetwork

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/podnet"
)

// plugin is a known network plugin.
type plugin struct {
	keyword, name string // substring of the DaemonSet's name, and display name
	obstacle      func(context.Context, *cluster.Cluster) (Obstacle, error)
}

// Obstacle is a plugin setting that makes packets bypass the tunnel. The zero value means that there is none.
type Obstacle struct{ Message, Fix string }

// plugins returns the known plugins, most specific first: GKE Dataplane V2 is based on Cilium, Cilium can run on top of
// a cloud's plugin, and Canal combines Calico and Flannel.
func plugins() []plugin {
	return []plugin{
		{"anetd", "GKE Dataplane V2", dataplaneV2Obstacle},
		{"cilium", "Cilium", ciliumObstacle},
		{"aws-node", "the AWS VPC CNI", nil},
		{"azure-cns", "the Azure CNI", nil},
		{"canal", "Canal", nil},
		{"calico", "Calico", calicoObstacle},
		{"antrea", "Antrea", nil},
		{"flannel", "Flannel", nil},
		{"kindnet", "kindnet", nil},
		{"kube-router", "kube-router", nil},
		{"weave", "Weave", nil},
		{"ovnkube", "OVN-Kubernetes", ovnObstacle},
		{"netd", "GKE's network", nil},
	}
}

// Scheduled returns the sorted names of the DaemonSets that select at least one node. A replaced plugin often stays
// installed with a selector that matches none.
func Scheduled(daemonSets []appsv1.DaemonSet) (names []string) {
	for i := range daemonSets {
		if daemonSets[i].Status.DesiredNumberScheduled > 0 {
			names = append(names, daemonSets[i].Name)
		}
	}
	slices.Sort(names)
	return names
}

func (p plugin) matches(daemonSet string) bool {
	return strings.Contains(strings.ToLower(daemonSet), p.keyword)
}

func detect(daemonSets []string) (found plugin, daemonSet string) {
	for _, p := range plugins() {
		if i := slices.IndexFunc(daemonSets, p.matches); i >= 0 {
			return p, daemonSets[i]
		}
	}
	return plugin{}, ""
}

// Name returns the display name of the plugin among daemonSets and its DaemonSet, or "" if no plugin is known.
func Name(daemonSets []string) string {
	p, set := detect(daemonSets)
	if set == "" {
		return ""
	}
	return fmt.Sprintf("%s (DaemonSet %s)", p.name, set)
}

// DescribeSource describes where Spillway reads the mapping of pod IPs to nodes.
func DescribeSource(source podnet.Source) string {
	return map[podnet.Source]string{
		"":              "pod IPs from the nodes' podCIDRs",
		podnet.PodCIDRs: "pod IPs from the nodes' podCIDRs",
		podnet.Calico:   "pod IPs from BlockAffinities",
		podnet.Cilium:   "pod IPs from CiliumNodes",
		podnet.OVN:      "pod IPs from a node annotation",
		podnet.Pods:     "pod IPs from the pods' status",
	}[source]
}

// Find returns the first obstacle of any plugin in the cluster. It skips settings that do not exist or that the user
// may not read.
func Find(ctx context.Context, c *cluster.Cluster, daemonSets []string) (Obstacle, error) {
	var errs []error
	for _, p := range plugins() {
		if p.obstacle == nil || !slices.ContainsFunc(daemonSets, p.matches) {
			continue
		}

		found, err := p.obstacle(ctx, c)
		if found.Message != "" {
			return found, nil
		}
		if !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
			errs = append(errs, err)
		}
	}

	return Obstacle{}, errors.Join(errs...)
}

// calicoObstacle reports Calico's eBPF data plane, which bypasses netfilter.
func calicoObstacle(ctx context.Context, c *cluster.Cluster) (Obstacle, error) {
	var felix struct {
		Spec struct {
			BPFEnabled bool `json:"bpfEnabled"`
		} `json:"spec"`
	}

	err := getJSON(ctx, c.Kube, "/apis/crd.projectcalico.org/v1/felixconfigurations/default", &felix)
	if apierrors.IsNotFound(err) { // Calico can have its CRDs in either group
		err = getJSON(ctx, c.Kube, "/apis/projectcalico.org/v3/felixconfigurations/default", &felix)
	}
	if err != nil || !felix.Spec.BPFEnabled {
		return Obstacle{}, err
	}

	return Obstacle{
		"Calico's eBPF data plane bypasses the host's netfilter rules, which the tunnel needs",
		"Use its standard data plane: " +
			c.Flags.Kubectl(`patch felixconfiguration default --type merge -p '{"spec":{"bpfEnabled":false}}'`) +
			", and run kube-proxy again.",
	}, nil
}

// ovnObstacle reports that pod egress bypasses the host's network stack, as it does in OVN-Kubernetes unless
// routingViaHost is set.
func ovnObstacle(ctx context.Context, c *cluster.Cluster) (Obstacle, error) {
	var network struct {
		Spec struct {
			DefaultNetwork struct {
				OVN struct {
					Gateway struct {
						ViaHost bool `json:"routingViaHost"`
					} `json:"gatewayConfig"`
				} `json:"ovnKubernetesConfig"`
			} `json:"defaultNetwork"`
		} `json:"spec"`
	}

	if err := getJSON(ctx, c.Kube, "/apis/operator.openshift.io/v1/networks/cluster", &network); err != nil ||
		network.Spec.DefaultNetwork.OVN.Gateway.ViaHost {
		return Obstacle{}, err
	}

	return Obstacle{
		"OVN-Kubernetes bypasses the host's netfilter rules, which the tunnel needs",
		"Route pod traffic through the host: " + c.Flags.Kubectl("patch networks.operator.openshift.io cluster --type merge -p",
			`'{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{"gatewayConfig":{"routingViaHost":true}}}}}'`),
	}, nil
}

func getJSON(ctx context.Context, client kubernetes.Interface, path string, into any) error {
	text, err := client.Discovery().RESTClient().Get().AbsPath(path).DoRaw(ctx)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
