package placement

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// startupDelay is how long a simulated pod takes to become Ready after it is bound.
const startupDelay = 3 * time.Second

// simulation is a cluster with simulated time. Pods request whole CPUs.
type simulation struct {
	t          *testing.T
	now        time.Time
	nodes      []*corev1.Node
	policies   []Policy
	sets       []*replicaSet
	pods       []*Pod
	history    History
	next       time.Time
	changed    bool
	serial     int
	sent       map[types.UID]int // how often a pod was sent to a peer
	cameHome   []string
	rejectHome bool // the scheduler rejects all local nodes, regardless of capacity
	decided    int  // calls of Decide
	pools      []*simulatedPool
	takenBack  int
}

// replicaSet is a simulated ReplicaSet. It scales down by lowest deletion cost, then newest first.
type replicaSet struct {
	name     string
	policy   int
	replicas int
	cpu      int64 // of each pod; defaults to 1
}

func newSimulation(t *testing.T, homeCPU string, sets ...*replicaSet) *simulation {
	return &simulation{
		t: t, now: noon(), sets: sets, sent: map[types.UID]int{},
		nodes: []*corev1.Node{localNode("own-a", homeCPU), localNode("own-b", homeCPU), virtualNode("west", "500"),
			virtualNode("east", "500")},
		policies: []Policy{newPolicy(v1alpha1.Burst{}, "west", "east")},
	}
}

// run advances the time by d, one second at a time.
func (s *simulation) run(d time.Duration, each func()) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(time.Second) {
		if each != nil {
			each()
		}

		for _, set := range s.sets {
			s.scale(set)
		}

		s.schedule()
		for _, pool := range s.pools {
			s.provide(pool)
		}

		s.start()
		s.evict()
		if s.changed || (!s.next.IsZero() && !s.now.Before(s.next)) {
			s.changed = false
			s.decide()
		}
	}
}

// podsOf returns the pods of a ReplicaSet, without released ones.
func (s *simulation) podsOf(set *replicaSet) (out []*Pod) {
	for _, p := range s.pods {
		if len(p.OwnerReferences) > 0 && p.OwnerReferences[0].Name == set.name {
			out = append(out, p)
		}
	}
	return out
}

func (s *simulation) scale(set *replicaSet) {
	owned := s.podsOf(set)
	for range set.replicas - len(owned) {
		s.serial++
		p := newPod(fmt.Sprintf("%s-%04d", set.name, s.serial), requesting("cpu", fmt.Sprint(max(1, set.cpu))))
		p.CreationTimestamp = metav1.NewTime(s.now)
		p.Policy = set.policy
		s.pods = append(s.pods, &p)
		s.changed = true
	}

	slices.SortFunc(owned, func(a, b *Pod) int {
		return cmp.Or(cmp.Compare(deletionCost(a), deletionCost(b)), strings.Compare(b.Name, a.Name))
	})
	for _, p := range owned[:max(0, len(owned)-set.replicas)] {
		s.remove(p)
	}
}

func deletionCost(p *Pod) int {
	if p.Spec.NodeName == "" {
		return math.MinInt // a ReplicaSet deletes unbound pods first
	}
	if p.Annotations[corev1.PodDeletionCost] != "" {
		return -100
	}
	return 0
}

func (s *simulation) remove(p *Pod) {
	s.pods = slices.DeleteFunc(s.pods, func(o *Pod) bool { return o == p })
	s.changed = true
}

// schedule binds each pod to the tolerated node with the most free capacity.
func (s *simulation) schedule() {
	free := map[string]int64{}
	for _, n := range s.nodes {
		free[n.Name] = n.Status.Allocatable.Cpu().Value()
	}

	for _, p := range s.pods {
		free[p.Spec.NodeName] -= cpuOf(p)
	}

	for _, p := range s.pods {
		if p.Spec.NodeName != "" {
			continue
		}

		var best *corev1.Node
		for _, n := range s.nodes {
			peer := n.Labels[v1alpha1.LabelPeer]
			tolerated := (peer == "" && !s.rejectHome) || (peer != "" && wasSentTo(p, n))
			if tolerated && free[n.Name] >= cpuOf(p) && (best == nil || free[n.Name] > free[best.Name]) {
				best = n
			}
		}

		if best != nil {
			free[best.Name] -= cpuOf(p)
			s.updatePod(p, func(p *corev1.Pod) {
				p.Spec.NodeName = best.Name
				p.Status.Conditions = []corev1.PodCondition{{
					Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(s.now)}}
			})
		} else if len(p.Status.Conditions) == 0 {
			s.updatePod(p, func(p *corev1.Pod) {
				p.Status.Conditions = []corev1.PodCondition{{
					Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
					LastTransitionTime: metav1.NewTime(s.now), Message: "0/4 nodes are available: 4 Insufficient cpu."}}
			})
		}
	}
}

func cpuOf(p *Pod) int64 { return p.Requests.Cpu().Value() }

