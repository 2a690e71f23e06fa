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

// facts are what was seen of a cluster before an installation. The zero value of a field with an error beside it means that
// it could not be read.
type facts struct {
	flags        cluster.KubeconfigRef // for suggested commands
	version      string                // of Kubernetes, for example v1.37.3
	missing      []string              // rights that the user lacks
	nodes        []corev1.Node
	networks     []string // names of CNIs that seem to be at work
	signer       string   // of the certificate of the kubelet APIs; empty: the user has another
	podRanges    []netip.Prefix
	places       podnet.Network      // where pods are
	obstacle     podnetwork.Obstacle // a setting of the pod network in the way of the tunnel
	services     []netip.Prefix
	aliasPools   []netip.Prefix
	nodePorts    []takenPort // of Services, where the agents listen
	hostPorts    []takenPort // of pods on the host network, where the agents listen
	namespaces   map[string]corev1.Namespace
	release      string   // status of the Helm release; empty: none
	revision     int      // of the release
	releasedAs   string   // version of the chart of the release
	otherRelease []string // releases of Spillway elsewhere: namespace/name
	leftovers    []string // objects of Spillway without a release
	withAgents   bool
	ports        map[int32]string               // of nodes, that the agents need: what for
	used         map[string]corev1.ResourceList // by node: what its pods request
	agent        corev1.ResourceList            // what an agent requests
	unread       []string                       // what the user may not see, for people

	podIPs             map[string][]netip.Addr // by node, without pods on the host network
	configuredPodCIDRs []netip.Prefix          // network.podRanges of this run
	releasePodCIDRs    []netip.Prefix          // network.podRanges of the installed release
}

// takenPort is a port of nodes that something else has.
type takenPort struct {
	number   int32
	protocol corev1.Protocol
	holder   string // kind namespace/name
}

// judgeFacts says what the facts mean for an installation, in the order in which people care. Pure.
func judgeFacts(f facts) []console.Finding {
	checks := []func(facts) console.Finding{judgeVersion, judgeRights, judgeRelease, judgeNamespaces, judgeNodes, judgeSigner}
	if f.withAgents {
		checks = append(checks, judgeKernels, judgeRoom, judgeNetwork, judgeRanges, judgePorts)
	}
	var found []console.Finding
	for _, check := range checks {
		found = append(found, check(f))
	}
	for _, what := range f.unread {
		found = append(found, console.Warn("view", "Use a user that may, or look yourself.", "%s", what))
	}
	return found
}

// signerOfEKS signs for addresses of pods there. EKS says in its version that it is EKS.
const signerOfEKS = "beta.eks.amazonaws.com/app-serving"

// judgeSigner says who signs the certificate with which logs and exec of pods in peers are served.
func judgeSigner(f facts) console.Finding {
	const check = "certificates"
	if f.signer == "" {
		return console.Pass(check, "you supply that of the kubelet APIs of peers")
	}
	if strings.Contains(f.version, "-eks-") && f.signer != signerOfEKS {
		return console.Warn(check, "Install with --set controller.kubelet.signer="+signerOfEKS+", or supply a certificate (docs/kubelet.md).",
			"the signer %s of EKS takes no addresses of pods: kubectl logs and exec of pods in a peer would fail", f.signer)
	}
	return console.Pass(check, "%s signs for the kubelet APIs of peers", f.signer)
}

// Minor versions of Kubernetes that Spillway is made for.
const (
	oldestMinor = 31
	newestMinor = 37
)

func judgeVersion(f facts) console.Finding {
	const check = "Kubernetes"
	v, err := semver.ParseGeneric(f.version)
	switch {
	case err != nil:
		return console.Warn(check, fmt.Sprintf("Spillway needs 1.%d or newer.", oldestMinor), "the API server calls its version %q", f.version)
	case v.Major() < 1 || v.Major() == 1 && v.Minor() < oldestMinor:
		return console.Fail(check, fmt.Sprintf("Upgrade the cluster to 1.%d or newer.", oldestMinor), "Kubernetes %s is too old", f.version)
	case v.Major() > 1 || v.Minor() > newestMinor:
		return console.Warn(check, "Look whether there is a newer Spillway.", "Kubernetes %s is newer than this Spillway was tested with (1.%d to 1.%d)",
			f.version, oldestMinor, newestMinor)
	}
	return console.Pass(check, "%s", f.version)
}

