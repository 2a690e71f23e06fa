package translate

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	pointer "k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podIdentity is how the NetworkPolicies of one cluster see an endpoint. Without labels it is only an address.
type podIdentity struct {
	namespace                  string
	namespaceLabels, podLabels labels.Set
	addr                       netip.Addr
}

// trafficEndpoint is a source or destination of a twin's traffic, as each cluster sees it.
type trafficEndpoint struct {
	name       string
	home, peer podIdentity
	ingress    bool // whether it opens connections to twins
}

// isAllowed implements NetworkPolicy semantics: a pod that no policy selects allows all traffic, and a selected pod
// allows the union of its policies' rules.
func isAllowed(policies []*networkingv1.NetworkPolicy, target, other podIdentity, direction networkingv1.PolicyType,
	port networkingv1.NetworkPolicyPort) bool {
	selected := false
	for _, p := range policies {
		if p.Namespace != target.namespace || !selectorMatches(&p.Spec.PodSelector, target.podLabels) ||
			!slices.Contains(policyTypes(&p.Spec), direction) {
			continue
		}

		selected = true
		if direction == networkingv1.PolicyTypeIngress {
			for _, r := range p.Spec.Ingress {
				if sameService(r.From, p.Namespace, other) && portsMatch(r.Ports, port) {
					return true
				}
			}
			continue
		}

		for _, r := range p.Spec.Egress {
			if sameService(r.To, p.Namespace, other) && portsMatch(r.Ports, port) {
				return true
			}
		}
	}

	return !selected
}

func selectorMatches(s *metav1.LabelSelector, set labels.Set) bool {
	matching, err := metav1.LabelSelectorAsSelector(s)
	return err == nil && matching.Matches(set)
}

func sameService(peers []networkingv1.NetworkPolicyPeer, namespace string, other podIdentity) bool {
	return len(peers) == 0 || slices.ContainsFunc(peers, func(p networkingv1.NetworkPolicyPeer) bool {
		if p.IPBlock != nil {
			b, ok := parseIPBlock(p.IPBlock)
			return ok && b.cidr.Contains(other.addr) &&
				!slices.ContainsFunc(b.except, func(e netip.Prefix) bool { return e.Contains(other.addr) })
		}
		if other.podLabels == nil || (p.PodSelector != nil && !selectorMatches(p.PodSelector, other.podLabels)) {
			return false
		}
		if p.NamespaceSelector == nil {
			return other.namespace == namespace
		}

		return selectorMatches(p.NamespaceSelector, other.namespaceLabels)
	})
}

func portsMatch(ports []networkingv1.NetworkPolicyPort, to networkingv1.NetworkPolicyPort) bool {
	return len(ports) == 0 || slices.ContainsFunc(ports, func(p networkingv1.NetworkPolicyPort) bool {
		if pointer.Deref(p.Protocol, corev1.ProtocolTCP) != *to.Protocol {
			return false
		}
		if p.Port == nil {
			return true
		}
		last := pointer.Deref(p.EndPort, p.Port.IntVal)
		return p.Port.IntVal <= to.Port.IntVal && to.Port.IntVal <= last
	})
}

// random generates the choices for clusters and policies.
type random struct{ *rand.Rand }

func anyOf[T any](d random, of ...T) T { return of[d.IntN(len(of))] }

// oneIn returns true with probability 1/n.
func (d random) oneIn(n int) bool { return d.IntN(n) == 0 }

// clusterPair is a random home and peer.
type clusterPair struct {
	random
	views      []View
	namespaces map[string]labels.Set
	tenant     map[string]string
	endpoints  []trafficEndpoint
	twins      []trafficEndpoint
	locals     []*corev1.Pod // the local pod of each twin
	policies   []*networkingv1.NetworkPolicy
	cidrsKnown bool // whether home's pod CIDRs are known
}

