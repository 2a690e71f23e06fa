package reflector

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func label(key, value string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{key: value}}
}

// webPolicy allows ingress from the given peers. Without peers it denies all ingress.
func webPolicy(from ...networkingv1.NetworkPolicyPeer) *networkingv1.NetworkPolicy {
	p := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "np-1"}}
	p.Spec.PodSelector = *label("app", "web")
	p.Spec.PolicyTypes = []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}
	if len(from) > 0 {
		p.Spec.Ingress = []networkingv1.NetworkPolicyIngressRule{{From: from}}
	}
	return p
}

// homePod runs on a real node of home.
func homePod(namespace, name, ip string, set map[string]string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, UID: "pod-1", Labels: set},
		Spec: corev1.PodSpec{NodeName: "home-1"}}
	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIPs = []corev1.PodIP{{IP: ip}}
	return pod
}

// honorFieldSelectors makes home's fake server apply field selectors to pods.
func honorFieldSelectors(env *testEnv) {
	pods := corev1.SchemeGroupVersion.WithResource("pods")
	matches := func(o runtime.Object, selector fields.Selector) bool {
		pod := o.(*corev1.Pod)
		return selector.Matches(fields.Set{"spec.nodeName": pod.Spec.NodeName, "status.phase": string(pod.Status.Phase)})
	}
	env.home.PrependReactor("list", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		all, err := env.home.Tracker().List(pods, corev1.SchemeGroupVersion.WithKind("Pod"), a.GetNamespace())
		if err != nil {
			return true, nil, err
		}

		list := &corev1.PodList{}
		for _, pod := range all.(*corev1.PodList).Items {
			if matches(&pod, a.(clienttesting.ListAction).GetListRestrictions().Fields) {
				list.Items = append(list.Items, pod)
			}
		}
		return true, list, nil
	})

	env.home.PrependWatchReactor("pods", func(a clienttesting.Action) (bool, watch.Interface, error) {
		all, err := env.home.Tracker().Watch(pods, a.GetNamespace())
		if err != nil {
			return true, nil, err
		}
		return true, informertest.FilterWatch(all, func(e watch.Event) (watch.Event, bool) {
			return e, matches(e.Object, a.(clienttesting.WatchAction).GetWatchRestrictions().Fields)
		}), nil
	})
}

// allowedPeers returns the ingress peers of the copied policy, each as "NAMESPACES/LABELS" or a CIDR, separated by
// spaces.
func (env *testEnv) allowedPeers() string {
	env.Helper()
	p, err := env.peer.NetworkingV1().NetworkPolicies("shop-1f2e").Get(env.Context(), "web", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}

	var out []string
	for _, rule := range p.Spec.Ingress {
		for _, peer := range rule.From {
			switch {
			case peer.IPBlock != nil:
				out = append(out, peer.IPBlock.CIDR)
			case peer.NamespaceSelector != nil:
				out = append(out, strings.Join(peer.NamespaceSelector.MatchExpressions[0].Values, ",")+"/"+
					metav1.FormatLabelSelector(peer.PodSelector))
			default:
				out = append(out, metav1.FormatLabelSelector(peer.PodSelector))
			}
		}
	}

	return strings.Join(out, " ")
}

// setPolicy changes a policy at home as its user does.
func (env *testEnv) setPolicy(p *networkingv1.NetworkPolicy) {
	env.Helper()
	p.ResourceVersion += "1"
	if err := env.home.Tracker().Update(networkingv1.SchemeGroupVersion.WithResource("networkpolicies"), p, p.Namespace); err != nil {
		env.Fatal(err)
	}
}

// podWatches counts the watches of all pods at home.
func (env *testEnv) podWatches() int {
	n := 0
	for _, a := range env.home.Actions() {
		w, ok := a.(clienttesting.WatchAction)
		if ok && a.GetResource().Resource == "pods" && !strings.Contains(w.GetWatchRestrictions().Fields.String(), "spec.nodeName") {
			n++
		}
	}
	return n
}

