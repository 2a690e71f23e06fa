package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// rounds is how many random clusters each test generates.
const rounds = 150

// inputGenerator builds a random cluster.
type inputGenerator struct {
	*rand.Rand
	in    Input
	peers []string
	idle  bool // no pod is unschedulable, and home has ample capacity
}

func randomInput(seed uint64) Input {
	m := &inputGenerator{Rand: rand.New(rand.NewPCG(seed, 7)), in: Input{Now: noon()}}
	m.idle = m.IntN(2) == 0
	for i := range 1 + m.IntN(4) {
		cpu := 1 + m.IntN(16)
		if m.idle {
			cpu *= 8
		}
		m.in.Nodes = append(m.in.Nodes, m.randomize(localNode(fmt.Sprintf("own-%d", i), fmt.Sprint(cpu))))
	}

	for i := range 1 + m.IntN(5) {
		peer := fmt.Sprintf("peer-%d", i)
		m.peers = append(m.peers, peer)
		m.in.Nodes = append(m.in.Nodes, m.randomize(virtualNode(peer, fmt.Sprint(m.IntN(20)))))
	}

	for i := range 1 + m.IntN(3) {
		m.in.Policies = append(m.in.Policies, m.policy(fmt.Sprintf("policy-%d", i)))
	}

	for i := range m.IntN(80) {
		m.in.Pods = append(m.in.Pods, m.pod(fmt.Sprintf("web%d-%d", m.IntN(5), i)))
	}

	m.in.History = History{Room: map[string][]Sample{}}
	for _, p := range m.in.Policies {
		m.in.History.Room["shop/"+p.Name] = []Sample{{noon().Add(-time.Duration(m.IntN(10)) * time.Minute), m.IntN(40)}}
	}
	return m.in
}

// randomInputWithPools adds pools, groups and pending twins to randomInput.
func randomInputWithPools(seed uint64) Input {
	in := randomInput(seed)
	rng := rand.New(rand.NewPCG(seed, 11))
	for i := range 3 {
		capacity := withFree(int32(rng.IntN(4)), fmt.Sprint(1+rng.IntN(4)))
		if rng.IntN(2) == 0 {
			capacity = growing("2")
		}
		in.Nodes = append(in.Nodes, poolNode("peer-0", fmt.Sprintf("p%d", i), "20", i, capacity))
	}

	for i := range in.Pods {
		p := &in.Pods[i]
		if p.Spec.NodeName != "" && rng.IntN(2) == 0 {
			hanging("peer-0", fmt.Sprintf("p%d", rng.IntN(3)), time.Duration(rng.IntN(15))*time.Minute)(p)
		}
		if rng.IntN(4) == 0 {
			inGroup(fmt.Sprint(rng.IntN(8)), rng.IntN(4)-1)(p)
		}
	}

	return in
}

func (m *inputGenerator) randomize(n *corev1.Node) *corev1.Node {
	n.Labels["disk"] = []string{"ssd", "hdd"}[m.IntN(2)]
	n.Labels[v1alpha1.LabelPrice] = []string{"", "free", "1", "0.5"}[m.IntN(4)]
	switch m.IntN(8) {
	case 0:
		n.Spec.Unschedulable = true
	case 1:
		n.Status.Conditions = nil
	case 2:
		n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: "team", Value: "a", Effect: corev1.TaintEffectNoSchedule})
	}

	return n
}

func (m *inputGenerator) policy(name string) Policy {
	p := newPolicy(v1alpha1.Burst{}, m.peers...)
	p.Name = name
	p.Burst.Choose = []v1alpha1.BurstChoice{"", v1alpha1.BurstInOrder, v1alpha1.BurstWeighted, v1alpha1.BurstCheapest}[m.IntN(4)]
	if m.IntN(3) == 0 {
		p.Burst.Threshold = &v1alpha1.BurstThreshold{Pods: new(int32(m.IntN(10)))}
	}
	if m.IntN(2) == 0 {
		p.Burst.ComeHome.MaxConcurrent = new(int32(1 + m.IntN(4)))
	}
	if m.IntN(4) == 0 {
		p.Repatriate = noon().Add(-time.Duration(m.IntN(3)) * time.Hour)
	}

	m.Shuffle(len(p.Peers), func(i, j int) { p.Peers[i], p.Peers[j] = p.Peers[j], p.Peers[i] })
	for i := range p.Peers {
		p.Peers[i].Weight = int32(1 + m.IntN(5))
		if m.IntN(3) == 0 {
			p.Peers[i].MaxPods = new(int32(m.IntN(6)))
		}
		if m.IntN(3) == 0 {
			p.Peers[i].MaxRequests = resourceList("cpu", fmt.Sprint(m.IntN(8)))
		}
	}

	return p
}