func newClusterPair(d random) *clusterPair {
	w := &clusterPair{random: d, tenant: map[string]string{"shop": "shop-1f2e", "blog": "blog"}, namespaces: map[string]labels.Set{}}
	for _, name := range []string{"shop", "blog", "private", "kube-system"} {
		w.namespaces[name] = labels.Set{corev1.LabelMetadataName: name, "team": anyOf(d, "red", "blue")}
	}

	homePods := View{prefix("10.1.0.0/16"), anyOf(d, prefix("10.1.0.0/16"), prefix("100.71.0.0/16"))}
	peerPods := View{prefix("100.64.0.0/16"), anyOf(d, prefix("10.3.0.0/16"), prefix("100.64.0.0/16"))}
	if homePods.Home != homePods.Peer && d.oneIn(2) {
		peerPods.Peer = prefix("10.1.0.0/16") // both clusters use it
	}

	w.views = []View{homePods, peerPods, {prefix("fd00:1::/48"), prefix("fd00:a::/48")}}
	w.cidrsKnown = d.oneIn(2)
	for i := range 8 {
		w.addHomePod(i)
	}

	for i := range 5 {
		w.addTwin(i)
	}

	for _, a := range []string{"192.0.2.7", "203.0.113.9", "10.200.0.1", "2001:db8::1"} {
		f := podIdentity{addr: netip.MustParseAddr(a)}
		w.endpoints = append(w.endpoints, trafficEndpoint{name: a, home: f, peer: f, ingress: true})
	}

	dns := podIdentity{namespace: "kube-system", namespaceLabels: w.namespaces["kube-system"],
		podLabels: labels.Set{"app": "dns"}, addr: netip.MustParseAddr("100.64.0.53")}
	dnsAtPeer := dns
	dnsAtPeer.namespaceLabels = labels.Set{corev1.LabelMetadataName: "kube-system"}
	dnsAtPeer.addr = w.atPeer(dns.addr)
	w.endpoints = append(w.endpoints, trafficEndpoint{name: "DNS", home: dns, peer: dnsAtPeer})

	for i := range 1 + d.IntN(4) {
		w.policies = append(w.policies, w.policy(i))
	}
	return w
}

// atPeer maps an address of home to the peer's, or to an invalid address if no view contains it.
func (w *clusterPair) atPeer(a netip.Addr) netip.Addr {
	for _, v := range w.views {
		if v.Home.Contains(a) {
			return translatePrefix(netip.PrefixFrom(a, a.BitLen()), v).Addr()
		}
	}
	return netip.Addr{}
}

func (w *clusterPair) podLabels() labels.Set {
	set := labels.Set{"app": anyOf(w.random, "web", "db", "dns")}
	if w.oneIn(2) {
		set["tier"] = anyOf(w.random, "front", "back")
	}
	if w.oneIn(4) {
		set[corev1.LabelTopologyZone] = anyOf(w.random, "a", "b")
	}
	return set
}

func (w *clusterPair) addHomePod(i int) {
	a := netip.AddrFrom4([4]byte{10, 1, byte(w.IntN(4)), byte(i + 1)})
	if w.oneIn(4) {
		a = netip.MustParseAddr(fmt.Sprintf("fd00:1::%d", i+1))
	}
	ns := anyOf(w.random, "shop", "blog", "private", "kube-system")
	home := podIdentity{namespace: ns, namespaceLabels: w.namespaces[ns], podLabels: w.podLabels(), addr: a}
	w.endpoints = append(w.endpoints,
		trafficEndpoint{name: fmt.Sprint("home pod ", i), home: home, peer: podIdentity{addr: w.atPeer(a)}, ingress: true})
}

func (w *clusterPair) addTwin(i int) {
	a := netip.AddrFrom4([4]byte{100, 64, byte(w.IntN(4)), byte(i + 1)})
	ns := anyOf(w.random, "shop", "blog")
	set := w.podLabels()
	w.locals = append(w.locals, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: ns, Name: "twin", Labels: set,
		UID: types.UID(fmt.Sprint(i))}})

	derived := labels.Set{calicoPrefix + "namespace": ns}
	w.twins = append(w.twins, trafficEndpoint{
		name: fmt.Sprint("twin ", i), ingress: true,
		home: podIdentity{namespace: ns, namespaceLabels: w.namespaces[ns], podLabels: labels.Merge(set, derived), addr: a},
		peer: podIdentity{namespace: w.tenant[ns], addr: w.atPeer(a),
			namespaceLabels: labels.Set{corev1.LabelMetadataName: w.tenant[ns], "spillway.dev/tenant": "id"}},
	})
}

func (w *clusterPair) env(namespace string) Env {
	env := testEnv()
	env.RemoteNamespace = w.tenant[namespace]
	env.MapOwn = w.atPeer
	env.Views = func() []View { return w.views }
	env.TenantNamespace = func(local string) (string, bool) {
		remote, ok := w.tenant[local]
		return remote, ok
	}

	env.Namespaces = func(s labels.Selector) (out []string) {
		for name, set := range w.namespaces {
			if s.Matches(set) {
				out = append(out, name)
			}
		}
		return out
	}

	env.HomePods = func(namespace string, s labels.Selector) (out []netip.Addr) {
		for _, p := range w.endpoints {
			if p.home.podLabels != nil && p.peer.podLabels == nil && p.home.namespace == namespace && s.Matches(p.home.podLabels) {
				out = append(out, p.home.addr)
			}
		}
		return out
	}

	if w.cidrsKnown {
		// IPv6 pods are listed individually
		env.HomeRanges = func() []netip.Prefix { return []netip.Prefix{w.views[0].Home} }
	}

	env.Isolated = func(set map[string]string) bool {
		return slices.ContainsFunc(w.policies, func(p *networkingv1.NetworkPolicy) bool {
			return p.Namespace == namespace && MayIsolate(p, set)
		})
	}
	return env
}

