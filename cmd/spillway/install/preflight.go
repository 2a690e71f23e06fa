package install

import (
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	semver "k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// clusterState is the input of the preflight checks. A field that the user may not read keeps its zero value, and
// skipped has an entry for it.
type clusterState struct {
	flags              cluster.KubeconfigRef // for suggested commands
	version            string                // of Kubernetes, for example v1.37.3
	missingPermissions []string              // required permissions that the user lacks
	nodes              []corev1.Node
	cniDaemonSets      []string // names of the DaemonSets that may belong to a CNI plugin
	signer             string   // signer of the kubelet API certificate; empty if the user supplies the certificate
	podCIDRs           []netip.Prefix
	podNetwork         podnet.Network      // pod CIDRs by node
	obstacle           podnetwork.Obstacle // a pod network setting that breaks the tunnel
	serviceCIDRs       []netip.Prefix
	aliasPools         []netip.Prefix
	nodePorts          []usedPort // NodePorts of Services that collide with the agents' ports
	hostPorts          []usedPort // host ports of DaemonSets that collide with the agents' ports
	namespaces         map[string]corev1.Namespace
	releaseStatus      string   // empty if there is no Helm release
	revision           int      // of the release
	chartVersion       string   // of the release
	otherReleases      []string // namespace/name of Spillway releases elsewhere
	leftovers          []string // Spillway objects that exist, with or without a release
	withAgents         bool
	ports              map[int32]string               // host ports that the agents need, with their purpose
	requested          map[string]corev1.ResourceList // sum of pod requests by node
	agentRequests      corev1.ResourceList
	skipped            []string // messages for the checks that lacked permissions

	podIPs             map[string][]netip.Addr // by node, without pods on the host network
	configuredPodCIDRs []netip.Prefix          // network.podRanges of this run
	releasePodCIDRs    []netip.Prefix          // network.podRanges of the installed release
}

// usedPort is a node port that another workload uses.
type usedPort struct {
	number   int32
	protocol corev1.Protocol
	owner    string // kind namespace/name
}

// runChecks returns the finding of each preflight check, most important first.
func runChecks(f clusterState) []console.Finding {
	checks := []func(clusterState) console.Finding{checkKubernetesVersion, checkPermissions, checkRelease,
		checkNamespaces, checkNodes, checkSigner}
	if f.withAgents {
		checks = append(checks, checkKernels, checkCapacity, checkPodNetwork, checkCIDRs, checkPorts)
	}

	var findings []console.Finding
	for _, check := range checks {
		findings = append(findings, check(f))
	}

	for _, message := range f.skipped {
		findings = append(findings, console.Warn("view", "Use a user with that permission, or check it manually.", "%s", message))
	}
	return findings
}

// eksSigner is the signer that accepts pod IPs on EKS. EKS is recognized by its version string.
const eksSigner = "beta.eks.amazonaws.com/app-serving"

// checkSigner checks the signer of the certificate that serves logs and exec for offloaded pods.
func checkSigner(f clusterState) console.Finding {
	const check = "certificates"
	if f.signer == "" {
		return console.Pass(check, "you supply the kubelet API certificate")
	}
	if strings.Contains(f.version, "-eks-") && f.signer != eksSigner {
		return console.Warn(check, "Install with --set controller.kubelet.signer="+eksSigner+", or supply a certificate (docs/reference/kubelet-api.md).",
			"on EKS, the signer %s rejects pod IPs: kubectl logs and exec for pods in a peer would fail", f.signer)
	}
	return console.Pass(check, "%s signs the kubelet API certificate", f.signer)
}

// The supported minor versions of Kubernetes.
const (
	minMinorVersion       = 31
	maxTestedMinorVersion = 37
)

func checkKubernetesVersion(f clusterState) console.Finding {
	const check = "Kubernetes"
	v, err := semver.ParseGeneric(f.version)
	switch {
	case err != nil:
		return console.Warn(check, fmt.Sprintf("Spillway needs 1.%d or newer.", minMinorVersion),
			"cannot parse the API server's version %q", f.version)
	case v.Major() < 1 || (v.Major() == 1 && v.Minor() < minMinorVersion):
		return console.Fail(check, fmt.Sprintf("Upgrade the cluster to 1.%d or newer.", minMinorVersion),
			"Kubernetes %s is too old", f.version)
	case v.Major() > 1 || v.Minor() > maxTestedMinorVersion:
		return console.Warn(check, "Check for a newer version of Spillway.",
			"Kubernetes %s is newer than this Spillway was tested with (1.%d to 1.%d)",
			f.version, minMinorVersion, maxTestedMinorVersion)
	}

	return console.Pass(check, "%s", f.version)
}

func checkPermissions(f clusterState) console.Finding {
	if len(f.missingPermissions) > 0 {
		return console.Fail("rights",
			"Ask an administrator for these permissions (cluster-admin has them all), or use a context that has them.", "you may not %s",
			strings.Join(f.missingPermissions, "; "))
	}
	return console.Pass("rights", "you may create everything in the chart")
}

func checkRelease(f clusterState) console.Finding {
	const check = "release"
	switch {
	case len(f.otherReleases) > 0:
		return console.Fail(check,
			"Remove it with helm uninstall; a cluster can have only one installation, in "+v1alpha1.SystemNamespace+".",
			"Spillway is installed elsewhere: %s", strings.Join(f.otherReleases, ", "))
	case f.releaseStatus == "" && len(f.leftovers) > 0:
		return console.Warn(check, "The release adopts them.", "there is no release, but Spillway objects exist: %s",
			console.JoinMessages(f.leftovers))
	case f.releaseStatus == "":
		return console.Pass(check, "none yet")
	case f.releaseStatus != "deployed":
		return console.Warn(check, "The next revision replaces it.", "revision %d of the release is %s", f.revision, f.releaseStatus)
	}

	return console.Pass(check, "version %s, revision %d", f.chartVersion, f.revision)
}

func checkNamespaces(f clusterState) console.Finding {
	const check = "namespaces"
	for _, name := range []string{v1alpha1.SystemNamespace, cluster.NodeNamespace} {
		namespace, exists := f.namespaces[name]
		level := namespace.Labels[labelEnforce]
		switch {
		case !exists:
		case namespace.DeletionTimestamp != nil:
			return console.Fail(check,
				"Wait until it is gone; `"+f.flags.Kubectl("get namespace", name, "-o yaml")+"` shows what blocks the deletion.",
				"the namespace %s is being deleted", name)
		case name == cluster.NodeNamespace && f.withAgents && level != "" && level != "privileged":
			return console.Fail(check, "Remove the label: "+f.flags.Kubectl("label namespace", name, labelEnforce+"-")+".",
				"the namespace %s admits pods of level %s only, and the agents need the host network", name, level)
		case name == v1alpha1.SystemNamespace && level != "" && level != levelRestricted:
			return console.Warn(check,
				"To restrict it: "+f.flags.Kubectl("label --overwrite namespace", name, labelEnforce+"="+levelRestricted)+".",
				"the namespace %s admits pods of level %s", name, level)
		}
	}

	return console.Pass(check, "%s (Pod Security %s), %s (privileged)", v1alpha1.SystemNamespace, levelRestricted, cluster.NodeNamespace)
}

func checkNodes(f clusterState) console.Finding {
	const check = "nodes"
	nodes := cluster.RealNodes(f.nodes)
	var ready, notReady, unsupported []string
	for i := range nodes {
		node := &nodes[i]
		arch := node.Status.NodeInfo.Architecture
		switch {
		case arch != "" && arch != "amd64" && arch != "arm64":
			unsupported = append(unsupported, fmt.Sprintf("%s (%s)", node.Name, arch))
		case cluster.IsNodeReady(node):
			ready = append(ready, node.Name)
		default:
			notReady = append(notReady, node.Name)
		}
	}

	switch {
	case len(ready) == 0:
		return console.Warn(check, "The installation continues, but Spillway's pods cannot start until one is.",
			"no Linux node with architecture amd64 or arm64 is Ready")
	case len(unsupported) > 0:
		return console.Warn(check,
			"Spillway's pods cannot start there: exclude these nodes with node.nodeSelector and controller.nodeSelector.",
			"the image is for amd64 and arm64, but there are %s", console.JoinMessages(unsupported))
	case len(notReady) > 0:
		return console.Warn(check, "Install may wait for them; --no-wait does not.", "%s not Ready: %s",
			console.Plural(len(notReady), "node"), console.JoinMessages(notReady))
	case len(ready) == 1:
		return console.Warn(check, "Both replicas of the controller run on it: if it fails, there is no failover.", "one node is Ready")
	}

	return console.Pass(check, "%d Linux nodes are Ready", len(ready))
}
