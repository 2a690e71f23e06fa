//go:build linux

package joined

import (
	"context"
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// dnsEndpoints is the kind of ExternalDNS, without what it says of its fields.
const dnsEndpoints = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dnsendpoints.externaldns.k8s.io
  annotations: {api-approved.kubernetes.io: "unapproved, for a test"}
spec:
  group: externaldns.k8s.io
  scope: Namespaced
  names: {kind: DNSEndpoint, listKind: DNSEndpointList, plural: dnsendpoints, singular: dnsendpoint}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, x-kubernetes-preserve-unknown-fields: true}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
`

// publicName: an exported Service with a public name has a DNSEndpoint that leads to this cluster, as heavy as it has pods. It ends with the export.
func (x *exchange) publicName(t *testing.T) {
	side := x.sides[east]
	client, err := dynamic.NewForConfig(side.Config())
	if err != nil {
		t.Fatal(err)
	}
	if err := side.Apply(t.Context(), []byte(dnsEndpoints)); err != nil {
		t.Fatal(err)
	}
	endpoints := client.Resource(clusterset.DNSEndpoints()).Namespace(x.ns)
	framework.Eventually(t, soon, "the kind is served", func(ctx context.Context) error {
		_, err := endpoints.List(ctx, metav1.ListOptions{})
		return err
	})
	const address, name = "192.0.2.10", "shop.example.com"
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "public"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}}, ExternalIPs: []string{address},
	}}
	if _, err := side.Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	exports := x.mcs[east].ServiceExports(x.ns)
	wish := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: "public", Annotations: map[string]string{v1alpha1.AnnotationDNSName: name}}}
	if _, err := exports.Create(t.Context(), wish, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	id, err := peeringclient.OwnID(t.Context(), side.Kube)
	if err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, name+" leads to "+address, func(ctx context.Context) error {
		have, err := endpoints.Get(ctx, "public", metav1.GetOptions{})
		if err != nil {
			return err
		}
		all := clusterset.RecordsOf(have)
		if len(all) != 1 || all[0].DNSName != name || all[0].RecordType != "A" || !slices.Equal(all[0].Targets, []string{address}) ||
			all[0].SetIdentifier != clusterset.Name(id) || clusterset.WeightOf(all) != 1 {
			return fmt.Errorf("it has %+v", all)
		}
		return nil
	})
	if framework.Long() { // it compiles ExternalDNS
		t.Run("ExternalDNS", func(t *testing.T) { x.readByExternalDNS(t, east, name, address, clusterset.Name(id)) })
	}
	if err := exports.Delete(t.Context(), "public", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the DNSEndpoint ends with the export", func(ctx context.Context) error {
		if _, err := endpoints.Get(ctx, "public", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("it is still there: %v", err)
		}
		return nil
	})
	if err := side.Kube.CoreV1().Services(x.ns).Delete(t.Context(), "public", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
}
