package install

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"helm.sh/helm/v3/pkg/release"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// healthyState returns a state that passes all checks.
func healthyState() clusterState {
	return clusterState{
		version: "v1.36.3", signer: "kubernetes.io/kubelet-serving", withAgents: true,
		cniDaemonSets: []string{"kube-flannel-ds"}, ports: agentPorts(nil, nil), agentRequests: resourceList("20m", "40Mi", "1"),
		nodes:        []corev1.Node{clustertest.RealNode("a"), clustertest.RealNode("b")},
		podCIDRs:     []netip.Prefix{netip.MustParsePrefix("10.244.0.0/24")},
		serviceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/12")},
		aliasPools:   []netip.Prefix{netip.MustParsePrefix("100.64.0.0/10")},
		namespaces:   map[string]corev1.Namespace{},
	}
}

func namespaceOf(name, level string) corev1.Namespace {
	return corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{labelEnforce: level}}}
}

func TestRunChecks(t *testing.T) {
	prefix := netip.MustParsePrefix
	for name, row := range map[string]struct {
		edit         func(*clusterState)
		check, level string
		wantParts    []string
	}{
		"the newest": {func(*clusterState) {}, "Kubernetes", console.LevelOK, []string{"v1.36.3"}},
		"the oldest": {func(f *clusterState) { f.version = "v1.31.0-eks-1" }, "Kubernetes", console.LevelOK, nil},
		"EKS with the default signer": {func(f *clusterState) { f.version = "v1.34.1-eks-1" }, "certificates", console.LevelWarning,
			[]string{"--set controller.kubelet.signer=beta.eks.amazonaws.com/app-serving"}},
		"EKS with its own signer": {func(f *clusterState) {
			f.version = "v1.34.1-eks-1"
			f.signer = eksSigner
		},
			"certificates", console.LevelOK, nil},
		"too old": {func(f *clusterState) { f.version = "v1.30.9+k3s1" }, "Kubernetes", console.LevelProblem,
			[]string{"v1.30.9+k3s1 is too old", "Upgrade the cluster to 1.31"}},
		"newer than tested": {func(f *clusterState) { f.version = "v1.38.0" }, "Kubernetes", console.LevelWarning,
			[]string{"newer than", "1.31 to 1.37"}},
		"an invalid version": {func(f *clusterState) { f.version = "main" }, "Kubernetes", console.LevelWarning, []string{`"main"`}},
		"missing permissions": {func(f *clusterState) { f.missingPermissions = []string{"create clusterroles"} },
			"rights", console.LevelProblem,
			[]string{"may not create clusterroles", "administrator"}},
		"a release": {func(f *clusterState) {
			f.releaseStatus = "deployed"
			f.revision = 3
			f.chartVersion = "0.2.0"
		},
			"release", console.LevelOK,
			[]string{"0.2.0", "revision 3"}},
		"a failed release": {func(f *clusterState) {
			f.releaseStatus = "failed"
			f.revision = 3
		}, "release", console.LevelWarning,
			[]string{"revision 3 of the release is failed"}},
		"another release": {func(f *clusterState) { f.otherReleases = []string{"prod/sw"} }, "release",
			console.LevelProblem, []string{"prod/sw", "helm uninstall"}},
		"leftovers": {func(f *clusterState) { f.leftovers = []string{"CRDs"} }, "release",
			console.LevelWarning, []string{"CRDs", "adopts"}},
		"objects of the release": {func(f *clusterState) {
			f.leftovers = []string{"CRDs"}
			f.releaseStatus = "deployed"
		},
			"release", console.LevelOK, nil},
		"a baseline agent namespace": {func(f *clusterState) {
			f.namespaces[cluster.NodeNamespace] = namespaceOf(cluster.NodeNamespace, "baseline")
		}, "namespaces",
			console.LevelProblem, []string{"baseline", "host network"}},
		"a privileged agent namespace": {func(f *clusterState) {
			f.namespaces[cluster.NodeNamespace] = namespaceOf(cluster.NodeNamespace, "privileged")
		}, "namespaces",
			console.LevelOK, nil},
		"a privileged system namespace": {func(f *clusterState) { f.namespaces["spillway-system"] = namespaceOf("spillway-system", "privileged") }, "namespaces",
			console.LevelWarning, []string{"level privileged"}},
		"a terminating namespace": {func(f *clusterState) {
			f.namespaces["spillway-system"] = corev1.Namespace{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &metav1.Time{Time: time.Unix(1, 0)}}}
		}, "namespaces", console.LevelProblem, []string{"being deleted"}},
		"no nodes": {func(f *clusterState) { f.nodes = nil }, "nodes", console.LevelWarning, []string{"no Linux node"}},
		"one node": {func(f *clusterState) { f.nodes = f.nodes[:1] }, "nodes", console.LevelWarning, []string{"one node"}},
		"a NotReady node": {func(f *clusterState) { f.nodes = append(f.nodes, clustertest.RealNode("c", clustertest.NotReady)) },
			"nodes", console.LevelWarning,
			[]string{"1 node not Ready: c"}},
		"virtual nodes": {func(f *clusterState) {
			f.nodes = append(f.nodes, clustertest.RealNode("v", clustertest.NotReady, clustertest.Labelled(v1alpha1.LabelPeer, "west")))
		}, "nodes", console.LevelOK, []string{"2 Linux nodes"}},
		"Windows": {func(f *clusterState) {
			f.nodes = append(f.nodes, clustertest.RealNode("w", func(n *corev1.Node) { n.Status.NodeInfo.OperatingSystem = "windows" }))
		}, "nodes", console.LevelOK, []string{"2 Linux nodes"}},
		"a mainframe": {func(f *clusterState) {
			f.nodes = append(f.nodes, clustertest.RealNode("z", func(n *corev1.Node) { n.Status.NodeInfo.Architecture = "s390x" }))
		}, "nodes", console.LevelWarning, []string{"z (s390x)", "nodeSelector"}},
		"good kernels": {func(*clusterState) {}, "kernels", console.LevelOK, []string{"6.8.0"}},
		"a kernel of 2019": {func(f *clusterState) {
			f.nodes = append(f.nodes, clustertest.RealNode("o", clustertest.Kernel("5.4.0-200-generic")))
		}, "kernels", console.LevelWarning, []string{"o (5.4.0-200-generic)", "no WireGuard in the kernel"}},
		"a kernel of 2020": {func(f *clusterState) {
			f.nodes = append(f.nodes, clustertest.RealNode("o", clustertest.Kernel("5.8.1")))
		}, "kernels",
			console.LevelWarning, []string{"o (5.8.1)", "nftables"}},
		"no kernel version": {func(f *clusterState) { f.nodes = []corev1.Node{clustertest.RealNode("a", clustertest.Kernel(""))} }, "kernels",
			console.LevelWarning, []string{"1 node does not report"}},
		"Flannel": {func(*clusterState) {}, "pod network", console.LevelOK, []string{"Flannel"}},
		"Calico": {func(f *clusterState) {
			f.cniDaemonSets = []string{"calico-node"}
			f.podNetwork.Source = podnet.Calico
		},
			"pod network", console.LevelOK,
			[]string{"Calico (DaemonSet calico-node)", "BlockAffinities"}},
		"Cilium with BPF host routing": {func(f *clusterState) {
			f.cniDaemonSets = []string{"cilium",
				"cilium-envoy"}
			f.obstacle = podnetwork.Obstacle{Message: "Cilium leads packets past", Fix: "Set it."}
		}, "pod network", console.LevelWarning, []string{"past", "Set it."}},
		"GKE Dataplane V2": {func(f *clusterState) { f.cniDaemonSets = []string{"anetd", "netd"} }, "pod network",
			console.LevelOK, []string{"GKE Dataplane V2"}},
		"EKS": {func(f *clusterState) {
			f.cniDaemonSets = []string{"aws-node"}
			f.podNetwork.Source = podnet.Pods
		},
			"pod network", console.LevelOK,
			[]string{"VPC", "pod IPs from the pods' status"}},
		"an unknown CNI": {func(f *clusterState) { f.cniDaemonSets = []string{"my-net"} }, "pod network",
			console.LevelWarning, []string{"no known network plug-in", "podCIDRs"}},
		"valid CIDRs":  {func(*clusterState) {}, "ranges", console.LevelOK, []string{"pods 10.244.0.0/24; Services 10.96.0.0/12"}},
		"no pod CIDRs": {func(f *clusterState) { f.podCIDRs = nil }, "ranges", console.LevelWarning, []string{"network.podRanges"}},
		"no Service CIDRs": {func(f *clusterState) { f.serviceCIDRs = nil }, "ranges", console.LevelWarning,
			[]string{"network.serviceRanges"}},
		"pods overlap Services": {func(f *clusterState) { f.serviceCIDRs = []netip.Prefix{prefix("10.0.0.0/8")} },
			"ranges", console.LevelProblem,
			[]string{"10.244.0.0/24 overlaps with the Service CIDR 10.0.0.0/8"}},
		"pods overlap an alias pool": {func(f *clusterState) { f.podCIDRs = []netip.Prefix{prefix("100.64.1.0/24")} },
			"ranges", console.LevelWarning,
			[]string{"100.64.1.0/24 overlaps with 100.64.0.0/10", "network.aliasPools"}},
		"free ports": {func(*clusterState) {}, "ports", console.LevelOK, []string{"5380, 7947, 9640, 51840"}},
		"a NodePort conflict": {func(f *clusterState) { f.nodePorts = []usedPort{{51840, corev1.ProtocolUDP, "Service vpn/wg"}} }, "ports",
			console.LevelProblem, []string{"Service vpn/wg uses 51840/UDP (the tunnel)", "network.port"}},
		"a host port conflict": {func(f *clusterState) { f.hostPorts = []usedPort{{9640, "", "DaemonSet mon/exp"}} },
			"ports", console.LevelProblem,
			[]string{"DaemonSet mon/exp uses 9640/TCP"}},
		"a port we do not need": {func(f *clusterState) { f.nodePorts = []usedPort{{30080, "", "Service a/b"}} },
			"ports", console.LevelOK, nil},
		"a forbidden request": {func(f *clusterState) { f.skipped = []string{"you may not list nodes, so that is not checked"} },
			"view", console.LevelWarning,
			[]string{"may not list nodes"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthyState()
			row.edit(&f)
			found := findByCheck(runChecks(f), row.check)
			if found.Level != row.level {
				t.Fatalf("level %q, want %q: %s", found.Level, row.level, found)
			}

			for _, part := range row.wantParts {
				if !strings.Contains(found.String(), part) {
					t.Errorf("%q does not contain %q", found, part)
				}
			}

			if found.Level != console.LevelOK && found.Action == "" {
				t.Errorf("%q has no action", found)
			}
		})
	}
}

