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

// dnsEndpointCRD is ExternalDNS's CRD without its field schemas.
const dnsEndpointCRD = `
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

// testPublicName checks that an exported Service with a public name gets a DNSEndpoint that points to this cluster and
// is weighted by its number of pods. The DNSEndpoint is deleted with the export.
func (x *exchange) testPublicName(t *testing.T) {
	cluster := x.clusters[east]
	client, err := dynamic.NewForConfig(cluster.Config())
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.Apply(t.Context(), []byte(dnsEndpointCRD)); err != nil {
		t.Fatal(err)
	}

	endpoints := client.Resource(clusterset.DNSEndpoints()).Namespace(x.ns)
	framework.Eventually(t, waitTimeout, "the DNSEndpoint CRD is served", func(ctx context.Context) error {
		_, err := endpoints.List(ctx, metav1.ListOptions{})
		return err
	})

	const (
		address = "192.0.2.10"
		name    = "shop.example.com"
	)

	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "public"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
		ExternalIPs: []string{address},
	}}
	if _, err := cluster.Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	exports := x.mcs[east].ServiceExports(x.ns)
	export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: "public",
		Annotations: map[string]string{v1alpha1.AnnotationDNSName: name}}}
	if _, err := exports.Create(t.Context(), export, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	id, err := peeringclient.OwnID(t.Context(), cluster.Kube)
	if err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, name+" points to "+address, func(ctx context.Context) error {
		endpoint, err := endpoints.Get(ctx, "public", metav1.GetOptions{})
		if err != nil {
			return err
		}

		records := clusterset.RecordsOf(endpoint)
		if len(records) != 1 || records[0].DNSName != name || records[0].RecordType != "A" ||
			!slices.Equal(records[0].Targets, []string{address}) ||
			records[0].SetIdentifier != clusterset.Name(id) || clusterset.WeightOf(records) != 1 {
			return fmt.Errorf("got records %+v", records)
		}
		return nil
	})

	if framework.IsLong() { // this subtest compiles ExternalDNS
		t.Run("ExternalDNS", func(t *testing.T) { x.expectExternalDNSRecord(t, east, name, address, clusterset.Name(id)) })
	}
	if err := exports.Delete(t.Context(), "public", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the DNSEndpoint is deleted with the export", func(ctx context.Context) error {
		if _, err := endpoints.Get(ctx, "public", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("the DNSEndpoint still exists: %v", err)
		}
		return nil
	})

	if err := cluster.Kube.CoreV1().Services(x.ns).Delete(t.Context(), "public", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
}