func (m *inputGenerator) pod(name string) Pod {
	p := newPod(name, createdAgo(time.Duration(m.IntN(20))*time.Minute),
		requesting("cpu", fmt.Sprintf("%dm", m.IntN(3000)), "memory", fmt.Sprintf("%dMi", m.IntN(4000))))
	p.Policy = m.IntN(len(m.in.Policies)+1) - 1
	p.Movable = m.IntN(8) > 0
	p.Settled = m.IntN(8) > 0
	p.Migrating = m.IntN(20) == 0
	p.ScaleUpRefused = m.IntN(2) == 0
	if m.IntN(3) == 0 {
		withPriority(int32(m.IntN(3)))(&p)
	}
	if m.IntN(4) == 0 {
		selecting("disk", "ssd")(&p)
	}

	if m.IntN(4) == 0 {
		p.Spec.Tolerations = []corev1.Toleration{{Key: "team", Operator: corev1.TolerationOpEqual, Value: "a"}}
	}

	scenario := m.IntN(6)
	if m.idle {
		scenario = 2 + m.IntN(10)
	}

	switch scenario {
	case 0, 1:
		unschedulableFor(time.Duration(m.IntN(40)) * time.Second)(&p)
		for range m.IntN(3) {
			sentTo(m.peers[m.IntN(len(m.peers))], time.Duration(m.IntN(40))*time.Second)(&p)
		}
	case 2:
		withGate(&p)
	case 3, 4, 6, 7, 8, 9, 10, 11:
		on(m.in.Nodes[m.IntN(len(m.in.Nodes))].Name)(&p)
		if m.IntN(6) == 0 {
			releasedAgo(time.Second)(&p)
		}
	}

	if m.IntN(12) == 0 {
		terminating(&p)
	}
	return p
}

// ledger sums the requests of pods in peers, independently of Decide's accounting.
type ledger map[string]corev1.ResourceList

func (l ledger) add(key string, p Pod) {
	if l[key] == nil {
		l[key] = corev1.ResourceList{}
	}

	one := resourceList("pods", "1")
	for _, list := range []corev1.ResourceList{p.Requests, one} {
		for name, q := range list {
			sum := l[key][name]
			sum.Add(q)
			l[key][name] = sum
		}
	}
}

// exceeded describes a limit that is exceeded for a resource that p requests, or returns "".
func (l ledger) exceeded(key string, limit corev1.ResourceList, p Pod) string {
	for name, maximum := range limit {
		if q := p.Requests[name]; q.IsZero() && name != corev1.ResourcePods {
			continue
		}
		if used := l[key][name]; used.Cmp(maximum) > 0 {
			return fmt.Sprintf("%s has %s of %s, over the limit of %s", key, used.String(), name, maximum.String())
		}
	}
	return ""
}

