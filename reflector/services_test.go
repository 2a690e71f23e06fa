package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func webService() *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "svc-1"}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, ClusterIP: "10.2.0.7", Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80}},
	}}
}

func webSlice(node, address string) *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: "web-abcde", Namespace: "shop", UID: "slice-1", Labels: map[string]string{
			discoveryv1.LabelServiceName: "web", discoveryv1.LabelManagedBy: "endpointslice-controller.k8s.io",
		}},
		AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{address}, NodeName: ptr.To(node)}},
	}
}

// Services of an offloaded namespace are copied even if no pod uses them, and are deleted with the originals. Those of
// other namespaces stay at home.
func TestPair_Services(t *testing.T) {
	elsewhere := webService()
	elsewhere.Namespace = "private"
	runPair(t, objs(webService(), webSlice("home-1", "10.1.2.3"), elsewhere), nil, nil, func(l *testEnv) {
		created := l.writes(l.peer)
		if len(created) != 2 {
			t.Fatalf("writes at the peer: %v", created)
		}
		if err := l.home.DiscoveryV1().EndpointSlices("shop").Delete(t.Context(), "web-abcde", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		l.settle()
		l.writes(l.home)
		l.expectWrites("the endpoints are gone", nil, []string{"delete endpointslices shop-1f2e/web-abcde"})
		l.remove(l.home, "services", "shop", "web")
		l.settle()
		l.expectWrites("the Service is gone", nil, []string{"delete services shop-1f2e/web"})
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
	})
}

// Endpoints on the virtual node are not copied, because the peer finds the twins itself.
func TestPair_ServicesOfTwins(t *testing.T) {
	runPair(t, objs(webService(), webSlice("far", "10.1.2.3")), nil, nil, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create services shop-1f2e/web"})
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
	})
}
