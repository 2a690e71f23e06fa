//go:build linux

package realnode

import (
	"fmt"
	"path"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// Names of a node's components, for KillComponent and RestartComponent.
const (
	Containerd = "containerd"
	Kubelet    = "kubelet"
	KubeProxy  = "kube-proxy"
	Policies   = "policies" // only with Cluster.Policies
)

// Images that are preloaded on every node. Pods use them with imagePullPolicy Never or IfNotPresent.
const (
	// AppImage is the test program, see images/app.
	AppImage = "spillway.dev/lab/app:v1"
	// DNSImage is CoreDNS, PauseImage holds the namespaces of pods.
	// the tag matches binaries/go.mod: tools that edit the CoreDNS configuration read it
	DNSImage   = "spillway.dev/lab/coredns:v1.14.7"
	PauseImage = "spillway.dev/lab/pause:v1"
)

// SyncFrequency is the kubelets' pod resync interval. It bounds how long a ConfigMap or Secret update takes to reach a
// running pod's files: SyncFrequency, plus up to 50% jitter in the pod workers, plus their 1s queue poll. With the
// default of one minute, every test of mounted files would wait for 91s.
const SyncFrequency = 10 * time.Second

// clusterDomain is the DNS suffix of the clusters' Services.
const clusterDomain = "cluster.local"

// nodePath returns the path, inside the node, of a file in the node's directory.
func nodePath(name string) string { return path.Join(nodespec.DirInNode, name) }

// criSocket is containerd's socket on each node.
const criSocket = "/run/containerd/containerd.sock"

// containerdConfig returns containerd's configuration. restrict_oom_score_adj is set because runc fails to lower its
// score without CAP_SYS_RESOURCE. NRI is enabled for the NetworkPolicy enforcer, which uses it to learn pod IPs before
// the API server does. Container stats are collected at the kubelet's interval: the default of 1s accounts for a third
// of containerd's work.
func containerdConfig(snapshotter string, policies bool) string {
	nri := `"io.containerd.nri.v1.nri", `
	if policies {
		nri = ""
	}
	return fmt.Sprintf(`version = 3
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = [%s"io.containerd.internal.v1.tracing", "io.containerd.tracing.processor.v1.otlp"]

[grpc]
  address = %q

[plugins."io.containerd.cri.v1.images"]
  snapshotter = %q
  [plugins."io.containerd.cri.v1.images".pinned_images]
    sandbox = %q

[plugins."io.containerd.cri.v1.runtime"]
  restrict_oom_score_adj = true
  stats_collect_period = "10s"
  [plugins."io.containerd.cri.v1.runtime".cni]
    bin_dirs = [%q]
    conf_dir = %q
    use_internal_loopback = true
  [plugins."io.containerd.cri.v1.runtime".containerd]
    default_runtime_name = "runc"
    [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
      [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
        BinaryName = %q
        SystemdCgroup = false
`, nri, criSocket, snapshotter, PauseImage, nodespec.CNIInNode, nodePath("cni.d"), path.Join(nodespec.BinInNode, "runc"))
}

// kubeletConfig returns the kubelet's configuration. The log size limit avoids rotation before a benchmark has read the
// log. The eviction and garbage collection thresholds tolerate a nearly full disk. oomScoreAdj is 0 because lowering it
// requires CAP_SYS_RESOURCE.
func kubeletConfig(c ClusterPlan, n NodePlan, maxPods int32) string {
	status := ""
	if c.StatusInterval > 0 { // the second field would default to the first, and make each check a write
		status = fmt.Sprintf("nodeStatusUpdateFrequency: %s\nnodeStatusReportFrequency: 5m\n", c.StatusInterval)
	}

	return fmt.Sprintf(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: %[1]s
authentication:
  anonymous: {enabled: false}
  webhook: {enabled: true}
  x509: {clientCAFile: %[2]s}
authorization: {mode: Webhook}
cgroupDriver: cgroupfs
clusterDNS: [%[3]s]
clusterDomain: %[4]s
containerLogMaxSize: 256Mi
containerRuntimeEndpoint: unix://%[5]s
evictionHard: {memory.available: 100Mi, nodefs.available: "%[11]d", nodefs.inodesFree: 1%%, imagefs.available: "%[11]d"}
failCgroupV1: false
failSwapOn: false
healthzBindAddress: 127.0.0.1
imageGCHighThresholdPercent: 100
kubeAPIBurst: 400
kubeAPIQPS: 200
makeIPTablesUtilChains: false
maxPods: %[6]d
oomScoreAdj: 0
podCIDR: %[7]s
resolvConf: /etc/resolv.conf
serializeImagePulls: false
syncFrequency: %[10]s
tlsCertFile: %[8]s
tlsPrivateKeyFile: %[9]s
volumePluginDir: /var/lib/kubelet/volume-plugins
`, n.Addr, nodePath("pki/ca.crt"), c.DNS, clusterDomain, criSocket, maxPods, n.PodCIDR, nodePath("pki/serving.crt"),
		nodePath("pki/serving.key"),
		SyncFrequency, evictionThreshold) + status + c.reservedCPUs()
}

// proxyConfig returns kube-proxy's configuration. It leaves the host-wide conntrack limits unchanged, and syncs
// endpoints within 100ms instead of 1s.
func proxyConfig(c ClusterPlan, n NodePlan) string {
	return fmt.Sprintf(`apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: %s}
clusterCIDR: %s
conntrack: {maxPerCore: 0, min: 0, tcpCloseWaitTimeout: 0s, tcpEstablishedTimeout: 0s}
healthzBindAddress: 127.0.0.1:10256
hostnameOverride: %s
metricsBindAddress: 127.0.0.1:10249
mode: %[4]s
%[4]s: {minSyncPeriod: 100ms}
oomScoreAdj: 0
`, nodePath("proxy.kubeconfig"), c.Pods, n.Name, c.KubeProxy)
}

// nodeKubeconfig returns a kubeconfig that authenticates with the files NAME.crt and NAME.key.
func nodeKubeconfig(server, name string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: lab, cluster: {server: %q, certificate-authority: %s}}]
users: [{name: node, user: {client-certificate: %s, client-key: %s}}]
contexts: [{name: lab, context: {cluster: lab, user: node}}]
current-context: lab
`, server, nodePath("pki/ca.crt"), nodePath("pki/"+name+".crt"), nodePath("pki/"+name+".key"))
}

