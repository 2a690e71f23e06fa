package tenant

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func annotatedPod(key, value string) *corev1.Pod {
	pod := compliantPod(func(*corev1.PodSpec) {})
	pod.Annotations = map[string]string{key: value}
	return pod
}

// cniNamespace returns the namespace of a tenant with this setting and this previous status.
func cniNamespace(t *testing.T, setting v1alpha1.CNIAnnotations, previous *v1alpha1.Tenant) *corev1.Namespace {
	return tenantNamespace("shop", func(want *Tenant) {
		want.share.CNIAnnotations = setting
		if err := new(Tenants).resolveTerms(t.Context(), want, &termsState{classes: &priorityClasses{}}, previous); err != nil {
			t.Fatal(err)
		}
	})
}

// The provider refuses exactly the annotations that the consumer leaves at home.
func TestPolicies_CNIAnnotationKeys(t *testing.T) {
	policies := chartPolicies(t)
	namespace := cniNamespace(t, "", nil)
	for annotation, allowed := range map[string]bool{
		"cni.projectcalico.org/ipv4pools=a":              false,
		"ipam.cilium.io/ip-pool=a":                       false,
		"io.cilium.no-track-port=53":                     false,
		"ipam.antrea.io/ippools=a":                       false,
		"k8s.ovn.org/pod-networks=a":                     false,
		"ovn.kubernetes.io/logical_switch=a":             false,
		"v1.multus-cni.io/default-network=a":             false,
		"ipam.spidernet.io/ippool=a":                     false,
		"vpc.amazonaws.com/pod-eni=a":                    false,
		"k8s.v1.cni.cncf.io/networks=storage, istio-cni": false,
		"k8s.v1.cni.cncf.io/networks=default/istio-cni":  true,
		"kubernetes.io/egress-bandwidth=1M":              true,
		"ingress.cilium.io/force-https=enabled":          true,
		"notcilium.io/pool=a":                            true,
		"cilium.io=a":                                    true,
	} {
		t.Run(annotation, func(t *testing.T) {
			key, value, _ := strings.Cut(annotation, "=")
			pod := annotatedPod(key, value)
			got := validate(t, policies, policyRequest{username: userTenant, object: pod, namespace: namespace})
			if (allowed && got != "") || (!allowed && !strings.Contains(got, key)) {
				t.Errorf("got %q, want allowed: %t", got, allowed)
			}

			twin := translate.Twin(pod, translate.Env{Origin: "id-1", NodeName: "cloud", RemoteNamespace: "shop"})
			if (twin.Annotations[key] == value) != allowed {
				t.Errorf("the twin has the value %q", twin.Annotations[key])
			}
			if got := validate(t, policies, policyRequest{username: userTenant, object: twin, namespace: namespace}); got != "" {
				t.Errorf("the twin is refused: %s", got)
			}
		})
	}
}

func TestPolicies_CNIAnnotationUpdates(t *testing.T) {
	policies := chartPolicies(t)
	plain := compliantPod(func(*corev1.PodSpec) {})
	written := annotatedPod("cni.projectcalico.org/podIP", "10.0.0.1/32")
	changed := annotatedPod("cni.projectcalico.org/podIP", "10.0.0.2/32")
	upgraded := &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Enforced: true}}
	strict := cniNamespace(t, "", nil)

	for name, row := range map[string]struct {
		user          string
		namespace     *corev1.Namespace
		before, after *corev1.Pod
		allowed       bool
	}{
		"added":                                 {userTenant, strict, plain, written, false},
		"changed":                               {userTenant, strict, written, changed, false},
		"removed":                               {userTenant, strict, written, plain, false},
		"kept":                                  {userTenant, strict, written, written, true},
		"by the plugin":                         {"system:serviceaccount:kube-system:calico-cni-plugin", strict, plain, written, true},
		"allowed by the share":                  {userTenant, cniNamespace(t, v1alpha1.CNIAnnotationsAllowed, nil), plain, written, true},
		"an older tenant":                       {userTenant, cniNamespace(t, "", upgraded), plain, written, true},
		"an older tenant, refused by the share": {userTenant, cniNamespace(t, v1alpha1.CNIAnnotationsRefused, upgraded), plain, written, false},
	} {
		t.Run(name, func(t *testing.T) {
			got := validate(t, policies, policyRequest{username: row.user, object: row.after, old: row.before, namespace: row.namespace})
			if (row.allowed && got != "") || (!row.allowed && !strings.Contains(got, "share.cniAnnotations")) {
				t.Errorf("got %q, want allowed: %t", got, row.allowed)
			}
		})
	}
}
