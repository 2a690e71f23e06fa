// Package portability finds what a pod has at home and would lack in a peer: networks and DNS zones outside the cluster,
// its cloud role, and a name and an address under which others reach it. It reads configuration and not traffic, so its
// findings are warnings. The package is pure.
package portability

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Input is the input of Check. What is unknown may be nil.
type Input struct {
	Pod       *corev1.Pod
	Namespace string // of the pod, which may be a template
	// Peering is the consumer's Peering for the peer. Policy is the one that governs the pod.
	Peering *v1alpha1.Peering
	Policy  *v1alpha1.OffloadPolicy
	// Nodes include the virtual nodes of the peer.
	Nodes []*corev1.Node
	// The objects of the pod's namespace. ConfigMaps and Secrets have their data by name.
	ServiceAccounts     []corev1.ServiceAccount
	Services            []corev1.Service
	ConfigMaps, Secrets map[string]map[string]string
}

// Finding is one thing that a pod lacks in a peer. It never contains a value from a Secret.
type Finding struct {
	Reason string `json:"reason"`
	// Message continues a sentence whose subject is the pod.
	Message string `json:"message"`
	Action  string `json:"action"`
}

// Reasons of a Finding.
const (
	ReasonPrivateAddress = "PrivateAddress"
	ReasonPrivateName    = "PrivateName"
	ReasonCloudIdentity  = v1alpha1.ReasonCloudIdentity
	ReasonHostname       = "Hostname"
	ReasonAliasedPodIP   = "AliasedPodIP"
	ReasonNetworkPolicy  = "NetworkPolicy"
)

// Check returns the findings for a pod in one peer.
func Check(in Input) []Finding {
	var account *corev1.ServiceAccount
	if i := slices.IndexFunc(in.ServiceAccounts, func(a corev1.ServiceAccount) bool { return a.Name == ServiceAccountName(in.Pod) }); i >= 0 {
		account = &in.ServiceAccounts[i]
	}
	return slices.Concat(checkEndpoints(in), CheckIdentity(in.Pod, account), checkHostname(in), checkPodIP(in))
}

// checkPodIP finds a pod that probably tells others its IP, although the two clusters see it under different addresses.
func checkPodIP(in Input) []Finding {
	cidr := aliasedPodCIDR(in.Peering)
	if cidr == "" || !advertisesPodIP(in.Pod) {
		return nil
	}
	return []Finding{{ReasonAliasedPodIP,
		fmt.Sprintf("may advertise its pod IP, which pods on the other side do not reach, because %s has an alias between this cluster and %s",
			cidr, in.Peering.Name),
		"let it advertise its name in a headless Service, or keep its workers in one cluster"}}
}

// aliasedPodCIDR returns a CIDR with pods that one of the clusters sees under an alias, or "".
func aliasedPodCIDR(p *v1alpha1.Peering) string {
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return ""
	}

	find := func(ranges []v1alpha1.NetworkRange, aliases []v1alpha1.Alias) string {
		kind := v1alpha1.RangePods
		if !slices.ContainsFunc(ranges, func(r v1alpha1.NetworkRange) bool { return r.Kind == kind }) {
			kind = v1alpha1.RangeNodes // a flat network
		}

		for _, a := range aliases {
			if a.Range != a.As && slices.Contains(ranges, v1alpha1.NetworkRange{CIDR: a.Range, Kind: kind}) {
				return a.Range
			}
		}
		return ""
	}
	return cmp.Or(find(p.Spec.Tunnel.Remote.Ranges, p.Spec.Tunnel.Aliases), find(p.Status.Tunnel.Local.Ranges, p.Spec.Tunnel.Remote.Aliases))
}

// advertisesPodIP reports whether a pod reads its IP, or belongs to Spark, Ray, Dask or a Kubeflow training job.
func advertisesPodIP(pod *corev1.Pod) bool {
	for _, label := range []string{"spark-role", "ray.io/node-type", "dask.org/component", "training.kubeflow.org/job-name"} {
		if pod.Labels[label] != "" {
			return true
		}
	}
	return anyVariable(pod, func(v corev1.EnvVar) bool {
		return v.ValueFrom != nil && v.ValueFrom.FieldRef != nil && strings.HasPrefix(v.ValueFrom.FieldRef.FieldPath, "status.podIP")
	})
}

func anyVariable(pod *corev1.Pod, matches func(corev1.EnvVar) bool) bool {
	return slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers),
		func(c corev1.Container) bool { return slices.ContainsFunc(c.Env, matches) })
}