func TestDecide_RespectsLimitsAndSelectors(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	overflowed := 0
	for round := range uint64(rounds) {
		in := randomInput(seed + round)
		decided := map[*corev1.Pod]Decision{}
		for _, d := range Decide(in).Decisions {
			if _, twice := decided[d.Pod]; twice {
				t.Errorf("seed %d: two decisions about %s", seed+round, d.Pod.Name)
			}
			decided[d.Pod] = d
		}

		nodes := ledger{}
		limits := ledger{}
		byPeer := map[string]*corev1.Node{}
		byNode := map[string]string{}
		for _, n := range in.Nodes {
			if peer := n.Labels[v1alpha1.LabelPeer]; peer != "" {
				byPeer[peer] = n
				byNode[n.Name] = peer
			}
		}

		for _, p := range in.Pods {
			peer := byNode[p.Spec.NodeName]
			counts := map[string]bool{}
			for _, s := range ParseBurst(p.Annotations[v1alpha1.AnnotationBurst]) {
				counts[s.Peer] = p.Spec.NodeName == ""
			}

			if d := decided[p.Pod]; d.Action == Overflow {
				peer = d.Peer
			}

			if peer != "" {
				if !strings.Contains(decided[p.Pod].Message, "can preempt") { // that takes the capacity of its victims
					nodes.add(peer, p)
				}
				counts[peer] = true
			}

			for at, here := range counts {
				if here {
					limits.add(fmt.Sprint(p.Policy, at), p)
				}
			}
		}

		for _, p := range in.Pods {
			d, ok := decided[p.Pod]
			if !ok || d.Action != Overflow {
				continue
			}

			overflowed++
			node := byPeer[d.Peer]
			if strings.Contains(d.Message, "can preempt") {
				if !slices.ContainsFunc(in.Pods, func(o Pod) bool { return o.Spec.NodeName == node.Name && priority(o.Pod) < priority(p.Pod) }) {
					t.Errorf("seed %d: %s has no pod to preempt", seed+round, p.Name)
				}
			} else if why := nodes.exceeded(d.Peer, node.Status.Allocatable, p); why != "" {
				t.Errorf("seed %d: %s", seed+round, why)
			}

			for _, peer := range in.Policies[p.Policy].Peers {
				limit := peer.MaxRequests.DeepCopy()
				if limit == nil {
					limit = corev1.ResourceList{}
				}
				if peer.MaxPods != nil {
					limit[corev1.ResourcePods] = *resource.NewQuantity(int64(*peer.MaxPods), resource.DecimalSI)
				}
				if why := limits.exceeded(fmt.Sprint(p.Policy, d.Peer), limit, p); peer.Name == d.Peer && why != "" {
					t.Errorf("seed %d: policy %s", seed+round, why)
				}
			}

			for _, violation := range placementViolations(p, node) {
				t.Errorf("seed %d: %s on %s, %s", seed+round, p.Name, node.Name, violation)
			}
		}
	}

	if overflowed < rounds/4 {
		t.Errorf("only %d pods overflowed in %d clusters: nothing is tested", overflowed, rounds)
	}
}

// placementViolations lists the reasons why a generated pod must not run on a generated node.
func placementViolations(p Pod, n *corev1.Node) (violations []string) {
	if want := p.Spec.NodeSelector["disk"]; want != "" && n.Labels["disk"] != want {
		violations = append(violations, "which it does not select")
	}
	if len(n.Spec.Taints) > 1 && len(p.Spec.Tolerations) == 0 {
		violations = append(violations, "whose taint it does not tolerate")
	}
	if n.Spec.Unschedulable || len(n.Status.Conditions) == 0 {
		violations = append(violations, "which is cordoned or not Ready")
	}
	return violations
}

func TestDecide_IndependentOfInputOrder(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	for round := range uint64(rounds) {
		generate := []func(uint64) Input{randomInput, randomInputWithPools}[round%2]
		in := generate(seed + round)
		want := Decide(in)
		if diff := cmp.Diff(generate(seed+round), in); diff != "" {
			t.Fatalf("seed %d: the input was changed (-before +after):\n%s", seed+round, diff)
		}

		rng := rand.New(rand.NewPCG(seed, round))
		in.Nodes = append([]*corev1.Node{}, in.Nodes...)
		in.Pods = append([]Pod{}, in.Pods...)
		rng.Shuffle(len(in.Nodes), reflect.Swapper(in.Nodes))
		rng.Shuffle(len(in.Pods), reflect.Swapper(in.Pods))

		order := rng.Perm(len(in.Policies))
		policies := make([]Policy, len(order))
		states := make([]State, len(order))
		for before, after := range order {
			policies[after] = in.Policies[before]
			states[after] = want.Policies[before]
		}

		for i := range in.Pods {
			if in.Pods[i].Policy >= 0 {
				in.Pods[i].Policy = order[in.Pods[i].Policy]
			}
		}

		in.Policies = policies
		want.Policies = states
		if diff := cmp.Diff(want, Decide(in)); diff != "" {
			t.Fatalf("seed %d (-first +shuffled):\n%s", seed+round, diff)
		}
	}
}