// hostsFile returns a node's /etc/hosts. Its resolv.conf is empty, so names outside the lab do not resolve.
func hostsFile(c ClusterPlan) string {
	text := "127.0.0.1 localhost\n::1 localhost\n"
	for _, other := range c.Nodes {
		text += fmt.Sprintf("%s %s\n", other.Addr, other.Name)
	}
	return text
}

// shadowedSysctls returns the host-wide sysctls that the kubelet would set, with the values that it expects.
func shadowedSysctls() map[string]string {
	return map[string]string{
		"vm/overcommit_memory":      "1",
		"vm/panic_on_oom":           "0",
		"kernel/panic":              "10",
		"kernel/panic_on_oops":      "1",
		"kernel/keys/root_maxkeys":  "1000000",
		"kernel/keys/root_maxbytes": "25000000",
	}
}

// networkSysctls returns the per-namespace sysctls that enable forwarding and allow asymmetric routing, which tunnels
// need.
func networkSysctls() map[string]string {
	return map[string]string{
		"net/ipv4/ip_forward":             "1",
		"net/ipv4/conf/all/rp_filter":     "0",
		"net/ipv4/conf/default/rp_filter": "0",
	}
}

// binaryName returns the file name of a binary for the cluster's Kubernetes release.
func (c ClusterPlan) binaryName(name string) string {
	if c.Release == "" {
		return name
	}
	return name + "@" + c.Release
}

// components returns the processes that a node runs. The kubelet and kube-proxy wait for the API server, because their
// informers would otherwise back off for seconds.
func components(c ClusterPlan, n NodePlan) []nodespec.Component {
	bin := func(name string) string { return path.Join(nodespec.BinInNode, name) }
	all := []nodespec.Component{
		{Name: Containerd, StartsPods: true,
			Args: []string{bin(Containerd), "--config=" + nodePath("containerd.toml"), "--log-level=warn"}},
		{Name: Kubelet, After: nodespec.PhaseAPI, Args: []string{
			bin(c.binaryName(Kubelet)),
			"--config=" + nodePath("kubelet.yaml"),
			"--kubeconfig=" + nodePath("kubelet.kubeconfig"),
			"--hostname-override=" + n.Name,
			"--node-ip=" + n.Addr.String(),
			"--root-dir=/var/lib/kubelet",
		}},
		{Name: KubeProxy, After: nodespec.PhaseAPI, Args: []string{bin(c.binaryName(KubeProxy)), "--config=" + nodePath("proxy.yaml")}},
	}

	if c.Network == Flannel {
		all = append(all, nodespec.Component{Name: string(Flannel), After: nodespec.PhaseAPI, Args: []string{
			bin(string(Flannel)), "--kubeconfig-file=" + nodePath("flannel.kubeconfig"),
			"--net-config-path=" + nodePath("flannel.json"), "--iface=" + nodeDevice,
		}})
	}

	if c.Policies {
		all = append(all, nodespec.Component{Name: Policies, After: nodespec.PhaseAPI, Args: []string{
			bin(Policies), "--kubeconfig=" + nodePath("policies.kubeconfig"), "--pods=" + c.Pods.String(),
		}})
	}
	if c.Storage {
		all = append(all, nodespec.Component{Name: CSIDriver, After: nodespec.PhaseAPI, Args: []string{
			path.Join(helpersInNode, CSIDriver), "node", volumesInNode, n.Name, c.Name,
		}})
	}

	return all
}
