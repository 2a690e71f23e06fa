package podnet

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func realNode(name string, podCIDRs ...string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.NodeSpec{PodCIDRs: podCIDRs}}
}

func runningPod(node, address string) *corev1.Pod {
	return &corev1.Pod{Spec: corev1.PodSpec{NodeName: node},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: address}}}}
}

// Expected pod IPs cause no notification, unexpected ones cause one, and a reused IP follows its latest pod.
func TestFinder(t *testing.T) {
	notified := 0
	f := NewFinder(func() { notified++ })
	f.SetNode("a", realNode("a", "10.0.0.0/24"))
	f.SetNode("b", realNode("b", "10.0.1.0/24"))

	expect := func(what string, source Source, a, b string, times int) {
		t.Helper()
		n := f.Network()
		if n.EffectiveSource() != source || fmt.Sprint(n.Nodes["a"]) != a || fmt.Sprint(n.Nodes["b"]) != b || notified != times {
			t.Errorf("%s: source %s, CIDRs %v, notified %d times; want %s, %s and %s, %d times", what,
				n.EffectiveSource(), n.Nodes, notified, source, a, b, times)
		}
	}

	expect("two nodes", PodCIDRs, "[10.0.0.0/24]", "[10.0.1.0/24]", 0)
	f.SetPod("1", runningPod("a", "10.0.0.5"))
	f.SetPod("2", runningPod("b", "10.0.1.5"))
	f.SetPod("3", runningPod("a", "10.0.0.6"))
	f.SetPod("4", runningPod("spillway-west", "100.64.0.6"))
	expect("pods where they are expected", PodCIDRs, "[10.0.0.0/24]", "[10.0.1.0/24]", 0)
	f.SetPod("5", runningPod("b", "192.0.2.7"))
	f.SetPod("6", runningPod("b", "192.0.2.9"))
	expect("two somewhere else", Pods, "[10.0.0.0/24]", "[10.0.1.0/24 192.0.2.7/32 192.0.2.9/32]", 1)
	f.SetPod("5", nil)
	f.SetPod("7", runningPod("a", "192.0.2.7"))
	expect("another node has the address", Pods, "[10.0.0.0/24 192.0.2.7/32]", "[10.0.1.0/24 192.0.2.9/32]", 2)
	f.SetPod("8", runningPod("b", "192.0.2.7"))

	for range 20 { // the previous pod still exists
		f.SetPod("7", runningPod("a", "192.0.2.7"))
		f.SetPod("8", runningPod("b", "192.0.2.7"))
		expect("two pods have an address", Pods, "[10.0.0.0/24]", "[10.0.1.0/24 192.0.2.7/32 192.0.2.9/32]", 3)
	}

	f.SetObject(Calico, "x", "a", []netip.Prefix{netip.MustParsePrefix("10.9.0.0/26")})
	f.SetNode("b", nil)
	if n := f.Network(); n.Nodes["b"] != nil {
		t.Errorf("a deleted node has %v", n.Nodes["b"])
	}
}

// The objects have the format that the CNIs write.
func TestReadCNIObjects(t *testing.T) {
	spec := func(fields map[string]any) map[string]any {
		return map[string]any{"metadata": map[string]any{"name": "worker"}, "spec": fields}
	}
	for name, row := range map[string]struct {
		read   func(map[string]any) (string, []netip.Prefix)
		object map[string]any
		node   string
		want   []netip.Prefix
	}{
		"a block": {readBlockAffinity,
			spec(map[string]any{"node": "worker", "cidr": "10.0.0.64/26", "state": "confirmed"}), "worker", parseCIDRs("10.0.0.64/26")},
		"a pending block": {readBlockAffinity, spec(map[string]any{"node": "worker", "cidr": "10.0.0.64/26", "state": "pending"}), "", nil},
		"cluster-pool": {readCiliumNode,
			spec(map[string]any{"ipam": map[string]any{"podCIDRs": []any{"10.0.3.0/24", "fd00::/120"}}}), "worker",
			parseCIDRs("10.0.3.0/24", "fd00::/120")},
		"multi-pool": {readCiliumNode, spec(map[string]any{"ipam": map[string]any{"pools": map[string]any{"allocated": []any{
			map[string]any{"pool": "default", "cidrs": []any{"10.1.0.0/27", "10.1.0.64/27"}},
			map[string]any{"pool": "other", "cidrs": []any{"10.2.0.0/27"}},
		}}}}), "worker", parseCIDRs("10.1.0.0/27", "10.1.0.64/27", "10.2.0.0/27")},
		"nothing yet": {readCiliumNode, spec(map[string]any{}), "worker", nil},
	} {
		t.Run(name, func(t *testing.T) {
			if node, got := row.read(row.object); node != row.node || !slices.Equal(got, row.want) {
				t.Errorf("%s: %s %v, want %s %v", name, node, got, row.node, row.want)
			}
		})
	}

	for text, want := range map[string]string{`{"default":["10.128.0.0/23","fd01::/64"]}`: "[10.128.0.0/23 fd01::/64]",
		`{"default":"10.128.2.0/23"}`: "[10.128.2.0/23]", `x`: "[]"} {
		t.Run(text, func(t *testing.T) {
			node := realNode("a")
			node.Annotations = map[string]string{AnnotationOVN: text}
			if got := fmt.Sprint(declaredByNode(node)[OVN]); got != want {
				t.Errorf("%s: %s, want %s", text, got, want)
			}
		})
	}
}

// BenchmarkFinder measures the cost of one unexpected pod IP with 500 nodes and 20,000 pods.
func BenchmarkFinder(b *testing.B) {
	f := NewFinder(func() {})
	address := func(i int) string { return fmt.Sprintf("10.%d.%d.%d", 64+i>>16, i>>8&255, i&255) }
	for i := range 500 {
		f.SetNode(fmt.Sprint("n", i), realNode(fmt.Sprint("n", i)))
	}

	for i := range 20_000 {
		f.SetPod(types.UID(fmt.Sprint(i)), runningPod(fmt.Sprint("n", i*7%500), address(i)))
	}

	f.Network()
	for i := 0; b.Loop(); i++ {
		f.SetPod("new", runningPod("n1", address(20_000+i%40_000)))
		f.Network()
	}
}
