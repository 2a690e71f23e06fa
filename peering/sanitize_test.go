package peering

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/component-helpers/nodedeclaredfeatures/features"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestSanitizeRemoteStatus(t *testing.T) {
	namespaces := func(pairs ...string) (out []v1alpha1.TenantNamespace) {
		for i := 0; i < len(pairs); i += 2 {
			out = append(out, v1alpha1.TenantNamespace{Name: pairs[i], RemoteName: pairs[i+1]})
		}
		return out
	}

	valid := v1alpha1.PeeringStatus{
		Offer:        corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("8"), "nvidia.com/gpu": resource.MustParse("1")},
		NodeLabels:   map[string]string{corev1.LabelArchStable: "arm64", corev1.LabelTopologyRegion: "eu"},
		NodeFeatures: []string{"RestartAllContainersOnContainerExits"},
		Tenant:       &v1alpha1.Tenant{IngressClassName: "public", Namespaces: namespaces("shop", "shop-1f2e", "gone", "gone-1f2e")},
	}

	for name, mutate := range map[string]func(*v1alpha1.PeeringStatus){
		"valid status": func(*v1alpha1.PeeringStatus) {},
		"labels that attract pods": func(s *v1alpha1.PeeringStatus) {
			s.NodeLabels[corev1.LabelHostname] = "db-1"
			s.NodeLabels["node-role.kubernetes.io/control-plane"] = "true"
			s.NodeLabels["node-restriction.kubernetes.io/vault"] = "yes"
		},
		"invalid label value": func(s *v1alpha1.PeeringStatus) { s.NodeLabels[corev1.LabelOSStable] = "not a value" },
		"unsupported, invalid and repeated features": func(s *v1alpha1.PeeringStatus) {
			s.NodeFeatures = append(s.NodeFeatures, "ExtendWebSocketsToKubelet", "no name", s.NodeFeatures[0])
		},
		"negative quantity and invalid resource name": func(s *v1alpha1.PeeringStatus) {
			s.Offer[corev1.ResourceMemory] = resource.MustParse("-1")
			s.Offer["no name"] = resource.MustParse("1")
		},
		"duplicate and invalid namespaces": func(s *v1alpha1.PeeringStatus) {
			s.Tenant.Namespaces = append(s.Tenant.Namespaces,
				namespaces("vault", "shop-1f2e", "shop", "other", "no name", "x", "db", "../x")...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			remote := valid.DeepCopy()
			mutate(remote)
			got := sanitizeRemoteStatus(remote, func(namespace string) bool { return namespace != "gone" })
			if diff := cmp.Diff(&valid, got); diff != "" {
				t.Errorf("status (-want +got):\n%s", diff)
			}
		})
	}
}

// All local namespaces are kept, and at most maxUnknownNamespaces others.
func TestSanitizeRemoteStatus_UnknownNamespaces(t *testing.T) {
	remote := v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{}}
	for i := range 10 * maxUnknownNamespaces {
		remote.Tenant.Namespaces = append(remote.Tenant.Namespaces,
			v1alpha1.TenantNamespace{Name: fmt.Sprintf("n%d", i), RemoteName: fmt.Sprintf("r%d", i)})
	}

	got := sanitizeRemoteStatus(&remote, func(namespace string) bool { return namespace > "n5" })
	local := 0
	for _, ns := range got.Tenant.Namespaces {
		if ns.Name > "n5" {
			local++
		}
	}

	if unknown := len(got.Tenant.Namespaces) - local; unknown != maxUnknownNamespaces || local < maxUnknownNamespaces {
		t.Errorf("got %d local and %d unknown namespaces", local, unknown)
	}
}

// TestSupportedFeatures fails when Kubernetes adds, renames or removes a node feature.
func TestSupportedFeatures(t *testing.T) {
	unsupported := []string{
		"DRANodeAllocatableResources", "DRAOptionalNodeOperations", "ExtendWebSocketsToKubelet",
		"InPlacePodVerticalScalingMemoryBackedVolumes",
	}

	var known []string
	for _, feature := range features.AllFeatures {
		known = append(known, feature.Name())
	}

	slices.Sort(known)
	if diff := cmp.Diff(known, slices.Sorted(slices.Values(append(unsupported, supportedFeatures()...)))); diff != "" {
		t.Errorf("decide whether these features work through a virtual node (-Kubernetes +Spillway):\n%s", diff)
	}
	if !slices.IsSorted(supportedFeatures()) {
		t.Error("supportedFeatures is not sorted, as status.declaredFeatures must be")
	}
}
