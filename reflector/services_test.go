package reflector

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/objects"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func webService() *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "svc-1"}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, ClusterIP: "10.2.0.7", Selector: map[string]string{"app": "web"},
		Ports: []corev1.ServicePort{{Port: 80}},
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
	runPair(t, objs(webService(), webSlice("home-1", "10.1.2.3"), elsewhere), nil, nil, func(env *testEnv) {
		created := env.writes(env.peer)
		if len(created) != 2 {
			t.Fatalf("writes at the peer: %v", created)
		}
		if err := env.home.DiscoveryV1().EndpointSlices("shop").Delete(t.Context(), "web-abcde", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		env.settle()
		env.writes(env.home)
		env.expectWrites("the endpoints are gone", nil, []string{"delete endpointslices shop-1f2e/web-abcde"})
		env.remove(env.home, "services", "shop", "web")
		env.settle()
		env.expectWrites("the Service is gone", nil, []string{"delete services shop-1f2e/web"})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
	})
}

// Endpoints on the virtual node are not copied, because the peer finds the twins itself.
func TestPair_ServicesOfTwins(t *testing.T) {
	runPair(t, objs(webService(), webSlice("far", "10.1.2.3")), nil, nil, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create services shop-1f2e/web"})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
	})
}

// The copy of a Service gets home's cluster IP if the peer can allocate it. If the IP is outside the peer's Service
// CIDR, it is recorded in an annotation. If it is taken, the user gets an Event.
func TestPair_ServiceAddress(t *testing.T) {
	const home = "10.96.0.7"
	local := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "svc-1"},
		Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: home, ClusterIPs: []string{home},
			Ports: []corev1.ServicePort{{Port: 80}}}}
	for name, row := range map[string]struct {
		refusal    string // error for the requested IP
		want       string // cluster IP of the copy
		annotation string
		event      bool
		tries      int // requests to create another Service
	}{
		"free":         {"", home, "", false, 1},
		"another CIDR": {"failed to allocate IP 10.96.0.7: the provided IP (10.96.0.7) is not in the valid range", "", home, false, 1},
		"taken":        {"failed to allocate IP 10.96.0.7: provided IP is already allocated", "", "", true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			allocator := func(env *testEnv) {
				env.peer.PrependReactor("create", "services", func(a clienttesting.Action) (bool, runtime.Object, error) {
					if svc := a.(clienttesting.CreateAction).GetObject().(*corev1.Service); row.refusal != "" && svc.Spec.ClusterIP != "" {
						return true, nil, apierrors.NewInvalid(schema.GroupKind{Kind: "Service"}, "web",
							field.ErrorList{field.Invalid(field.NewPath("spec", "clusterIPs"), svc.Spec.ClusterIP, row.refusal)})
					}
					return false, nil, nil
				})
			}

			runPair(t, objs(local.DeepCopy()), nil, allocator, func(env *testEnv) {
				env.writes(env.peer)
				env.advance(time.Minute)
				env.expectWrites("nothing changes", nil, nil)
				twin, err := env.peer.CoreV1().Services("shop-1f2e").Get(t.Context(), "web", metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if twin.Spec.ClusterIP != row.want || twin.Annotations[v1alpha1.AnnotationOriginAddress] != row.annotation {
					t.Errorf("the twin has the address %q and the annotation %q", twin.Spec.ClusterIP,
						twin.Annotations[v1alpha1.AnnotationOriginAddress])
				}

				reported := false
				for len(env.events.Events) > 0 {
					reported = reported || strings.Contains(<-env.events.Events, objects.ReasonAddressTaken)
				}

				if reported != row.event {
					t.Errorf("got an Event: %v", reported)
				}

				next := local.DeepCopy()
				next.Name = "next"
				next.UID = "svc-2"
				next.Spec.ClusterIP = "10.96.3.9"
				next.Spec.ClusterIPs = []string{next.Spec.ClusterIP}
				if _, err := env.home.CoreV1().Services("shop").Create(t.Context(), next, metav1.CreateOptions{}); err != nil {
					t.Fatal(err)
				}

				env.settle()
				if got := len(env.writes(env.peer)); got != row.tries {
					t.Errorf("the next Service takes %d requests, want %d", got, row.tries)
				}
			})
		})
	}
}

