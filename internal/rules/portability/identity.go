package portability

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// identityAnnotations are the annotations by which a cluster grants a cloud role to a ServiceAccount, each with a part of
// the audience of the token that the cloud accepts in its place.
func identityAnnotations() [][2]string {
	return [][2]string{
		{"eks.amazonaws.com/role-arn", "sts.amazonaws.com"},
		{"iam.gke.io/gcp-service-account", "iam.googleapis.com"},
		{"azure.workload.identity/client-id", "api://AzureADTokenExchange"},
	}
}

// IsIdentityAnnotation reports whether CheckIdentity reads an annotation of a ServiceAccount.
func IsIdentityAnnotation(key string) bool {
	return slices.ContainsFunc(identityAnnotations(), func(a [2]string) bool { return a[0] == key })
}

// ServiceAccountName returns the name of a pod's ServiceAccount.
func ServiceAccountName(pod *corev1.Pod) string {
	return cmp.Or(pod.Spec.ServiceAccountName, "default")
}

// CheckIdentity returns a finding if a pod gets a cloud role from the cluster that runs it, because its twin would
// lack that role. A pod that mounts a token for the cloud keeps its role, because its twin gets that token from home.
// account may be nil.
func CheckIdentity(pod *corev1.Pod, account *corev1.ServiceAccount) []Finding {
	source := ""
	for _, a := range identityAnnotations() {
		if account != nil && account.Annotations[a[0]] != "" && !hasToken(pod, a[1]) {
			source = fmt.Sprintf("%s of ServiceAccount %s", a[0], account.Name)
		}
	}

	switch {
	case source != "":
	case pod.Annotations["iam.amazonaws.com/role"] != "":
		source = "iam.amazonaws.com/role"
	case pod.Labels["aadpodidbinding"] != "":
		source = "aadpodidbinding"
	case hasToken(pod, "pods.eks.amazonaws.com"): // only an agent on the nodes at home redeems it
		source = "EKS Pod Identity"
	default:
		return nil
	}

	return []Finding{{ReasonCloudIdentity,
		fmt.Sprintf("loses its cloud role (%s) in a peer, where it runs as the ServiceAccount default", source),
		"let the cloud trust this cluster's issuer, and mount a token for the cloud's audience (docs/guides/cloud-identity.md)"}}
}

func hasToken(pod *corev1.Pod, audience string) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, func(s corev1.VolumeProjection) bool {
			return s.ServiceAccountToken != nil && strings.Contains(s.ServiceAccountToken.Audience, audience)
		})
	})
}