func judgeRights(f facts) console.Finding {
	if len(f.missing) > 0 {
		return console.Fail("rights", "Ask an administrator for them (cluster-admin has them all), or use a context that has them.", "you may not %s",
			strings.Join(f.missing, "; "))
	}
	return console.Pass("rights", "you may create everything in the chart")
}

func judgeRelease(f facts) console.Finding {
	const check = "release"
	switch {
	case len(f.otherRelease) > 0:
		return console.Fail(check, "Remove it with helm uninstall; there is one Spillway in a cluster, in "+v1alpha1.SystemNamespace+".",
			"Spillway is installed elsewhere: %s", strings.Join(f.otherRelease, ", "))
	case f.release == "" && len(f.leftovers) > 0:
		return console.Warn(check, "They are taken over.", "there is no release, but objects of Spillway are there: %s", console.JoinMessages(f.leftovers))
	case f.release == "":
		return console.Pass(check, "none yet")
	case f.release != "deployed":
		return console.Warn(check, "The next revision replaces it.", "revision %d of the release is %s", f.revision, f.release)
	}
	return console.Pass(check, "version %s, revision %d", f.releasedAs, f.revision)
}

func judgeNamespaces(f facts) console.Finding {
	const check = "namespaces"
	for _, name := range []string{v1alpha1.SystemNamespace, cluster.NodeNamespace} {
		namespace, there := f.namespaces[name]
		level := namespace.Labels[labelEnforce]
		switch {
		case !there:
		case namespace.DeletionTimestamp != nil:
			return console.Fail(check, "Wait until it is gone; `"+f.flags.Kubectl("get namespace", name, "-o yaml")+"` says what holds it.",
				"the namespace %s is being deleted", name)
		case name == cluster.NodeNamespace && f.withAgents && level != "" && level != "privileged":
			return console.Fail(check, "Remove the label: "+f.flags.Kubectl("label namespace", name, labelEnforce+"-")+".",
				"the namespace %s admits pods of level %s only, and the agents need the host network", name, level)
		case name == v1alpha1.SystemNamespace && level != "" && level != levelRestrict:
			return console.Warn(check, "It may be stricter: "+f.flags.Kubectl("label --overwrite namespace", name, labelEnforce+"="+levelRestrict)+".",
				"the namespace %s admits pods of level %s", name, level)
		}
	}
	return console.Pass(check, "%s (Pod Security %s), %s (privileged)", v1alpha1.SystemNamespace, levelRestrict, cluster.NodeNamespace)
}

func judgeNodes(f facts) console.Finding {
	const check = "nodes"
	real := cluster.RealNodes(f.nodes)
	var ready, sick, foreign []string
	for i := range real {
		node := &real[i]
		arch := node.Status.NodeInfo.Architecture
		switch {
		case arch != "" && arch != "amd64" && arch != "arm64":
			foreign = append(foreign, fmt.Sprintf("%s (%s)", node.Name, arch))
		case cluster.IsNodeReady(node):
			ready = append(ready, node.Name)
		default:
			sick = append(sick, node.Name)
		}
	}
	switch {
	case len(ready) == 0:
		return console.Warn(check, "Install goes on, but the pods of Spillway start when there is one.",
			"no Linux node of the architectures amd64 and arm64 is Ready")
	case len(foreign) > 0:
		return console.Warn(check, "Pods that go there cannot start: keep Spillway off with node.nodeSelector and controller.nodeSelector.",
			"the image is for amd64 and arm64, but there are %s", console.JoinMessages(foreign))
	case len(sick) > 0:
		return console.Warn(check, "Install may wait for them; --no-wait does not.", "%s not Ready: %s", console.Plural(len(sick), "node"), console.JoinMessages(sick))
	case len(ready) == 1:
		return console.Warn(check, "Both replicas of the controller run on it: when it fails, nobody takes over.", "one node is Ready")
	}
	return console.Pass(check, "%d Linux nodes are Ready", len(ready))
}
