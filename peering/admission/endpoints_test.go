package admission

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionv1 "k8s.io/api/admission/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func peeringWithAlias(name, podsAs string) *v1alpha1.Peering {
	return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{
		Borrow: &v1alpha1.Borrow{}, Tunnel: &v1alpha1.Tunnel{
			Aliases: []v1alpha1.Alias{{Range: "10.1.0.0/16", As: podsAs}, {Range: "192.168.1.0/24", As: "100.127.1.0/24"}},
			Remote: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{
				{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "192.168.1.0/24", Kind: v1alpha1.RangeNodes},
			}},
		},
	}}
}

func podAt(name, node string, ips ...string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: corev1.PodSpec{NodeName: node}}
	for _, ip := range ips {
		pod.Status.PodIP = ip
		pod.Status.PodIPs = append(pod.Status.PodIPs, corev1.PodIP{IP: ip})
	}
	return pod
}

// admitEndpoints returns an object as it is stored after a pod in the peer west wrote it.
func admitEndpoints(t *testing.T, client kubernetes.Interface, writer, object string) []byte {
	t.Helper()
	response, err := endpointsReview{client, aliasesByNode(peeringWithAlias("west", "100.64.0.0/16")), &admissionv1.AdmissionRequest{
		Namespace: "shop", Object: runtime.RawExtension{Raw: []byte(object)},
		UserInfo: authenticationv1.UserInfo{Extra: map[string]authenticationv1.ExtraValue{extraNodeName: {"spillway-west"},
			extraPodName: {writer}}},
	}}.respond(t.Context())
	if err != nil || !response.Allowed {
		t.Fatalf("response %+v, error %v", response, err)
	}
	if response.Patch == nil {
		return []byte(object)
	}

	patch, err := jsonpatch.DecodePatch(response.Patch)
	if err != nil {
		t.Fatal(err)
	}

	stored, err := patch.Apply([]byte(object))
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

func TestEndpoints_TranslatesAddressesOfOffloadedPods(t *testing.T) {
	client := informertest.NewClientset(
		podAt("db-0", "spillway-west", "100.64.0.5"), podAt("db-1", "spillway-west", "100.64.0.6"), podAt("db-2", "worker", "10.1.0.6"),
	)
	ref := func(pod string) string { return fmt.Sprintf(`, "targetRef": {"kind": "Pod", "name": %q}`, pod) }
	for name, row := range map[string]struct{ writer, ip, fields, want string }{
		"as Patroni writes it":               {"db-0", "10.1.0.5", `, "nodeName": "spillway-west"` + ref("db-0"), "100.64.0.5"},
		"already the alias":                  {"db-0", "100.64.0.5", `, "nodeName": "spillway-west"`, "100.64.0.5"},
		"on a node at home":                  {"db-1", "10.1.0.6", `, "nodeName": "worker"`, "10.1.0.6"},
		"a targetRef to an offloaded pod":    {"db-0", "10.1.0.6", ref("db-1"), "100.64.0.6"},
		"a targetRef to a pod at home":       {"db-1", "10.1.0.6", ref("db-2"), "10.1.0.6"},
		"a targetRef to no pod":              {"db-0", "10.1.0.5", ref("gone"), "10.1.0.5"},
		"only the writer's own address":      {"db-0", "10.1.0.5", "", "100.64.0.5"},
		"only another address":               {"db-0", "10.1.0.9", "", "10.1.0.9"},
		"only an address of two pods":        {"db-1", "10.1.0.6", "", "10.1.0.6"},
		"an address in the peer's node CIDR": {"db-0", "192.168.1.7", `, "nodeName": "spillway-west"`, "192.168.1.7"},
		"a host name":                        {"db-0", "db.example.org", "", "db.example.org"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, format := range []string{
				`{"subsets": [{"addresses": [{"ip": "IP" FIELDS}], "ports": [{"name": "sql", "port": 5432}]}]}`,
				`{"subsets": [{}, {"notReadyAddresses": [{"ip": "203.0.113.1"}, {"ip": "IP" FIELDS}]}]}`,
				`{"endpoints": [{"addresses": ["203.0.113.1"]}, {"addresses": ["IP"] FIELDS}]}`,
			} {
				object := func(ip string) string { return strings.NewReplacer("IP", ip, "FIELDS", row.fields).Replace(format) }
				if got := admitEndpoints(t, client, row.writer, object(row.ip)); !jsonpatch.Equal(got, []byte(object(row.want))) {
					t.Errorf("%s: stored %s, want address %s", name, got, row.want)
				}
			}
		})
	}
}

func TestEndpoints_WaitsForThePodIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const object = `{"endpoints": [{"addresses": ["10.1.0.5"]}]}`
		client := informertest.NewClientset(podAt("db-0", "spillway-west"))
		if got := admitEndpoints(t, client, "db-0", object); string(got) != object {
			t.Errorf("without a pod IP: stored %s", got)
		}

		time.AfterFunc(time.Second, func() {
			if _, err := client.CoreV1().Pods("shop").UpdateStatus(t.Context(),
				podAt("db-0", "spillway-west", "100.64.0.5"), metav1.UpdateOptions{}); err != nil {
				t.Error(err)
			}
		})

		if got := admitEndpoints(t, client, "db-0", object); !strings.Contains(string(got), "100.64.0.5") {
			t.Errorf("with a late pod IP: stored %s", got)
		}
	})
}

func TestAliasesByNode(t *testing.T) {
	flat := peeringWithAlias("flat", "100.65.0.0/16")
	tenant := peeringWithAlias("tenant", "100.66.0.0/16")
	flat.Spec.Tunnel.Remote.Ranges = flat.Spec.Tunnel.Remote.Ranges[1:]
	tenant.Spec.Borrow = nil
	got := fmt.Sprint(aliasesByNode(peeringWithAlias("west", "100.64.0.0/16"), peeringWithAlias("disjoint", "10.1.0.0/16"), flat, tenant))
	if want := "map[spillway-flat:[{192.168.1.0/24 100.127.1.0/24}] spillway-west:[{10.1.0.0/16 100.64.0.0/16}]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAliasesByNode_CoversAllPools(t *testing.T) {
	p := peeringWithAlias("west", "100.64.0.0/16")
	p.Spec.Borrow.Pools = []v1alpha1.BorrowedPool{{Name: "cpu"}, {Name: "gpu"}}
	p.Status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-west"}, {Name: "spillway-west.removed"}}
	got := aliasesByNode(p)
	for _, node := range []string{"spillway-west", "spillway-west.gpu", "spillway-west.removed"} {
		if len(got) != 3 || len(got[node]) != 1 {
			t.Errorf("want three nodes, and one alias for %s: %v", node, got)
		}
	}
}

func FuzzEndpointAddresses(f *testing.F) {
	f.Add([]byte(`{"subsets": [{"addresses": [{"ip": "10.1.0.5"}]}], "endpoints": [{"addresses": ["10.1.0.5"], "targetRef": {"kind": "Pod"}}]}`))
	client := informertest.NewClientset()
	aliases := aliasesByNode(peeringWithAlias("west", "100.64.0.0/16"))
	f.Fuzz(func(t *testing.T, object []byte) {
		request := &admissionv1.AdmissionRequest{Object: runtime.RawExtension{Raw: object}}
		if response, err := (endpointsReview{client, aliases, request}).respond(t.Context()); err == nil && !response.Allowed {
			t.Errorf("refused %q", object)
		}
	})
}
