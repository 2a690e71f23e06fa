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

// fitFacts are those of a cluster that has nothing to complain about.
func fitFacts() facts {
	return facts{
		version: "v1.36.3", signer: "kubernetes.io/kubelet-serving", withAgents: true, networks: []string{"kube-flannel-ds"}, ports: agentPorts(nil, nil), agent: amounts("20m", "40Mi", "1"),
		nodes:      []corev1.Node{clustertest.RealNode("a"), clustertest.RealNode("b")},
		podRanges:  []netip.Prefix{netip.MustParsePrefix("10.244.0.0/24")},
		services:   []netip.Prefix{netip.MustParsePrefix("10.96.0.0/12")},
		aliasPools: []netip.Prefix{netip.MustParsePrefix("100.64.0.0/10")},
		namespaces: map[string]corev1.Namespace{},
	}
}

func namespaceOf(name, level string) corev1.Namespace {
	return corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{labelEnforce: level}}}
}

func TestJudgeFacts(t *testing.T) {
	prefix := netip.MustParsePrefix
	for name, row := range map[string]struct {
		edit         func(*facts)
		check, level string
		words        []string // parts of what is said
	}{
		"the newest": {func(*facts) {}, "Kubernetes", console.LevelOK, []string{"v1.36.3"}},
		"the oldest": {func(f *facts) { f.version = "v1.31.0-eks-1" }, "Kubernetes", console.LevelOK, nil},
		"EKS signs for no pods": {func(f *facts) { f.version = "v1.34.1-eks-1" }, "certificates", console.LevelWarning,
			[]string{"--set controller.kubelet.signer=beta.eks.amazonaws.com/app-serving"}},
		"its other signer does": {func(f *facts) { f.version, f.signer = "v1.34.1-eks-1", signerOfEKS }, "certificates", console.LevelOK, nil},
		"too old": {func(f *facts) { f.version = "v1.30.9+k3s1" }, "Kubernetes", console.LevelProblem,
			[]string{"v1.30.9+k3s1 is too old", "Upgrade the cluster to 1.31"}},
		"newer than tested": {func(f *facts) { f.version = "v1.38.0" }, "Kubernetes", console.LevelWarning, []string{"newer than", "1.31 to 1.37"}},
		"a strange version": {func(f *facts) { f.version = "main" }, "Kubernetes", console.LevelWarning, []string{`"main"`}},
		"too few rights": {func(f *facts) { f.missing = []string{"create clusterroles"} }, "rights", console.LevelProblem,
			[]string{"may not create clusterroles", "administrator"}},
		"a release": {func(f *facts) { f.release, f.revision, f.releasedAs = "deployed", 3, "0.2.0" }, "release", console.LevelOK,
			[]string{"0.2.0", "revision 3"}},
		"a failed release": {func(f *facts) { f.release, f.revision = "failed", 3 }, "release", console.LevelWarning,
			[]string{"revision 3 of the release is failed"}},
		"another release":   {func(f *facts) { f.otherRelease = []string{"prod/sw"} }, "release", console.LevelProblem, []string{"prod/sw", "helm uninstall"}},
		"leftovers":         {func(f *facts) { f.leftovers = []string{"CRDs"} }, "release", console.LevelWarning, []string{"CRDs", "taken over"}},
		"leftovers of ours": {func(f *facts) { f.leftovers, f.release = []string{"CRDs"}, "deployed" }, "release", console.LevelOK, nil},
		"a restricted room": {func(f *facts) { f.namespaces[cluster.NodeNamespace] = namespaceOf(cluster.NodeNamespace, "baseline") }, "namespaces",
			console.LevelProblem, []string{"baseline", "host network"}},
		"a privileged room": {func(f *facts) { f.namespaces[cluster.NodeNamespace] = namespaceOf(cluster.NodeNamespace, "privileged") }, "namespaces",
			console.LevelOK, nil},
		"a lax system room": {func(f *facts) { f.namespaces["spillway-system"] = namespaceOf("spillway-system", "privileged") }, "namespaces",
			console.LevelWarning, []string{"level privileged"}},
		"a room that goes": {func(f *facts) {
			f.namespaces["spillway-system"] = corev1.Namespace{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &metav1.Time{Time: time.Unix(1, 0)}}}
		}, "namespaces", console.LevelProblem, []string{"being deleted"}},
		"no nodes": {func(f *facts) { f.nodes = nil }, "nodes", console.LevelWarning, []string{"no Linux node"}},
		"one node": {func(f *facts) { f.nodes = f.nodes[:1] }, "nodes", console.LevelWarning, []string{"one node"}},
		"a sick node": {func(f *facts) { f.nodes = append(f.nodes, clustertest.RealNode("c", clustertest.NotReady)) }, "nodes", console.LevelWarning,
			[]string{"1 node not Ready: c"}},
		"virtual nodes": {func(f *facts) {
			f.nodes = append(f.nodes, clustertest.RealNode("v", clustertest.NotReady, clustertest.Labelled(v1alpha1.LabelPeer, "west")))
		}, "nodes", console.LevelOK, []string{"2 Linux nodes"}},
		"Windows": {func(f *facts) {
			f.nodes = append(f.nodes, clustertest.RealNode("w", func(n *corev1.Node) { n.Status.NodeInfo.OperatingSystem = "windows" }))
		}, "nodes", console.LevelOK, []string{"2 Linux nodes"}},
		"a mainframe": {func(f *facts) {
			f.nodes = append(f.nodes, clustertest.RealNode("z", func(n *corev1.Node) { n.Status.NodeInfo.Architecture = "s390x" }))
		}, "nodes", console.LevelWarning, []string{"z (s390x)", "nodeSelector"}},
		"good kernels": {func(*facts) {}, "kernels", console.LevelOK, []string{"6.8.0"}},
		"a kernel of 2019": {func(f *facts) {
			f.nodes = append(f.nodes, clustertest.RealNode("o", clustertest.Kernel("5.4.0-200-generic")))
		}, "kernels", console.LevelWarning, []string{"o (5.4.0-200-generic)", "no WireGuard in the kernel"}},
		"a kernel of 2020": {func(f *facts) { f.nodes = append(f.nodes, clustertest.RealNode("o", clustertest.Kernel("5.8.1"))) }, "kernels",
			console.LevelWarning, []string{"o (5.8.1)", "nftables"}},
		"kernels unsaid": {func(f *facts) { f.nodes = []corev1.Node{clustertest.RealNode("a", clustertest.Kernel(""))} }, "kernels",
			console.LevelWarning, []string{"1 node does not say"}},
		"Flannel": {func(*facts) {}, "pod network", console.LevelOK, []string{"Flannel"}},
		"Calico": {func(f *facts) { f.networks, f.places.Source = []string{"calico-node"}, podnet.Calico }, "pod network", console.LevelOK,
			[]string{"Calico (DaemonSet calico-node)", "BlockAffinities"}},
		"Cilium past the host": {func(f *facts) {
			f.networks, f.obstacle = []string{"cilium", "cilium-envoy"}, podnetwork.Obstacle{What: "Cilium leads packets past", Fix: "Set it."}
		}, "pod network", console.LevelWarning, []string{"past", "Set it."}},
		"GKE Dataplane V2": {func(f *facts) { f.networks = []string{"anetd", "netd"} }, "pod network", console.LevelOK, []string{"GKE Dataplane V2"}},
		"EKS": {func(f *facts) { f.networks, f.places.Source = []string{"aws-node"}, podnet.Pods }, "pod network", console.LevelOK,
			[]string{"VPC", "only the pods themselves"}},
		"an unknown CNI":    {func(f *facts) { f.networks = []string{"my-net"} }, "pod network", console.LevelWarning, []string{"no known network plug-in", "podCIDRs"}},
		"good ranges":       {func(*facts) {}, "ranges", console.LevelOK, []string{"pods 10.244.0.0/24; Services 10.96.0.0/12"}},
		"no pod ranges":     {func(f *facts) { f.podRanges = nil }, "ranges", console.LevelWarning, []string{"network.podRanges"}},
		"no Service ranges": {func(f *facts) { f.services = nil }, "ranges", console.LevelWarning, []string{"network.serviceRanges"}},
		"pods among Services": {func(f *facts) { f.services = []netip.Prefix{prefix("10.0.0.0/8")} }, "ranges", console.LevelProblem,
			[]string{"10.244.0.0/24 overlaps with the Service range 10.0.0.0/8"}},
		"pods among aliases": {func(f *facts) { f.podRanges = []netip.Prefix{prefix("100.64.1.0/24")} }, "ranges", console.LevelWarning,
			[]string{"100.64.1.0/24 overlaps with 100.64.0.0/10", "network.aliasPools"}},
		"free ports": {func(*facts) {}, "ports", console.LevelOK, []string{"5380, 7947, 9640, 51840"}},
		"a port of a node": {func(f *facts) { f.nodePorts = []takenPort{{51840, corev1.ProtocolUDP, "Service vpn/wg"}} }, "ports",
			console.LevelProblem, []string{"Service vpn/wg has 51840/UDP (the tunnel)", "network.port"}},
		"a port of the host": {func(f *facts) { f.hostPorts = []takenPort{{9640, "", "DaemonSet mon/exp"}} }, "ports", console.LevelProblem,
			[]string{"DaemonSet mon/exp has 9640/TCP"}},
		"a port we do not need": {func(f *facts) { f.nodePorts = []takenPort{{30080, "", "Service a/b"}} }, "ports", console.LevelOK, nil},
		"what may not be seen": {func(f *facts) { f.unread = []string{"you may not list nodes, so that is not checked"} }, "view", console.LevelWarning,
			[]string{"may not list nodes"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := fitFacts()
			row.edit(&f)
			found := findingOf(judgeFacts(f), row.check)
			if found.Level != row.level {
				t.Fatalf("level %q, want %q: %s", found.Level, row.level, found)
			}
			for _, word := range row.words {
				if !strings.Contains(found.String(), word) {
					t.Errorf("%q does not say %q", found, word)
				}
			}
			if found.Level != console.LevelOK && found.Action == "" {
				t.Errorf("%q says not what to do", found)
			}
		})
	}
}