// wasSentTo reports whether a pod tolerates the peer and the pool of a virtual node.
func wasSentTo(p *Pod, n *corev1.Node) bool {
	attempts := ParseBurst(p.Annotations[v1alpha1.AnnotationBurst])
	pool := n.Labels[v1alpha1.LabelPool]
	return slices.ContainsFunc(attempts, func(a BurstAttempt) bool { return a.Peer == n.Labels[v1alpha1.LabelPeer] }) &&
		(pool == "" || slices.ContainsFunc(attempts, func(a BurstAttempt) bool { return a.Pool == pool }))
}

// updatePod replaces a pod with a modified copy, as an informer cache does.
func (s *simulation) updatePod(p *Pod, mutate func(p *corev1.Pod)) {
	p.Pod = p.DeepCopy()
	mutate(p.Pod)
	s.changed = true
}

func (s *simulation) start() {
	for _, p := range s.pods {
		if c := p.Status.Conditions; len(c) == 1 && c[0].Status == corev1.ConditionTrue &&
			s.now.Sub(c[0].LastTransitionTime.Time) >= startupDelay {
			s.updatePod(p, func(p *corev1.Pod) {
				p.Status.Conditions = append(p.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
			})
		}
	}
}

func (s *simulation) ready(set *replicaSet) (n int) {
	for _, p := range s.podsOf(set) {
		if Ready(p.Pod) {
			n++
		}
	}
	return n
}

// evict removes released pods once their ReplicaSet has all replicas Ready.
func (s *simulation) evict() {
	for _, set := range s.sets {
		for _, p := range slices.Clone(s.pods) {
			if p.Labels[v1alpha1.LabelMoving] == "uid-"+set.name && s.ready(set) >= set.replicas {
				s.remove(p)
			}
		}
	}
}

func (s *simulation) decide() {
	s.decided++
	in := Input{Now: s.now, Nodes: s.nodes, Policies: s.policies, History: s.history}
	for _, p := range s.pods {
		for _, set := range s.sets {
			if p.OwnerReferences != nil && p.OwnerReferences[0].Name == set.name {
				p.Settled = s.ready(set) >= set.replicas
			}
		}
		in.Pods = append(in.Pods, *p)
	}

	out := Decide(in)
	s.history = out.History
	s.next = out.Next
	for _, d := range out.Decisions {
		p := s.pods[slices.IndexFunc(s.pods, func(p *Pod) bool { return p.Pod == d.Pod })]
		switch d.Action {
		case Overflow:
			s.sent[p.UID]++
			s.updatePod(p, func(p *corev1.Pod) {
				p.Annotations[v1alpha1.AnnotationBurst] = AppendBurst(p.Annotations[v1alpha1.AnnotationBurst],
					path.Join(d.Peer, d.Pool), s.now)
				p.Annotations[corev1.PodDeletionCost] = "-100"
			})
		case TakeBack:
			s.takenBack++
			s.updatePod(p, func(p *corev1.Pod) { p.Annotations[v1alpha1.AnnotationTakeBack] = d.Message })
		case ComeHome:
			s.cameHome = append(s.cameHome, fmt.Sprintf("%s %s", s.now.Format(time.TimeOnly), d.Message))
			s.updatePod(p, func(p *corev1.Pod) {
				moving, _ := json.Marshal(Moving{At: s.now})
				p.Annotations[v1alpha1.AnnotationMoving] = string(moving)
				p.Labels[v1alpha1.LabelMoving] = string(p.OwnerReferences[0].UID)
				p.OwnerReferences = nil
			})
		}
	}
}

// countPods counts the bound pods of a ReplicaSet at home and in peers.
func (s *simulation) countPods(set *replicaSet) (home, away int) {
	for _, p := range s.podsOf(set) {
		if strings.HasPrefix(p.Spec.NodeName, "own-") {
			home++
		} else if p.Spec.NodeName != "" {
			away++
		}
	}
	return home, away
}

func TestSimulation_OscillatingLoad(t *testing.T) {
	for _, period := range []time.Duration{30 * time.Second, time.Minute, 3 * time.Minute, 4 * time.Minute,
		10 * time.Minute, 20 * time.Minute} {
		for name, foreign := range map[string]bool{"policy's pods": false, "other pods": true} {
			if foreign && period > 5*time.Minute {
				continue // capacity lasts longer than the stabilization window, so coming home is correct
			}

			t.Run(fmt.Sprintf("%s, every %v", name, period), func(t *testing.T) {
				web := &replicaSet{name: "web", replicas: 55}
				other := &replicaSet{name: "other", policy: -1, replicas: 45}
				s := newSimulation(t, "50", other, web)
				oscillating := web
				maxInPeers := 0
				if foreign {
					oscillating = other
				}

				middle := oscillating.replicas
				if foreign { // the other workload starts first, at its peak
					s.sets = []*replicaSet{other}
					other.replicas = middle + 10
					s.run(5*time.Second, nil)
					s.sets = append(s.sets, web)
					s.run(20*time.Second, nil)
				}

				began := s.now
				s.run(20*time.Minute, func() {
					swing := math.Cos(2 * math.Pi * float64(s.now.Sub(began)) / float64(period))
					oscillating.replicas = middle + int(math.Round(10*swing))
					_, away := s.countPods(web)
					maxInPeers = max(maxInPeers, away)
				})

				if maxInPeers == 0 {
					t.Error("nothing overflowed: nothing is tested")
				}
				if len(s.cameHome) > 0 {
					t.Errorf("%d pods came home: %s", len(s.cameHome), s.cameHome[0])
				}

				for uid, times := range s.sent {
					if times > 1 {
						t.Errorf("%s was sent %d times", uid, times)
					}
				}
			})
		}
	}
}

func TestSimulation_HomeIsFreed(t *testing.T) {
	web := &replicaSet{name: "web", replicas: 20}
	other := &replicaSet{name: "other", policy: -1, replicas: 24}
	s := newSimulation(t, "12", other) // 24 CPUs fit 20 pods and the headroom once other is gone
	s.run(10*time.Second, nil)
	s.sets = append(s.sets, web)
	s.run(defaultAfter+15*time.Second, nil)
	if home, away := s.countPods(web); home != 0 || away != 20 || s.ready(web) != 20 {
		t.Fatalf("%d pods at home, %d in peers, %d Ready: want all 20 in peers", home, away, s.ready(web))
	}
	s.run(10*time.Minute, nil)
	if len(s.cameHome) > 0 {
		t.Fatalf("a pod came home although home is full: %s", s.cameHome[0])
	}
	before := s.decided
	s.run(time.Hour, nil)
	if s.decided != before {
		t.Errorf("Decide ran %d times in an idle hour", s.decided-before)
	}

	other.replicas = 0
	s.run(defaultStabilization-time.Second, nil)
	if len(s.cameHome) > 0 {
		t.Errorf("too early: %s", s.cameHome[0])
	}
	minReady := 20
	serving := 0
	s.run(time.Minute, func() {
		serving = 0
		for _, p := range s.pods {
			if len(p.Status.Conditions) == 2 {
				serving++
			}
		}
		minReady = min(minReady, serving)
	})
	if home, away := s.countPods(web); home != 20 || away != 0 || len(s.pods) != 20 {
		t.Errorf("%d pods at home, %d in peers, %d pods: want all 20 at home\n%s", home, away, len(s.pods), strings.Join(s.cameHome, "\n"))
	}
	if len(s.cameHome) != 20 || minReady < 20 {
		t.Errorf("%d moves, want 20; at least %d pods were Ready, want 20", len(s.cameHome), minReady)
	}
}

// If the scheduler rejects pods that seem to fit at home, attempts to come home back off.
func TestSimulation_SchedulerRejectsHome(t *testing.T) {
	web := &replicaSet{name: "web", replicas: 20}
	s := newSimulation(t, "50", web)
	s.rejectHome = true
	s.run(6*time.Hour, nil)
	if n := len(s.cameHome); n == 0 || n > 6*defaultMaxConcurrent {
		t.Errorf("%d moves in 6 hours, want some, and %d at most:\n%s", n, 6*defaultMaxConcurrent, strings.Join(s.cameHome, "\n"))
	}
	if _, away := s.countPods(web); away != 20 || len(s.pods) != 20 {
		t.Errorf("%d of %d pods in peers, want 20 of 20", away, len(s.pods))
	}

	s.rejectHome = false
	s.run(24*time.Hour, nil)
	if home, _ := s.countPods(web); home != 20 {
		t.Errorf("%d pods at home, want 20 once the scheduler accepts them", home)
	}
	if returned := s.history.Returned["shop/burst"]; returned.Failed > 0 && returned.Last.IsZero() {
		t.Errorf("the backoff was not reset: %+v", returned)
	}
}

// A restart loses the history. Pods come home later, but none moves twice.
func TestSimulation_Restart(t *testing.T) {
	web := &replicaSet{name: "web", replicas: 10}
	other := &replicaSet{name: "other", policy: -1, replicas: 24}
	s := newSimulation(t, "12", other)
	s.run(10*time.Second, nil)
	s.sets = append(s.sets, web)
	s.run(time.Minute, nil)
	other.replicas = 0
	s.run(defaultStabilization-time.Minute, nil)

	s.history = History{}
	s.changed = true
	s.run(defaultStabilization-time.Second, nil)
	if len(s.cameHome) > 0 {
		t.Errorf("too early after a restart: %s", s.cameHome[0])
	}

	s.run(6*time.Second, nil)
	s.history = History{}
	s.changed = true
	s.run(defaultStabilization+time.Minute, nil)
	if home, _ := s.countPods(web); home != 10 || len(s.cameHome) != 10 || len(s.pods) != 10 {
		t.Errorf("%d at home after %d moves, %d pods: want 10 after 10\n%s", home, len(s.cameHome), len(s.pods),
			strings.Join(s.cameHome, "\n"))
	}
}
