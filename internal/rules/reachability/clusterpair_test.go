package reachability_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// provider is a Peering in which both clusters use 192.168.0.0/16 for pods.
const provider = `{apiVersion: spillway.dev/v1alpha1, kind: Peering, metadata: {name: west},
  spec: {borrow: {}, tunnel: {aliases: [{range: 192.168.0.0/16, as: 100.70.0.0/16}], remote: {ranges: [{kind: Pods, cidr: 192.168.0.0/16}]}}},
  status: {tunnel: {local: {ranges: [{kind: Pods, cidr: 192.168.0.0/16}, {kind: Nodes, cidr: 192.0.2.0/24}]}}}}`

const (
	apiEndpoint = "192.0.2.10:6443"
	apiAlias    = "100.73.0.1:443"
)

// actor is a pod or host: on one cluster with all nodes, and as home and the peer see it.
type actor struct {
	name            string
	one, home, peer endpoint
	offloaded       bool
}

// clusterPair is a home, its peer, and pods that are placed at random.
type clusterPair struct {
	*rand.Rand
	pods, nodes []actor
	api         actor
	tunnels     []translate.NodeTunnel
}

func pick[T any](e *clusterPair, of ...T) T { return of[e.IntN(len(of))] }

func at(pod *corev1.Pod, addrs ...string) endpoint {
	e := endpoint{pod: pod}
	for _, addr := range addrs {
		e.addrs = append(e.addrs, netip.MustParseAddr(addr))
	}
	return e
}

func inPeer(home string) string {
	return strings.NewReplacer("192.168.", "100.71.", "192.0.2.", "100.72.0.").Replace(home)
}

func newClusterPair(seed uint64) *clusterPair {
	e := &clusterPair{Rand: rand.New(rand.NewPCG(seed, 0))}
	for i := range 6 {
		e.addPod(i)
	}

	for node, tunnel := range map[string]string{"192.0.2.21": "192.168.17.0", "192.0.2.22": "192.168.200.0"} {
		both := at(nil, node, tunnel)
		e.nodes = append(e.nodes, actor{name: "node " + node, one: both, home: both, peer: at(nil, inPeer(node))})
		e.tunnels = append(e.tunnels, translate.NodeTunnel{Node: both.addrs[0], Tunnel: both.addrs[1]})
	}

	api := at(nil, "192.0.2.10")
	e.api = actor{name: "the API server", one: api, home: api, peer: at(nil, "100.73.0.1")}
	return e
}

func (e *clusterPair) addPod(i int) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pick(e, "shop", "shop", "blog"),
		Labels: labels.Set{"app": pick(e, "web", "db"), corev1.LabelTopologyZone: pick(e, "a", "b")}}}
	pod.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{
		Name: pick(e, "http", "http", "sql"), ContainerPort: pick[int32](e, 443, 8080), Protocol: pick[corev1.Protocol](e, "TCP", "TCP", "UDP"),
	}}}}

	addr := fmt.Sprintf("192.168.%d.%d", pick(e, 17, 200), i+1)
	a := actor{name: "pod " + addr, one: at(pod, addr), home: at(pod, addr), peer: at(nil, inPeer(addr)), offloaded: pick(e, true, false)}
	if a.offloaded {
		twin := pod.DeepCopy()
		twin.Namespace = "tenant-" + pod.Namespace
		twin.Labels[corev1.LabelTopologyZone] = "a"
		host := fmt.Sprintf("%d.%d", pick(e, 17, 200), i+1)
		a.name = "offloaded " + a.name
		a.home = at(pod, "100.70."+host)
		a.peer = at(twin, "192.168."+host)
	}
	e.pods = append(e.pods, a)
}

