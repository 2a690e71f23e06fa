package cluster

import (
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// KubeconfigRef selects a cluster as --kubeconfig and --context do. An empty field means kubectl's default.
//
// Its methods build the commands that the CLI suggests, so that a copied command reaches the same cluster. They join
// their args with spaces and do not quote them.
type KubeconfigRef struct {
	Kubeconfig string
	Context    string
	// Cluster is the [NAMESPACE/]NAME of a Cluster API Cluster. If it is set, it selects the cluster instead of Context,
	// and ManagementContext is the context of Kubeconfig in which that object is read.
	Cluster, ManagementContext string
	// As is the identity to impersonate.
	As Identity
}

// WithContext returns a reference to another context of the same kubeconfig.
func (r KubeconfigRef) WithContext(name string) KubeconfigRef {
	r.Context = name
	return r
}

// Kubectl returns a kubectl command for the cluster. The flags precede args.
func (r KubeconfigRef) Kubectl(args ...string) string {
	return r.withKubeconfigFile(strings.Join(slices.Concat([]string{"kubectl"}, r.flags("--"), args), " "))
}

// Spillway returns a spillway command for the cluster. The flags follow args.
func (r KubeconfigRef) Spillway(args ...string) string {
	return r.withKubeconfigFile(strings.Join(slices.Concat([]string{"spillway"}, args, r.flags("--")), " "))
}

// SpillwayWithRemote returns a spillway command that acts on two clusters.
func (r KubeconfigRef) SpillwayWithRemote(remote KubeconfigRef, args ...string) string {
	if remote.Kubeconfig == r.Kubeconfig {
		remote.Kubeconfig = "" // --remote-kubeconfig defaults to --kubeconfig
	}
	flags := remote.flags("--remote-")
	if remote.Cluster != "" {
		flags = remote.clusterAPIFlags()
	}
	return strings.Join(append([]string{r.Spillway(args...)}, flags...), " ")
}

// ControllerLogs returns the command that prints the log of the cluster's controller.
func (r KubeconfigRef) ControllerLogs() string {
	return r.Kubectl("-n", v1alpha1.SystemNamespace, "logs", "deploy/"+ControllerName)
}

func (r KubeconfigRef) flags(prefix string) []string {
	if r.Cluster != "" {
		return []string{prefix + "kubeconfig", r.kubeconfigFile()}
	}

	var flags []string
	if r.Context != "" {
		flags = append(flags, prefix+"context", shellQuote(r.Context))
	}
	if r.Kubeconfig != "" {
		flags = append(flags, prefix+"kubeconfig", shellQuote(r.Kubeconfig))
	}
	if prefix == "--" { // it applies to both clusters
		flags = append(flags, r.As.flags()...)
	}

	return flags
}

func shellQuote(word string) string {
	if !strings.ContainsAny(word, " '\"$&;|<>()*?`\\") {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