func TestDecide_RespectsMaxConcurrent(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	returned := 0
	for round := range uint64(rounds) {
		in := randomInput(seed + round)
		out := Decide(in)
		virtual := map[string]bool{}
		for _, n := range in.Nodes {
			virtual[n.Name] = n.Labels[v1alpha1.LabelPeer] != ""
		}

		coming := map[int]int{}
		leaving := map[int]int{}
		for _, p := range in.Pods {
			for _, d := range out.Decisions {
				if d.Pod == p.Pod && d.Action == ComeHome {
					coming[p.Policy]++
					returned++
					if !p.Movable || (!p.Settled && Ready(p.Pod)) || p.Migrating || p.DeletionTimestamp != nil || !virtual[p.Spec.NodeName] {
						t.Errorf("seed %d: %s may not come home", seed+round, p.Name)
					}
				}
			}

			if virtual[p.Spec.NodeName] && (p.DeletionTimestamp != nil || p.Labels[v1alpha1.LabelMoving] != "") {
				leaving[p.Policy]++
			}
		}

		for i, policy := range in.Policies {
			maximum := defaultMaxConcurrent
			if n := policy.Burst.ComeHome.MaxConcurrent; n != nil {
				maximum = int(*n)
			}
			if coming[i] > 0 && coming[i]+leaving[i] > maximum {
				t.Errorf("seed %d: %d new moves and %d in progress, over the limit of %d", seed+round, coming[i], leaving[i], maximum)
			}
		}
	}

	if returned < rounds/10 {
		t.Errorf("only %d pods came home in %d clusters: nothing is tested", returned, rounds)
	}
}

// largeInput returns the largest cluster that Decide must handle quickly: 10,000 pods, half of them unschedulable, and
// 50 peers.
func largeInput() Input {
	in := Input{Now: noon()}
	for i := range 200 {
		in.Nodes = append(in.Nodes, localNode(fmt.Sprintf("own-%03d", i), "25"))
	}

	var peers []string
	for i := range 50 {
		peer := fmt.Sprintf("peer-%02d", i)
		peers = append(peers, peer)
		in.Nodes = append(in.Nodes, virtualNode(peer, fmt.Sprint(40+i)))
	}

	for i := range 20 {
		p := newPolicy(v1alpha1.Burst{}, peers...)
		p.Name = fmt.Sprintf("policy-%d", i)
		p.Burst.Choose = []v1alpha1.BurstChoice{v1alpha1.BurstWeighted, v1alpha1.BurstInOrder}[i%2]
		for k := range p.Peers {
			p.Peers[k].MaxPods = new(int32(100))
		}
		in.Policies = append(in.Policies, p)
	}

	for i := range 10000 {
		p := newPod(fmt.Sprintf("web%d-%d", i%200, i), requesting("cpu", fmt.Sprintf("%dm", 900+i%7*50), "memory", "1Gi"))
		p.Policy = i % 20
		p.CreationTimestamp = metav1.NewTime(noon().Add(-time.Duration(i%3600) * time.Second))
		switch {
		case i%10 < 4:
			on(fmt.Sprintf("own-%03d", i/10%200))(&p)
		case i%10 == 4:
			on(fmt.Sprintf("spillway-peer-%02d", i/10%50))(&p)
		default:
			unschedulableFor(time.Minute)(&p)
			if i%10 > 7 {
				sentTo(peers[i%50], 50*time.Second)(&p)
			}
		}
		in.Pods = append(in.Pods, p)
	}

	return in
}

// BenchmarkDecidePools measures pools with many nodes, groups and pending twins. The time per pod must not grow with their number.
func BenchmarkDecidePools(b *testing.B) {
	for _, pods := range []int{2500, 10000} {
		in := Input{Now: noon(), Nodes: []*corev1.Node{localNode("own", "1")}, Policies: []Policy{newPolicy(v1alpha1.Burst{}, "cloud")}}
		for i := range v1alpha1.MaxPools {
			n := poolNode("cloud", fmt.Sprintf("p%d", i), "8000", i, withFree(500, "4"))
			n.Status.Allocatable[corev1.ResourcePods] = resource.MustParse("8000")
			in.Nodes = append(in.Nodes, n)
		}

		for i := range pods {
			p := newPod(fmt.Sprintf("web%d-%d", i%200, i), requesting("cpu", fmt.Sprintf("%dm", 900+i%7*50)))
			switch i % 4 {
			case 0:
				hanging("cloud", "p0", time.Minute)(&p)
			case 1:
				withGate(&p)
				inGroup(fmt.Sprint(i/40), 1)(&p)
			default:
				unschedulableFor(time.Minute)(&p)
			}
			in.Pods = append(in.Pods, p)
		}

		b.Run(fmt.Sprint(pods), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Decide(in)
			}
		})
	}
}

func BenchmarkDecide(b *testing.B) {
	in := largeInput()
	b.ReportAllocs()
	for b.Loop() {
		if out := Decide(in); len(out.Decisions) == 0 {
			b.Fatal("nothing was decided")
		}
	}
}