// NetworkPolicies of an offloaded namespace are copied, updated and deleted. Home's pods are not watched unless a
// policy selects them.
func TestPair_NetworkPolicies(t *testing.T) {
	elsewhere := webPolicy(networkingv1.NetworkPolicyPeer{PodSelector: label("app", "db")})
	elsewhere.Namespace = "private"
	runPair(t, objs(webPolicy(), elsewhere, homePod("shop", "db", "10.1.2.3", nil)), nil, honorFieldSelectors, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create networkpolicies shop-1f2e/web"})
		if n := env.podWatches(); n != 0 {
			t.Errorf("all pods are watched, %d times", n)
		}

		env.setPolicy(webPolicy(networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: "192.0.2.0/24"}}))
		env.settle()
		env.expectWrites("it changes", nil, []string{"update networkpolicies shop-1f2e/web"})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
		if n := env.podWatches(); n != 0 {
			t.Errorf("all pods are watched, %d times", n)
		}
		if err := env.home.Tracker().Delete(networkingv1.SchemeGroupVersion.WithResource("networkpolicies"), "shop", "web"); err != nil {
			t.Fatal(err)
		}

		env.settle()
		env.expectWrites("it is deleted", nil, []string{"delete networkpolicies shop-1f2e/web"})
	})
}

// Selected pods of home appear by their IPs as the peer sees them. Changes are batched, and irrelevant ones cause no
// write.
func TestPair_NetworkPolicyPodSelector(t *testing.T) {
	db := map[string]string{"app": "db"}
	table, err := address.NewTable([]address.Alias{{Range: netip.MustParsePrefix("10.1.0.0/16"),
		As: netip.MustParsePrefix("100.71.0.0/16")}})
	if err != nil {
		t.Fatal(err)
	}

	elsewhere := homePod("private", "db", "10.1.9.9", db)
	here := homePod("shop", "db", "10.1.2.3", db)
	local := homePod("shop", "far", "10.1.7.7", db) // runs at the peer
	local.Spec.NodeName = "far"
	prepare := func(env *testEnv) {
		honorFieldSelectors(env)
		env.setState(func(s *State) { s.OwnAddresses = table })
	}
	policy := webPolicy(networkingv1.NetworkPolicyPeer{PodSelector: label("app", "db")})
	runPair(t, objs(policy, here, elsewhere, homePod("shop", "cache", "10.1.2.4", nil)), nil, prepare, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create networkpolicies shop-1f2e/web"})
		if diff := cmp.Diff("app=db 100.71.2.3/32", env.allowedPeers()); diff != "" {
			t.Errorf("at the start (-want +got):\n%s", diff)
		}

		for i := range 20 {
			if err := env.home.Tracker().Add(homePod("shop", fmt.Sprintf("db-%d", i), fmt.Sprintf("10.1.3.%d", i), db)); err != nil {
				t.Fatal(err)
			}
		}

		if err := env.home.Tracker().Add(local); err != nil {
			t.Fatal(err)
		}

		env.advance(90 * time.Millisecond)
		if w := env.writes(env.peer); len(w) != 0 {
			t.Errorf("written at once: %v", w)
		}

		env.settle()
		env.writes(env.home) // of the pod on the virtual node
		env.expectWrites("twenty pods were added", nil, []string{"update networkpolicies shop-1f2e/web"})
		if got := env.allowedPeers(); len(strings.Fields(got)) != 22 || !strings.Contains(got, "100.71.3.19/32") ||
			strings.Contains(got, "7.7") {
			t.Errorf("twenty pods were added: %s", got)
		}

		busy := here.DeepCopy()
		busy.Status.Message = "busy"
		env.update(env.home, "pods", busy)
		env.advance(time.Hour)
		env.expectWrites("a status changes", nil, nil)
		busy.Labels = nil
		env.update(env.home, "pods", busy)
		env.settle()
		env.expectWrites("it is no longer selected", nil, []string{"update networkpolicies shop-1f2e/web"})
		if got := env.allowedPeers(); strings.Contains(got, "100.71.2.3/32") {
			t.Errorf("it is still selected: %s", got)
		}
	})
}