func findingOf(all []console.Finding, check string) console.Finding {
	for _, f := range all {
		if f.Check == check {
			return f
		}
	}
	return console.Finding{}
}

// TestJudgeFacts_Fit shows that a fit cluster has no findings, and that agents are not asked for where there are none.
func TestJudgeFacts_Fit(t *testing.T) {
	for _, f := range judgeFacts(fitFacts()) {
		if f.Level != console.LevelOK {
			t.Errorf("%s: %s", f.Check, f)
		}
	}
	bare := fitFacts()
	bare.withAgents, bare.networks = false, nil
	if f := findingOf(judgeFacts(bare), "pod network"); f.Check != "" {
		t.Errorf("without agents: %s", f)
	}
}

func TestSaid_ValuesBeforeWhatWasFound(t *testing.T) {
	f := fitFacts()
	f.said(map[string]any{"network": map[string]any{"podRanges": []any{"10.1.0.0/16"}, "aliasPools": []any{"198.18.0.0/15"}}})
	if got := joinPrefixes(f.podRanges) + " " + joinPrefixes(f.services) + " " + joinPrefixes(f.aliasPools); got != "10.1.0.0/16 10.96.0.0/12 198.18.0.0/15" {
		t.Error(got)
	}
	ports := agentPorts(map[string]any{"network": map[string]any{"port": int64(4000), "gateways": 2.0}, "node": map[string]any{"httpPort": int64(99)}}, nil)
	for _, number := range []int32{4000, 4001, 99, 7947, 5380} {
		if ports[number] == "" {
			t.Errorf("port %d is not needed: %v", number, ports)
		}
	}
}

// TestTunnelPort_AnUpgradeKeepsIt: a new installation keeps off the port that network plug-ins use.
func TestTunnelPort_AnUpgradeKeepsIt(t *testing.T) {
	earlier := &release.Release{Manifest: "          args:\n            - node\n            - --port=51820\n            - --gossip-port=7947\n"}
	said := map[string]any{"network": map[string]any{"port": int64(4000)}}
	for name, row := range map[string]struct {
		values map[string]any
		had    *release.Release
		want   int32
	}{
		"new":                       {nil, nil, 51840},
		"an upgrade":                {nil, earlier, 51820},
		"said":                      {said, earlier, 4000},
		"an upgrade to agents":      {nil, &release.Release{Manifest: "kind: Deployment\n"}, 51840},
		"a value that says neither": {map[string]any{"network": map[string]any{"port": int64(0)}}, earlier, 51820},
	} {
		if got := tunnelPort(row.values, row.had); got != row.want {
			t.Errorf("%s: port %d, want %d", name, got, row.want)
		}
	}
}
