package objects

import (
	"slices"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// Stubs keep what running pods depend on before their objects are loaded.
func TestStubs_KeepDependencies(t *testing.T) {
	var ingress networkingv1.Ingress
	summarizeIngress(&ingress, &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop",
			Annotations: map[string]string{"nginx.ingress.kubernetes.io/auth-secret": "users"}},
		Spec: networkingv1.IngressSpec{TLS: []networkingv1.IngressTLS{{SecretName: "tls"}}},
	})

	if got := translate.IngressSecrets(&ingress); !slices.Equal(got, []string{"tls", "users"}) {
		t.Errorf("the Ingress references the Secrets %v", got)
	}

	var slice discoveryv1.EndpointSlice
	new(Controller).endpointSliceConfig().Summarize(&slice,
		&discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{
			{Addresses: []string{"10.9.0.1"}}, {Addresses: []string{"10.1.0.7"}, NodeName: new("worker")},
		}})
	if got := externalAddresses(&slice); len(got) != 1 || got[0].String() != "10.9.0.1" {
		t.Errorf("the EndpointSlice has the external addresses %v", got)
	}
}