// randomPolicy returns YAML. A block that has nothing to do with the pod CIDR avoids the aliases, which one cluster lacks.
func (e *clusterPair) randomPolicy(name string) string {
	selector := func() string {
		if e.IntN(20) == 0 {
			return "{matchLabels: {topology.kubernetes.io/zone: a}}"
		}
		return pick(e, "{}", "{matchLabels: {app: web}}", "{matchExpressions: [{key: app, operator: NotIn, values: [web]}]}")
	}
	peer := func() string {
		block := pick(e, "192.168.0.0/16", "192.168.0.0/16", "192.0.0.0/8", "192.168.0.0/17", "192.168.17.0/32", "192.0.2.10/32",
			"192.0.2.0/24", "203.0.113.0/24", "::/0", "0.0.0.0/0", "0.0.0.0/0, except: [192.168.0.0/16]", "0.0.0.0/0, except: [192.0.2.0/24]",
			"0.0.0.0/0, except: [192.168.128.0/17]", "0.0.0.0/0, except: [10.0.0.0/8]", "0.0.0.0/0, except: [100.64.0.0/10]",
			"192.168.0.0/16, except: [192.168.200.0/24]")
		block = "{ipBlock: {cidr: " + strings.Replace(block, "::/0", "'::/0'", 1) + "}}"
		return pick(e, block, block, block, "{podSelector: "+selector()+"}", "{namespaceSelector: {}}",
			"{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blog}}, podSelector: "+selector()+"}")
	}
	port := func() string {
		return pick(e, "{port: http}", "{port: http, protocol: UDP}", "{port: sql}", "{port: 443}", "{port: 6443}", "{port: 8080}",
			"{port: 1, endPort: 1000}", "{port: 6000, endPort: 9000}", "{protocol: UDP}")
	}
	rules := func(field string) string {
		return e.randomList(func() string {
			return fmt.Sprintf("{%s: %s, ports: %s}", field, e.randomList(peer), e.randomList(port))
		})
	}

	return fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: %s, name: %s},
  spec: {podSelector: %s, policyTypes: [%s], ingress: %s, egress: %s}}`, pick(e, "shop", "shop", "blog"), name,
		selector(), pick(e, "Ingress", "Egress", "Ingress, Egress"), rules("from"), rules("to"))
}

func (e *clusterPair) randomList(item func() string) string {
	var items []string
	for range pick(e, 0, 1, 1, 2) {
		items = append(items, item())
	}
	return "[" + strings.Join(items, ", ") + "]"
}

func parse[T any](t *testing.T, text string) *T {
	t.Helper()
	var object T
	if err := yaml.Unmarshal([]byte(text), &object); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return &object
}

// copyOf returns the policy that the reflector writes to the peer.
func (e *clusterPair) copyOf(t *testing.T, policy *networkingv1.NetworkPolicy) *networkingv1.NetworkPolicy {
	t.Helper()
	view := func(home, peer string) translate.View {
		return translate.View{Home: netip.MustParsePrefix(home), Peer: netip.MustParsePrefix(peer)}
	}

	return translate.NetworkPolicy(policy, translate.Env{
		RemoteNamespace: "tenant-" + policy.Namespace,
		PodCIDRs:        podcidr.Of(parse[v1alpha1.Peering](t, provider)),
		TenantNamespace: func(local string) (string, bool) { return "tenant-" + local, true },
		MapOwn:          func(home netip.Addr) netip.Addr { return netip.MustParseAddr(inPeer(home.String())) },
		NodeTunnels:     func() []translate.NodeTunnel { return e.tunnels },
		Namespaces:      selectNamespaces,
		HomePods:        e.homePods,
		HomePorts:       e.homePorts,
		Views: func() []translate.View {
			return []translate.View{view("192.168.0.0/16", "100.71.0.0/16"), view("192.0.2.0/24", "100.72.0.0/24"),
				view("10.96.0.1/32", "100.73.0.1/32"), view("100.70.0.0/16", "192.168.0.0/16")}
		},
		APIServer: func() translate.APIServer {
			return translate.APIServer{Alias: netip.MustParseAddrPort(apiAlias), Endpoints: []netip.AddrPort{netip.MustParseAddrPort(apiEndpoint)}}
		},
	})
}

func selectNamespaces(selector labels.Selector) (names []string) {
	for _, name := range []string{"blog", "shop"} {
		if selector.Matches(labels.Set{corev1.LabelMetadataName: name}) {
			names = append(names, name)
		}
	}
	return names
}

func (e *clusterPair) homePorts(namespace string, selector labels.Selector) (ports []translate.PodPort) {
	for _, a := range e.pods {
		if pod := a.home.pod; !a.offloaded && pod.Namespace == namespace && selector.Matches(labels.Set(pod.Labels)) {
			ports = append(ports, translate.PodPort{Namespace: namespace, Addr: a.home.addrs[0], Port: pod.Spec.Containers[0].Ports[0]})
		}
	}
	return ports
}

func (e *clusterPair) homePods(namespace string, selector labels.Selector) (addrs []netip.Addr) {
	for _, port := range e.homePorts(namespace, selector) {
		addrs = append(addrs, port.Addr)
	}
	return addrs
}
