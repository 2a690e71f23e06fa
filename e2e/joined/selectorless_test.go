//go:build linux

package joined

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestServicesWithoutSelector checks that clients at home and in both peers reach endpoints that an operator writes,
// wherever those pods run. The pod CIDRs overlap, so an offloaded pod's address at home differs from the one it sees
// itself.
func TestServicesWithoutSelector(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t)
	home := env.createPods(t, ns, "home", "", 2)
	inWest := env.createPods(t, ns, "west", west, 2)
	inFar := env.createPods(t, ns, "far", far, 1)[0]
	atHome := operator{t, env.clusters[east].Kube, ns}
	offloaded, ownIP := env.offloadedOperator(t, ns, inWest[0])
	ref := func(c *caller) *corev1.ObjectReference {
		return &corev1.ObjectReference{Kind: "Pod", Namespace: ns, Name: c.pod}
	}

	atHome.writeSlice("home-0", "", discoveryv1.Endpoint{Addresses: []string{home[0].addr.String()}})
	atHome.writeEndpoints("home-1", corev1.ClusterIPNone, corev1.EndpointAddress{IP: home[1].addr.String(), TargetRef: ref(home[1])})
	atHome.writeSlice("west", "", discoveryv1.Endpoint{Addresses: []string{inWest[0].addr.String()},
		NodeName: &inWest[0].node, TargetRef: ref(inWest[0])})
	atHome.writeSlice("far", corev1.ClusterIPNone, discoveryv1.Endpoint{Addresses: []string{inFar.addr.String()}})
	offloaded.writeEndpoints("patroni", "", corev1.EndpointAddress{IP: ownIP, NodeName: &inWest[0].node, TargetRef: ref(inWest[0])})
	offloaded.writeSlice("self", corev1.ClusterIPNone, discoveryv1.Endpoint{Addresses: []string{ownIP}, TargetRef: ref(inWest[0])})

	for _, service := range []string{"home-0", "home-1", "west", "far", "patroni", "self"} {
		for _, client := range []*caller{home[0], inWest[1], inFar} {
			framework.Eventually(t, waitTimeout, client.pod+" reaches Service "+service, func(context.Context) error {
				_, err := client.callService(service, 0)
				return err
			})
		}
	}
	for _, service := range []string{"patroni", "self"} {
		slices, err := atHome.kube.DiscoveryV1().EndpointSlices(ns).List(t.Context(),
			metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
		if err != nil || len(slices.Items) != 1 || slices.Items[0].Endpoints[0].Addresses[0] != inWest[0].addr.String() {
			t.Errorf("Service %s: got %v (%v), want the pod's address at home, %s", service, slices.Items, err, inWest[0].addr)
		}
	}
	for _, service := range []string{"home-0", "home-1"} {
		if source, err := inWest[1].callService(service, requestTimeout); source != inWest[1].addr.String() {
			t.Errorf("Service %s sees the client as %q (%v), want %s", service, source, err, inWest[1].addr)
		}
	}
	found := inWest[1].call(call{Proto: "lookup", Name: "self", QType: dns.TypeA, ResolvConf: inWest[1].resolvConf(),
		Timeout: requestTimeout})
	addr, err := netip.ParseAddr(found.Source[strings.LastIndexByte(found.Source, ' ')+1:])
	if err != nil {
		t.Fatal(found)
	}
	if got := inWest[1].call(call{Proto: "udp", To: netip.AddrPortFrom(addr, podPort), Size: 10, Brief: true}); got.Error == "" {
		t.Error("a port that the endpoints do not list is open")
	}
}

// operator creates Services without a selector, each with one endpoint.
type operator struct {
	t         *testing.T
	kube      kubernetes.Interface
	namespace string
}

func (o operator) must(_ any, err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o operator) createService(name, clusterIP string) {
	o.t.Helper()
	o.must(o.kube.CoreV1().Services(o.namespace).Create(o.t.Context(), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       corev1.ServiceSpec{ClusterIP: clusterIP, Ports: []corev1.ServicePort{{Port: podPort}}},
	}, metav1.CreateOptions{}))
}

func (o operator) writeSlice(service, clusterIP string, endpoint discoveryv1.Endpoint) {
	o.t.Helper()
	o.createService(service, clusterIP)
	o.must(o.kube.DiscoveryV1().EndpointSlices(o.namespace).Create(o.t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: service, Labels: map[string]string{discoveryv1.LabelServiceName: service}},
		AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Port: new(int32(podPort))}},
		Endpoints: []discoveryv1.Endpoint{endpoint},
	}, metav1.CreateOptions{}))
}

// writeEndpoints writes an Endpoints object, which Kubernetes mirrors. It sends JSON because the Go type is deprecated.
func (o operator) writeEndpoints(service, clusterIP string, address corev1.EndpointAddress) {
	o.t.Helper()
	o.createService(service, clusterIP)
	body, err := json.Marshal(map[string]any{
		"metadata": metav1.ObjectMeta{Name: service},
		"subsets":  []any{map[string]any{"addresses": []corev1.EndpointAddress{address}, "ports": []corev1.EndpointPort{{Port: podPort}}}},
	})
	o.must(nil, err)
	o.must(o.kube.CoreV1().RESTClient().Post().Namespace(o.namespace).Resource("endpoints").SetHeader("Content-Type",
		"application/json").Body(body).DoRaw(o.t.Context()))
}

// offloadedOperator returns an operator that uses the token of a pod offloaded to west, and that pod's address in west.
func (env *testEnv) offloadedOperator(t *testing.T, ns string, pod *caller) (o operator, ownIP string) {
	t.Helper()
	o = operator{t: t, namespace: ns}
	provider := env.clusters[west].Kube.CoreV1()
	remote := env.remoteNamespace(t, west, ns)
	twin := awaitRunning(t, provider.Pods(remote), pod.pod)
	config := rest.AnonymousClientConfig(env.clusters[east].Config())
	for _, v := range twin.Spec.Volumes {
		if v.Projected != nil && v.Projected.Sources[0].Secret != nil {
			secret, err := provider.Secrets(remote).Get(t.Context(), v.Projected.Sources[0].Secret.Name, metav1.GetOptions{})
			o.must(nil, err)
			config.BearerToken = string(secret.Data["token-0"])
		}
	}

	o.must(env.clusters[east].Kube.RbacV1().RoleBindings(ns).Create(t.Context(), &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "operator"}, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "cluster-admin"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: ns, Name: "default"}},
	}, metav1.CreateOptions{}))
	o.kube = kubernetes.NewForConfigOrDie(config)
	framework.Eventually(t, waitTimeout, "the pod's token may read Services", func(ctx context.Context) error {
		if _, err := o.kube.CoreV1().Services(ns).List(ctx, metav1.ListOptions{}); err != nil {
			return fmt.Errorf("list Services: %w", err)
		}
		return nil
	})
	return o, twin.Status.PodIP
}
