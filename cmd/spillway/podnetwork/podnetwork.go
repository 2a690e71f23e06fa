// Package podnetwork recognises the pod network of a cluster for commands: what it is called, how Spillway knows which pod is on which node, and which
// of its settings is in the way of the tunnel.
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

// plugin is a network plug-in that is recognised.
type plugin struct {
	part, name string // of the name of its DaemonSet, and what people call it
	obstacle   func(context.Context, *cluster.Cluster) (Obstacle, error)
}

// Obstacle is a setting by which packets pass by what the tunnel needs. Empty: there is none.
type Obstacle struct{ What, Fix string }

// plugins has the most special first: GKE's Dataplane V2 is a Cilium, Cilium runs on top of a cloud's plug-in, and Canal has parts of Calico and Flannel.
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

// Scheduled returns the sorted names of the DaemonSets that select a node. A replaced plug-in often stays, with a selector that matches none.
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
	return strings.Contains(strings.ToLower(daemonSet), p.part)
}

func recognise(daemonSets []string) (found plugin, daemonSet string) {
	for _, p := range plugins() {
		if i := slices.IndexFunc(daemonSets, p.matches); i >= 0 {
			return p, daemonSets[i]
		}
	}
	return plugin{}, ""
}

// Name says which network a cluster with these DaemonSets has, and how that is known; empty: none that is known.
func Name(daemonSets []string) string {
	p, set := recognise(daemonSets)
	if set == "" {
		return ""
	}
	return fmt.Sprintf("%s (DaemonSet %s)", p.name, set)
}

// How says who tells which pod is on which node.
func How(source podnet.Source) string {
	return map[podnet.Source]string{
		"":              "the nodes' podCIDRs say where pods are",
		podnet.PodCIDRs: "the nodes' podCIDRs say where pods are",
		podnet.Calico:   "its BlockAffinities say where pods are",
		podnet.Cilium:   "its CiliumNodes say where pods are",
		podnet.OVN:      "an annotation of the nodes says where pods are",
		podnet.Pods:     "only the pods themselves say where they are",
	}[source]
}

// Find returns the first obstacle of any plug-in in the cluster. It skips settings that do not exist or that the user may not read.
func Find(ctx context.Context, c *cluster.Cluster, daemonSets []string) (Obstacle, error) {
	var errs []error
	for _, p := range plugins() {
		if p.obstacle == nil || !slices.ContainsFunc(daemonSets, p.matches) {
			continue
		}
		found, err := p.obstacle(ctx, c)
		if found.What != "" {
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
	if err := read(ctx, c.Kube, "/apis/crd.projectcalico.org/v1/felixconfigurations/default", &felix); err != nil || !felix.Spec.BPFEnabled {
		return Obstacle{}, err
	}
	return Obstacle{
		"Calico's eBPF data plane leads packets past the tables of the host, where the tunnel is",
		"Use its standard data plane: " + c.Flags.Kubectl(`patch felixconfiguration default --type merge -p '{"spec":{"bpfEnabled":false}}'`) + ", and run kube-proxy again.",
	}, nil
}

// ovnObstacle: what pods send to the outside passes by the host unless OVN-Kubernetes is told to route it there.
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
	if err := read(ctx, c.Kube, "/apis/operator.openshift.io/v1/networks/cluster", &network); err != nil || network.Spec.DefaultNetwork.OVN.Gateway.ViaHost {
		return Obstacle{}, err
	}
	return Obstacle{
		"OVN-Kubernetes leads packets past the tables of the host, where the tunnel is",
		"Route them there: " + c.Flags.Kubectl("patch networks.operator.openshift.io cluster --type merge -p",
			`'{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{"gatewayConfig":{"routingViaHost":true}}}}}'`),
	}, nil
}

func read(ctx context.Context, client kubernetes.Interface, path string, into any) error {
	text, err := client.Discovery().RESTClient().Get().AbsPath(path).DoRaw(ctx)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
