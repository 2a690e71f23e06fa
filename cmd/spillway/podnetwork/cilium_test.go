package podnetwork

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

func TestFind_CiliumHostRouting(t *testing.T) {
	// Later flags win. Cilium's chart enables IPv6 masquerading even without IPv6.
	const base = "kube-proxy-replacement=true enable-ipv6=false enable-ipv6-masquerade=true "
	for name, row := range map[string]struct {
		daemonSets, namespace, flags string
		want                         bool
	}{
		"iptables masquerading":      {"cilium", "kube-system", "", false},
		"no masquerading":            {"cilium", "kube-system", "enable-ipv4-masquerade=false", true},
		"iptables for IPv6 only":     {"cilium", "kube-system", "enable-ipv4-masquerade=false enable-ipv6=true", false},
		"kube-proxy runs":            {"cilium", "kube-system", "enable-ipv4-masquerade=false kube-proxy-replacement=false", false},
		"legacy host routing":        {"cilium", "kube-system", "enable-ipv4-masquerade=false enable-host-legacy-routing=true", false},
		"strict replacement":         {"cilium", "kube-system", "enable-bpf-masquerade=true kube-proxy-replacement=strict", true},
		"beside aws-node":            {"aws-node cilium", "kube-system", "enable-bpf-masquerade=true", true},
		"beside azure-cns":           {"azure-cns cilium", "kube-system", "enable-bpf-masquerade=true", true},
		"in another namespace":       {"cilium", "cilium", "enable-bpf-masquerade=true", true},
		"a leftover ConfigMap":       {"aws-node", "kube-system", "enable-bpf-masquerade=true", false},
		"GKE without masquerading":   {"anetd", "kube-system", "enable-ipv4-masquerade=false", false},
		"GKE with eBPF masquerading": {"anetd", "kube-system", "enable-bpf-masquerade=true", true},
	} {
		t.Run(name, func(t *testing.T) {
			config := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: row.namespace, Name: ciliumConfigName},
				Data: map[string]string{}}
			for flag := range strings.FieldsSeq(base + row.flags) {
				key, value, _ := strings.Cut(flag, "=")
				config.Data[key] = value
			}

			got, err := Find(t.Context(), &cluster.Cluster{Kube: fake.NewClientset(config)}, strings.Fields(row.daemonSets))
			if err != nil || strings.Contains(got.Fix, row.namespace+"/cilium-config") != row.want {
				t.Errorf("Find() = %+v, %v; want an obstacle: %t", got, err, row.want)
			}
		})
	}
}

func TestName_SeveralPlugins(t *testing.T) {
	on := func(name string, nodes int32) appsv1.DaemonSet {
		return appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: appsv1.DaemonSetStatus{DesiredNumberScheduled: nodes}}
	}
	for want, sets := range map[string][]appsv1.DaemonSet{
		"Cilium (DaemonSet cilium)":            {on("azure-cns", 3), on("cilium-envoy", 3), on("cilium", 3)},
		"Calico (DaemonSet calico-node)":       {on("aws-node", 0), on("calico-node", 3)},
		"the AWS VPC CNI (DaemonSet aws-node)": {on("aws-node", 3), on("cilium", 0)},
	} {
		t.Run(want, func(t *testing.T) {
			if got := Name(Scheduled(sets)); got != want {
				t.Errorf("Name() = %q, want %q", got, want)
			}
		})
	}
}
