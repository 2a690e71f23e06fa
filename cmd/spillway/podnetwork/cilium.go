package podnetwork

import (
	"context"
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

const ciliumConfigName = "cilium-config"

// ciliumConfig holds the flags of Cilium's agent.
type ciliumConfig struct{ *corev1.ConfigMap }

// readCiliumConfig tries kube-system first, which needs no permission to list ConfigMaps in all namespaces.
func readCiliumConfig(ctx context.Context, client kubernetes.Interface) (ciliumConfig, error) {
	config, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, ciliumConfigName, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return ciliumConfig{config}, err
	}

	list, listErr := client.CoreV1().ConfigMaps(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{FieldSelector: "metadata.name=" + ciliumConfigName})
	switch {
	case listErr != nil:
		return ciliumConfig{}, listErr
	case len(list.Items) == 0:
		return ciliumConfig{}, err
	}
	return ciliumConfig{&list.Items[0]}, nil
}

func (c ciliumConfig) flag(name string, byDefault bool) bool {
	if value, err := strconv.ParseBool(c.Data[name]); err == nil {
		return value
	}
	return byDefault
}

// obstacle reports eBPF host routing, which bypasses netfilter. Cilium uses it unless kube-proxy or masquerading needs
// iptables.
func (c ciliumConfig) obstacle() Obstacle {
	masquerades := func(family string) bool {
		return c.flag("enable-"+family, true) && c.flag("enable-"+family+"-masquerade", true)
	}
	iptablesMasquerade := (masquerades("ipv4") || masquerades("ipv6")) && !c.flag("enable-bpf-masquerade", false)
	replacesKubeProxy := c.flag("kube-proxy-replacement", false) || c.Data["kube-proxy-replacement"] == "strict"
	if iptablesMasquerade || !replacesKubeProxy || c.flag("enable-host-legacy-routing", false) {
		return Obstacle{}
	}

	return Obstacle{
		"Cilium's eBPF host routing bypasses the host's netfilter rules, which the tunnel needs",
		fmt.Sprintf("Set bpf.hostLegacyRouting=true in Cilium's Helm values (enable-host-legacy-routing in ConfigMap %s/%s), and restart its DaemonSet.",
			c.Namespace, ciliumConfigName),
	}
}

func ciliumObstacle(ctx context.Context, c *cluster.Cluster) (Obstacle, error) {
	config, err := readCiliumConfig(ctx, c.Kube)
	if err != nil {
		return Obstacle{}, err
	}
	return config.obstacle(), nil
}

// dataplaneV2Obstacle requires eBPF masquerading as well. The defaults of GKE's build of Cilium are not known, and a
// false obstacle would stop doctor before it probes the path.
func dataplaneV2Obstacle(ctx context.Context, c *cluster.Cluster) (Obstacle, error) {
	config, err := readCiliumConfig(ctx, c.Kube)
	if err != nil || !config.flag("enable-bpf-masquerade", false) {
		return Obstacle{}, err
	}
	return config.obstacle(), nil
}