// An API server that does not support a value of trafficDistribution gets the Service without it, once. Supported
// values are copied, and other rejections are not worked around.
func TestPair_ServiceHints(t *testing.T) {
	old := func(env *testEnv) {
		refuse := func(a clienttesting.Action) (bool, runtime.Object, error) {
			svc := a.(clienttesting.CreateAction).GetObject().(*corev1.Service) // an update has the same methods
			var wrong field.ErrorList
			if d := svc.Spec.TrafficDistribution; d != nil && *d != corev1.ServiceTrafficDistributionPreferClose {
				wrong = append(wrong, field.NotSupported(field.NewPath("spec", "trafficDistribution"), *d,
					[]string{corev1.ServiceTrafficDistributionPreferClose}))
			}
			if svc.Spec.SessionAffinity == "Cookie" {
				wrong = append(wrong,
					field.NotSupported(field.NewPath("spec", "sessionAffinity"), svc.Spec.SessionAffinity, []string{"ClientIP", "None"}))
			}
			if len(wrong) > 0 {
				return true, nil, apierrors.NewInvalid(schema.GroupKind{Kind: "Service"}, svc.Name, wrong)
			}
			return false, nil, nil
		}
		env.peer.PrependReactor("create", "services", refuse)
		env.peer.PrependReactor("update", "services", refuse)
	}
	local := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "svc-1"}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, Ports: []corev1.ServicePort{{Port: 80}},
		TrafficDistribution: new(corev1.ServiceTrafficDistributionPreferSameZone)}}
	runPair(t, objs(local), nil, old, func(env *testEnv) {
		twin := func() *corev1.Service {
			t.Helper()
			svc, err := env.peer.CoreV1().Services("shop-1f2e").Get(t.Context(), "web", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return svc
		}
		change := func(edit func(*corev1.ServiceSpec)) {
			t.Helper()
			edit(&local.Spec)
			if _, err := env.home.CoreV1().Services("shop").Update(t.Context(), local.DeepCopy(), metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			env.settle()
		}
		if got := twin().Spec; got.TrafficDistribution != nil || len(got.Ports) != 1 {
			t.Errorf("the twin: %+v", got)
		}
		env.writes(env.peer)
		env.advance(time.Hour)
		env.expectWrites("nothing changes", nil, nil)

		change(func(s *corev1.ServiceSpec) {
			s.TrafficDistribution = new(corev1.ServiceTrafficDistributionPreferSameNode)
			s.Ports[0].Port = 81
		})
		if got := twin().Spec; got.TrafficDistribution != nil || got.Ports[0].Port != 81 {
			t.Errorf("the twin of a Service that changes: %+v", got)
		}
		env.writes(env.home)
		env.writes(env.peer)
		env.advance(time.Hour)
		env.expectWrites("nothing changes any more", nil, nil)

		change(func(s *corev1.ServiceSpec) { s.TrafficDistribution = new(corev1.ServiceTrafficDistributionPreferClose) })
		if got := twin().Spec.TrafficDistribution; got == nil {
			t.Error("a value that the peer knows does not arrive")
		}
		change(func(s *corev1.ServiceSpec) {
			s.SessionAffinity = "Cookie"
			s.Ports[0].Port = 82
		})
		if got := twin().Spec; got.Ports[0].Port != 81 {
			t.Errorf("a Service that means something else without its value was written: %+v", got)
		}
	})
}

// The recorded cluster IP is kept until the local Service is recreated with another one.
func TestKeepMarks(t *testing.T) {
	service := func(uid, address, annotation string) *corev1.Service {
		svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{},
			Annotations: map[string]string{v1alpha1.AnnotationOriginUID: uid}},
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: address}}
		if annotation != "" {
			svc.Annotations[v1alpha1.AnnotationOriginAddress] = annotation
		}
		return svc
	}

	for name, row := range map[string]struct {
		have *corev1.Service
		uid  string
		want string
	}{
		"recorded":                            {service("1", "10.43.0.9", "10.96.0.7"), "1", "10.96.0.7"},
		"granted":                             {service("1", "10.96.0.7", ""), "1", ""},
		"recreated, with another address":     {service("1", "10.43.0.9", "10.96.0.3"), "2", "10.96.0.7"},
		"granted, and recreated with another": {service("1", "10.96.0.3", ""), "2", "10.96.0.7"},
		"recreated with the same":             {service("1", "10.96.0.7", ""), "2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			want := service(row.uid, "", "")
			translate.KeepOriginAddress(want, row.have, service(row.uid, "10.96.0.7", ""))
			if got := want.Annotations[v1alpha1.AnnotationOriginAddress]; got != row.want {
				t.Errorf("%s: %q is recorded, want %q", name, got, row.want)
			}
		})
	}
}

// The peering controller needs these addresses to open the route from a peer back to itself.
func TestExternalEndpoints_OffloadedCustomEndpoints(t *testing.T) {
	custom := func(name, namespace, node, address string) *discoveryv1.EndpointSlice {
		slice := webSlice(node, address)
		slice.Name = name
		slice.Namespace = namespace
		slice.Labels[discoveryv1.LabelManagedBy] = "operator.example.org"
		return slice
	}

	runPair(t, objs(
		webSlice("far", "100.64.0.1"), custom("offloaded", "shop", "far", "100.64.0.2"),
		custom("at-home", "shop", "home-1", "10.1.0.3"), custom("closed", "private", "far", "100.64.0.4"),
	), nil, nil, func(env *testEnv) {
		if got, known := env.pair.home.ExternalEndpoints(); !known || fmt.Sprint(got) != "[100.64.0.2]" {
			t.Errorf("got %v (known: %t), want only the offloaded custom endpoint of the open namespace", got, known)
		}
	})
}
