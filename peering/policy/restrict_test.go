package policy

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func peeringInRegion(name, region string) *v1alpha1.Peering {
	return &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"region": region}},
		Spec:       v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}},
	}
}

func shopNamespace(label, selector string) *corev1.Namespace {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	if label != "" {
		ns.Labels = map[string]string{v1alpha1.LabelOffload: label}
	}
	if selector != "" {
		ns.Annotations = map[string]string{residency.Annotation: selector}
	}
	return ns
}

func setOf(specs ...v1alpha1.OffloadPolicySpec) Set {
	var policies []*v1alpha1.OffloadPolicy
	for i, spec := range specs {
		policies = append(policies, &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: string(rune('a' + i))}, Spec: spec})
	}
	return NewSet(policies, nil)
}

func TestGrant(t *testing.T) {
	type spec = v1alpha1.OffloadPolicySpec
	allToCloud := spec{Peers: []v1alpha1.PeerChoice{{Name: "cloud"}}, Reflect: v1alpha1.Reflect{Secrets: v1alpha1.ReflectAll}}
	noIngressesToEdge := spec{Peers: []v1alpha1.PeerChoice{{Name: "edge"}}, Reflect: v1alpha1.Reflect{Ingresses: v1alpha1.ReflectNone}}
	byArch := spec{Peers: []v1alpha1.PeerChoice{{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"arch": "arm64"}}}}}
	type result struct{ pods, services, ifActive, uncertain, allSecrets, noIngresses bool }

	for name, row := range map[string]struct {
		set           Set
		label         string
		old, noLabels bool
		want          result
	}{
		"a policy names another peer":            {set: setOf(allToCloud)},
		"the same with an old Peering":           {set: setOf(allToCloud), old: true, want: result{ifActive: true}},
		"a closed namespace with an old Peering": {set: setOf(), old: true},
		"the label opens, but not for All":       {set: setOf(allToCloud), label: v1alpha1.OffloadEnabled, want: result{pods: true}},
		"each peer gets its own policy's settings": {set: setOf(allToCloud, noIngressesToEdge),
			want: result{pods: true, noIngresses: true}},
		"no peers means all": {set: setOf(spec{Reflect: allToCloud.Reflect}),
			want: result{pods: true, allSecrets: true}},
		"when: Never opens nothing":           {set: setOf(spec{When: v1alpha1.OffloadNever}, allToCloud)},
		"the label for Services":              {set: setOf(spec{}), label: v1alpha1.OffloadServices, want: result{services: true}},
		"the label closes":                    {set: setOf(spec{}), label: v1alpha1.OffloadDisabled},
		"a selector that does not match":      {set: setOf(byArch)},
		"a selector, and no labels are known": {set: setOf(byArch), noLabels: true, want: result{pods: true, uncertain: true}},
	} {
		t.Run(name, func(t *testing.T) {
			peering := peeringInRegion("edge", "eu")
			if row.old {
				peering.Status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-edge"}}
			}
			g := row.set.Grant(shopNamespace(row.label, ""), peering, VirtualNode{Peer: "edge"}, !row.noLabels)
			if got := (result{g.Pods, g.Services, g.ServicesIfActive, g.Uncertain, g.All["secret"], g.None["ingress"]}); got != row.want {
				t.Errorf("%s: %+v, want %+v", name, got, row.want)
			}
		})
	}
}

// admitted returns the pod as the webhook would mutate it.
func admitted(set Set, pod *corev1.Pod) *corev1.Pod {
	pod = pod.DeepCopy()
	if s, ok := set.Steer(pod); ok {
		pod.Spec.Tolerations = s.Tolerations
		pod.Spec.Affinity = s.Affinity
		pod.Spec.SchedulingGates = s.Gates
		pod.Labels = labels.Merge(pod.Labels, s.Labels)
		pod.Annotations = map[string]string{v1alpha1.AnnotationPolicy: s.Policy}
		for key, value := range s.Annotations {
			pod.Annotations[key] = value
		}
	}

	return pod
}