// Namespace selectors are resolved at home, and again when labels change or a tenant namespace appears.
func TestPair_NetworkPolicyNamespaceSelector(t *testing.T) {
	tools := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "tools"}}
	policy := webPolicy(networkingv1.NetworkPolicyPeer{NamespaceSelector: label("team", "blue")})
	runPair(t, objs(policy, tools, homePod("tools", "probe", "10.1.2.3", nil)), nil, honorFieldSelectors, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create networkpolicies shop-1f2e/web"})
		if got := env.allowedPeers(); got != "" {
			t.Errorf("got peers %s, want none", got)
		}

		blue := tools.DeepCopy()
		blue.Labels = map[string]string{"team": "blue"}
		env.update(env.home, "namespaces", blue)
		env.settle()
		env.expectWrites("a namespace is selected", nil, []string{"update networkpolicies shop-1f2e/web"})
		if diff := cmp.Diff("10.1.2.3/32", env.allowedPeers()); diff != "" {
			t.Errorf("a namespace is selected (-want +got):\n%s", diff)
		}

		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "tools": "tools-1f2e"} })
		env.settle()
		env.expectWrites("it is at the peer too", nil, []string{"update networkpolicies shop-1f2e/web"})
		if diff := cmp.Diff("tools-1f2e/<none> 10.1.2.3/32", env.allowedPeers()); diff != "" {
			t.Errorf("it is at the peer too (-want +got):\n%s", diff)
		}
	})
}

// A new process waits for the pod cache before it writes a policy.
func TestPair_PolicyRestartWritesNothing(t *testing.T) {
	policy := webPolicy(networkingv1.NetworkPolicyPeer{PodSelector: label("app", "db")})
	pod := homePod("shop", "db", "10.1.2.3", map[string]string{"app": "db"})
	copied := translate.NetworkPolicy(policy, translate.Env{
		Origin: "consumer-1", RemoteNamespace: "shop-1f2e",
	})
	copied.UID = "made-1"
	copied.Spec.Ingress[0].From = append(copied.Spec.Ingress[0].From,
		networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: "10.1.2.3/32"}})
	runPair(t, objs(policy, pod), objs(copied), honorFieldSelectors, func(env *testEnv) {
		env.advance(time.Hour)
		env.expectWrites("an hour after the start", nil, nil)
	})
}

// Twins have a label that says whether a policy of home selects them.
func TestPair_IsolatedTwins(t *testing.T) {
	web := map[string]string{"app": "web"}
	local := LocalPod(func(pod *corev1.Pod) { pod.Labels = web })
	runPair(t, objs(local, webPolicy()), nil, nil, func(env *testEnv) {
		env.writes(env.peer)
		if got := env.twin().Labels[v1alpha1.LabelIsolated]; got != v1alpha1.IsolatedIngress {
			t.Errorf("a twin that a policy selects has %s=%q", v1alpha1.LabelIsolated, got)
		}

		other := webPolicy()
		other.Spec.PodSelector = *label("app", "db")
		env.setPolicy(other)
		env.advance(time.Minute)
		if w := strings.Join(env.writes(env.peer), ", "); !strings.Contains(w, "patch pods shop-1f2e/web") {
			t.Errorf("the policy selects others: %s", w)
		}
		if got, ok := env.twin().Labels[v1alpha1.LabelIsolated]; ok {
			t.Errorf("the policy selects others, and the twin has %s=%q", v1alpha1.LabelIsolated, got)
		}

		env.setPolicy(webPolicy())
		env.advance(time.Minute)
		if got := env.twin().Labels[v1alpha1.LabelIsolated]; got != v1alpha1.IsolatedIngress {
			t.Errorf("the policy selects it again, and the twin has %s=%q", v1alpha1.LabelIsolated, got)
		}

		env.writes(env.peer)
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
	})
}

// A policy that selects all pods uses the pod CIDRs once they are known, and is not rewritten for each pod.
func TestPair_NetworkPolicySelectsAllPods(t *testing.T) {
	policy := webPolicy(networkingv1.NetworkPolicyPeer{NamespaceSelector: &metav1.LabelSelector{}})
	runPair(t, objs(policy, homePod("shop", "db", "10.1.2.3", nil)), nil, honorFieldSelectors, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create networkpolicies shop-1f2e/web"})
		env.setState(func(s *State) { s.OwnPods = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")} })
		env.settle()
		env.expectWrites("the CIDR is known", nil, []string{"update networkpolicies shop-1f2e/web"})
		if diff := cmp.Diff("shop-1f2e/<none> 10.1.0.0/16", env.allowedPeers()); diff != "" {
			t.Errorf("the CIDR is known (-want +got):\n%s", diff)
		}
		if err := env.home.Tracker().Add(homePod("shop", "cache", "10.1.2.4", nil)); err != nil {
			t.Fatal(err)
		}

		env.setState(func(s *State) { s.OwnPods = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")} })
		env.advance(time.Hour)
		env.expectWrites("another pod", nil, nil)
	})
}