func findByCheck(all []console.Finding, check string) console.Finding {
	for _, f := range all {
		if f.Check == check {
			return f
		}
	}
	return console.Finding{}
}

// A healthy cluster passes all checks, and the agents' checks are skipped without agents.
func TestRunChecks_HealthyCluster(t *testing.T) {
	for _, f := range runChecks(healthyState()) {
		if f.Level != console.LevelOK {
			t.Errorf("%s: %s", f.Check, f)
		}
	}

	bare := healthyState()
	bare.withAgents = false
	bare.cniDaemonSets = nil
	if f := findByCheck(runChecks(bare), "pod network"); f.Check != "" {
		t.Errorf("without agents: %s", f)
	}
}

func TestApplyValues_OverridesDetectedCIDRs(t *testing.T) {
	f := healthyState()
	f.applyValues(map[string]any{"network": map[string]any{"podRanges": []any{"10.1.0.0/16"}, "aliasPools": []any{"198.18.0.0/15"}}})
	if got := joinPrefixes(f.podCIDRs) + " " + joinPrefixes(f.serviceCIDRs) + " " +
		joinPrefixes(f.aliasPools); got != "10.1.0.0/16 10.96.0.0/12 198.18.0.0/15" {
		t.Error(got)
	}

	ports := agentPorts(map[string]any{"network": map[string]any{"port": int64(4000), "gateways": 2.0},
		"node": map[string]any{"httpPort": int64(99)}}, nil)
	for _, number := range []int32{4000, 4001, 99, 7947, 5380} {
		if ports[number] == "" {
			t.Errorf("port %d is not needed: %v", number, ports)
		}
	}
}

// A new installation avoids the WireGuard port that CNI plugins use, but an upgrade keeps the port it has.
func TestTunnelPort_KeptOnUpgrade(t *testing.T) {
	earlier := &release.Release{Manifest: "          args:\n            - node\n            - --port=51820\n            - --gossip-port=7947\n"}
	configured := map[string]any{"network": map[string]any{"port": int64(4000)}}
	for name, row := range map[string]struct {
		values  map[string]any
		current *release.Release
		want    int32
	}{
		"new":                         {nil, nil, 51840},
		"an upgrade":                  {nil, earlier, 51820},
		"configured":                  {configured, earlier, 4000},
		"an upgrade that adds agents": {nil, &release.Release{Manifest: "kind: Deployment\n"}, 51840},
		"port 0 means unset":          {map[string]any{"network": map[string]any{"port": int64(0)}}, earlier, 51820},
	} {
		t.Run(name, func(t *testing.T) {
			if got := tunnelPort(row.values, row.current); got != row.want {
				t.Errorf("%s: port %d, want %d", name, got, row.want)
			}
		})
	}
}