func (w *clusterPair) policy(i int) *networkingv1.NetworkPolicy {
	p := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("p", i), Namespace: anyOf(w.random, "shop", "blog")}}
	p.Spec.PodSelector = anyOf(w.random, metav1.LabelSelector{}, *w.selector())
	if w.oneIn(10) {
		metav1.AddLabelToSelector(&p.Spec.PodSelector, calicoPrefix+"namespace", p.Namespace)
	}

	p.Spec.PolicyTypes = anyOf(w.random, nil, []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
		[]networkingv1.PolicyType{networkingv1.PolicyTypeEgress},
		[]networkingv1.PolicyType{networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress})

	for range w.IntN(3) {
		p.Spec.Ingress = append(p.Spec.Ingress, networkingv1.NetworkPolicyIngressRule{From: w.peers(), Ports: w.ports()})
	}

	for range w.IntN(3) {
		p.Spec.Egress = append(p.Spec.Egress, networkingv1.NetworkPolicyEgressRule{To: w.peers(), Ports: w.ports()})
	}
	return p
}

func (w *clusterPair) selector() *metav1.LabelSelector {
	if w.oneIn(2) {
		return withLabel("app", anyOf(w.random, "web", "db", "dns"))
	}

	key := anyOf(w.random, "tier", "tier", "app")
	if w.oneIn(10) {
		key = corev1.LabelTopologyZone
	}

	r := metav1.LabelSelectorRequirement{Key: key, Operator: anyOf(w.random, metav1.LabelSelectorOpExists,
		metav1.LabelSelectorOpDoesNotExist, metav1.LabelSelectorOpIn, metav1.LabelSelectorOpNotIn)}
	if r.Operator == metav1.LabelSelectorOpIn || r.Operator == metav1.LabelSelectorOpNotIn {
		r.Values = []string{anyOf(w.random, "front", "web", "a")}
	}
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{r}}
}

func (w *clusterPair) peers() (peers []networkingv1.NetworkPolicyPeer) {
	for range w.IntN(3) {
		var p networkingv1.NetworkPolicyPeer
		switch w.IntN(4) {
		case 0:
			p.PodSelector = w.selector()
		case 1:
			p.NamespaceSelector = anyOf(w.random, &metav1.LabelSelector{}, withLabel("team", "red"),
				namespaceNamed("kube-system", "private"))
		case 2:
			p.NamespaceSelector = anyOf(w.random, withLabel("team", "blue"),
				namespaceNamed("kube-system", "shop"))
			p.PodSelector = w.selector()
		case 3:
			p.IPBlock = w.block()
		}
		peers = append(peers, p)
	}

	return peers
}

func (w *clusterPair) block() *networkingv1.IPBlock {
	pool := []string{"0.0.0.0/0", "10.0.0.0/8", "10.1.0.0/16", "10.1.2.0/23", "10.1.2.0/24", "100.0.0.0/8",
		"100.64.0.0/10", "100.64.0.0/16",
		"100.64.2.0/24", "100.71.0.0/16", "10.3.1.0/24", "192.0.2.0/24", "::/0", "fd00:1::/48", "fd00:a::/48", "fd00:1::2/127"}
	b := &networkingv1.IPBlock{CIDR: anyOf(w.random, pool...)}
	for _, e := range pool {
		if isSubnet(prefix(e), prefix(b.CIDR)) && e != b.CIDR && w.oneIn(4) {
			b.Except = append(b.Except, e)
		}
	}
	return b
}

func (w *clusterPair) ports() (ports []networkingv1.NetworkPolicyPort) {
	for range w.IntN(2) {
		port := networkingv1.NetworkPolicyPort{Protocol: anyOf(w.random, nil, pointer.To(corev1.ProtocolTCP),
			pointer.To(corev1.ProtocolUDP))}
		if w.oneIn(2) {
			port.Port = pointer.To(intstr.FromInt32(anyOf[int32](w.random, 53, 80)))
			port.EndPort = anyOf(w.random, nil, pointer.To[int32](443))
		}
		ports = append(ports, port)
	}
	return ports
}