// allowedClusters returns where the scheduler may put a pod: h for home, e for eu, u for us.
func allowedClusters(pod *corev1.Pod) (out string) {
	for _, peer := range []string{"home", "eu", "us"} {
		node := &corev1.Node{}
		tolerated := peer == "home"
		if peer != "home" {
			node.Labels = map[string]string{v1alpha1.LabelPeer: peer, v1alpha1.LabelPeerPrefix + peer: ""}
		}

		for _, t := range pod.Spec.Tolerations {
			tolerated = tolerated || toleratesAllPeers(t)
		}

		if fits, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node); fits && tolerated {
			out += peer[:1]
		}
	}

	return out
}

func TestSteer_Residency(t *testing.T) {
	peerings := []*v1alpha1.Peering{peeringInRegion("eu", "eu"), peeringInRegion("us", "us")}
	when := func(w v1alpha1.OffloadWhen) Set { return setOf(v1alpha1.OffloadPolicySpec{When: w}) }
	plain := &corev1.Pod{Spec: corev1.PodSpec{ImagePullSecrets: []corev1.LocalObjectReference{{Name: "key"}}}}
	tolerant := plain.DeepCopy()
	tolerant.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}

	for name, row := range map[string]struct {
		set             Set
		label, selector string
		keyDisabled     bool
		pod             *corev1.Pod
		want            string
	}{
		"Always":                         {set: when(v1alpha1.OffloadAlways), selector: "region=eu", pod: plain, want: "e"},
		"Allowed":                        {set: when(v1alpha1.OffloadAllowed), selector: "region=eu", pod: plain, want: "he"},
		"an invalid selector":            {set: when(v1alpha1.OffloadAllowed), selector: "region:eu", pod: plain, want: "h"},
		"the label and a toleration":     {label: v1alpha1.OffloadEnabled, selector: "region=eu", pod: tolerant, want: "he"},
		"Always, with a disabled Secret": {set: when(v1alpha1.OffloadAlways), keyDisabled: true, pod: plain, want: "h"},
		"the label, with that Secret":    {label: v1alpha1.OffloadEnabled, keyDisabled: true, pod: tolerant, want: "h"},
	} {
		t.Run(name, func(t *testing.T) {
			var disabled func(residency.Kind, string) bool
			if row.keyDisabled {
				disabled = func(kind residency.Kind, name string) bool { return kind == residency.Secret && name == "key" }
			}

			open := row.set.Restrict(shopNamespace(row.label, ""), peerings, nil)
			restricted := row.set.Restrict(shopNamespace(row.label, row.selector), peerings, disabled)
			pod := admitted(restricted, row.pod)
			if got := allowedClusters(pod); got != row.want {
				t.Errorf("%s: may go to %q, want %q", name, got, row.want)
			}
			if _, kept := pod.Labels[v1alpha1.LabelKeptAtHome]; kept != row.keyDisabled {
				t.Errorf("%s: labels %v", name, pod.Labels)
			}
			if restricted.Outdated(pod) || !open.Outdated(pod) || !restricted.Outdated(admitted(open, row.pod)) {
				t.Errorf("%s: a pending pod should be outdated exactly when the rule has changed", name)
			}
		})
	}
}

func TestResidency_OverridesPoliciesAndBursts(t *testing.T) {
	ns := shopNamespace("", "region=eu")
	set := setOf(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst}).Restrict(ns,
		[]*v1alpha1.Peering{peeringInRegion("eu", "eu"), peeringInRegion("us", "us")}, nil)
	if chosen := set.MatchingPeers("a", []VirtualNode{{Peer: "eu"}, {Peer: "us"}}); len(chosen) != 1 || chosen[0].Peer != "eu" {
		t.Errorf("bursts go to %v", chosen)
	}

	eu := set.Evaluate(ns, &corev1.Pod{}, VirtualNode{Peer: "eu"})
	us := set.Evaluate(ns, &corev1.Pod{},
		VirtualNode{Peer: "us"})
	if eu.Refusal != "" || us.Refusal == "" {
		t.Errorf("refusals: eu %q, us %q", eu.Refusal, us.Refusal)
	}
}