// isLossy reports whether a policy uses labels that are not reflected.
func isLossy(p *networkingv1.NetworkPolicy) bool {
	return !isReflectedSelector(&p.Spec.PodSelector) ||
		slices.ContainsFunc(peersOf(p), func(p networkingv1.NetworkPolicyPeer) bool { return !isReflectedSelector(p.PodSelector) })
}

// providerPolicies returns the policies that a provider creates in a tenant namespace.
func (w *clusterPair) providerPolicies(remote string) []*networkingv1.NetworkPolicy {
	allow := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: remote}}
	allow.Spec.PodSelector.MatchExpressions = []metav1.LabelSelectorRequirement{{Key: v1alpha1.LabelIsolated,
		Operator: metav1.LabelSelectorOpDoesNotExist}}
	from := []networkingv1.NetworkPolicyPeer{{NamespaceSelector: withLabel("spillway.dev/tenant", "id")}}
	for _, v := range []View{w.views[0], w.views[2]} {
		from = append(from, networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: v.Peer.String()}})
	}

	allow.Spec.Ingress = []networkingv1.NetworkPolicyIngressRule{{From: from}}
	deny := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: remote}}
	deny.Spec.PodSelector.MatchExpressions = []metav1.LabelSelectorRequirement{{Key: v1alpha1.LabelIsolated,
		Operator: metav1.LabelSelectorOpExists}}
	return []*networkingv1.NetworkPolicy{allow, deny}
}

// TestNetworkPolicy_PreservesSemantics checks that the policies in the peer give the same verdict as those at home for
// all traffic of a twin. If a policy uses unreflected labels, they may allow less but never more.
func TestNetworkPolicy_PreservesSemantics(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(100) {
		w := newClusterPair(random{rand.New(rand.NewPCG(seed, 7))})
		exact := !slices.ContainsFunc(w.policies, isLossy)
		var atPeer []*networkingv1.NetworkPolicy
		for _, p := range w.policies {
			twin := NetworkPolicy(p, w.env(p.Namespace))
			checkBlocks(t, twin)
			atPeer = append(atPeer, twin)
		}

		for _, remote := range w.tenant {
			atPeer = append(atPeer, w.providerPolicies(remote)...)
		}

		for i, local := range w.locals {
			w.twins[i].peer.podLabels = labels.Merge(Twin(local, w.env(local.Namespace)).Labels, labels.Set{corev1.LabelTopologyZone: "a"})
		}

		for i, twin := range w.twins {
			isolated := w.env(twin.home.namespace).Isolated(w.locals[i].Labels)
			for _, other := range append(w.endpoints, w.twins...) {
				for _, direction := range []networkingv1.PolicyType{networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress} {
					if direction == networkingv1.PolicyTypeIngress && (!other.ingress || (other.home.podLabels == nil && !isolated)) {
						continue // DNS opens no connections, and a provider blocks external ingress by default
					}

					for _, port := range probePorts() {
						home := isAllowed(w.policies, twin.home, other.home, direction, port)
						peer := isAllowed(atPeer, twin.peer, other.peer, direction, port)
						verdicts[home]++
						if peer != home && (exact || peer) {
							t.Fatalf("seed %d: %s and %s, %s, port %v: %v at home, %v at the peer", seed, twin.name,
								other.name, direction, port.Port, home, peer)
						}
					}
				}
			}
		}
	}

	if verdicts[true] < 1000 || verdicts[false] < 1000 {
		t.Errorf("too few verdicts of one kind: %v", verdicts)
	}
}

func probePorts() (ports []networkingv1.NetworkPolicyPort) {
	for _, port := range []int32{53, 80, 8080} {
		ports = append(ports, networkingv1.NetworkPolicyPort{Protocol: pointer.To(corev1.ProtocolTCP),
			Port: pointer.To(intstr.FromInt32(port))})
	}
	ports = append(ports, networkingv1.NetworkPolicyPort{Protocol: pointer.To(corev1.ProtocolUDP), Port: pointer.To(intstr.FromInt32(53))})
	return ports
}

// checkBlocks fails if the API would reject an IPBlock: each exception must be a strict subnet of the CIDR.
func checkBlocks(t *testing.T, p *networkingv1.NetworkPolicy) {
	t.Helper()
	for _, peer := range peersOf(p) {
		if peer.IPBlock == nil {
			continue
		}

		b, ok := parseIPBlock(peer.IPBlock)
		for _, e := range b.except {
			ok = ok && isSubnet(e, b.cidr) && e != b.cidr
		}

		if !ok {
			t.Fatalf("block %+v", peer.IPBlock)
		}
	}
}
