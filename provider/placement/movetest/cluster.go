// Package movetest simulates a workload with its controller, a kubelet and a mover, for tests of code that moves pods.
//
//	c := movetest.New(t, seed, "Deployment", 4)
//	c.Until(placement.DesiredPlacement{To: "west", Count: 4, AtOnce: 1}, 5000)
package movetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const statefulSet = string(v1alpha1.WorkloadStatefulSet)

func startTime() time.Time { return time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC) }

// Cluster simulates one workload, its controller and a kubelet, which act in random order.
type Cluster struct {
	T             *testing.T
	Rand          *rand.Rand
	kind          string
	Replicas      int
	To            string // where the webhook sends new pods while fewer than Share are there
	Share         int
	Broken        string // pods never become Ready at this place
	QuotaExceeded bool   // a quota rejects new pods
	Refused       bool   // the controller has failed to create a pod
	Steps         int    // steps taken, one per second
	MinReadyPods  int    // the minimum number of Ready pods
	Pods          []placement.Member
	history       [][]placement.Member // earlier states, which a stale cache may show
	cacheIndex    int                  // the index in history that the cache has reached
	Created       int                  // pods created since the test last reset it
	Serial        int                  // pods ever created
	Moved         map[types.UID]int    // moves by pod: a release, or an eviction without a release
}

// New returns a Cluster whose pods all run at home. seed determines the order of steps.
func New(t *testing.T, seed uint64, kind string, replicas int) *Cluster {
	c := &Cluster{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), kind: kind, Replicas: replicas, To: placement.Home,
		Share: replicas, Broken: "none",
		MinReadyPods: replicas, Moved: map[types.UID]int{}}
	if kind == statefulSet {
		c.MinReadyPods--
	}

	for c.ReadyAt(placement.Home) < replicas {
		c.SyncController()
		c.SyncKubelet()
	}

	c.Created = 0
	return c
}

// SyncController runs the controller once. A ReplicaSet orphans, adopts, creates and deletes pods. A StatefulSet
// creates one missing pod.
func (c *Cluster) SyncController() {
	if c.kind == statefulSet {
		for i := range c.Replicas {
			if name := fmt.Sprintf("db-%d", i); !slices.ContainsFunc(c.Pods, func(m placement.Member) bool { return m.Name == name }) {
				c.create(name, "")
				return
			}
		}
		return
	}

	active := c.claimPods()
	c.Refused = c.QuotaExceeded && len(active) < c.Replicas
	for range c.Replicas - len(active) {
		if c.QuotaExceeded {
			break
		}
		c.create(fmt.Sprintf("web-%d", c.Serial), "1a")
	}

	c.Rand.Shuffle(len(active), func(i, j int) { active[i], active[j] = active[j], active[i] })
	slices.SortStableFunc(active, func(a, b placement.Member) int { return deletionRank(a) - deletionRank(b) })
	for _, m := range active[:max(0, len(active)-c.Replicas)] {
		c.deletePod(m.UID)
	}
}

// claimPods orphans and adopts pods as a ReplicaSet does, and returns its active pods.
func (c *Cluster) claimPods() []placement.Member {
	var active []placement.Member
	for i, m := range c.Pods {
		matches := m.Labels["pod-template-hash"] == "1a"
		if matches == (len(m.OwnerReferences) == 0) && m.DeletionTimestamp == nil {
			c.Pods[i] = changeMember(m, func(p *corev1.Pod) {
				p.OwnerReferences = nil
				if matches {
					p.OwnerReferences = []metav1.OwnerReference{{UID: "rs", Name: "web-1a", Controller: new(true)}}
				}
			})
		}

		if matches && m.DeletionTimestamp == nil {
			active = append(active, c.Pods[i])
		}
	}

	return active
}

// deletionRank orders pods as a ReplicaSet does when it scales down.
func deletionRank(m placement.Member) int {
	if !placement.Ready(m.Pod) {
		return -1 << 40
	}
	cost, _ := strconv.Atoi(m.Annotations[corev1.PodDeletionCost])
	return cost
}

func (c *Cluster) create(name, hash string) {
	place := c.To
	atDestination := 0
	for _, m := range c.Pods {
		if m.DeletionTimestamp == nil && m.Labels[v1alpha1.LabelMoving] == "" && m.Place == c.To {
			atDestination++
		}
	}

	if atDestination >= c.Share {
		place = map[string]string{placement.Home: "west", "west": placement.Home}[c.To]
	}

	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(fmt.Sprintf("%s-%d", name, c.Serial)),
		Labels: map[string]string{}}}
	pod.OwnerReferences = []metav1.OwnerReference{{UID: "rs", Name: "web-1a", Controller: new(true)}}
	if hash != "" {
		pod.Labels["pod-template-hash"] = hash
	}

	c.Created++
	c.Serial++
	c.Pods = append(c.Pods, placement.Member{Pod: pod, Place: place})
}

// SyncKubelet starts one pod, or removes one that is terminating.
func (c *Cluster) SyncKubelet() {
	if len(c.Pods) == 0 {
		return
	}

	i := c.Rand.IntN(len(c.Pods))
	switch m := c.Pods[i]; {
	case m.DeletionTimestamp != nil:
		c.Pods = slices.Delete(slices.Clone(c.Pods), i, i+1)
	case m.Place != c.Broken:
		c.Pods[i] = changeMember(m, func(p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		})
	}
}

// apply applies one move as a Mover does. It is idempotent, and does not evict a pod that has changed since it was
// observed.
func (c *Cluster) apply(move placement.Move) {
	i := slices.IndexFunc(c.Pods, func(m placement.Member) bool { return m.UID == move.Pod.UID })
	if i < 0 || c.Pods[i].DeletionTimestamp != nil {
		return
	}

	unchanged := placement.Ready(c.Pods[i].Pod) == placement.Ready(move.Pod) &&
		c.Pods[i].Labels[v1alpha1.LabelMoving] == move.Pod.Labels[v1alpha1.LabelMoving]
	if move.Kind == placement.Evict && !unchanged {
		return
	}

	m := c.Pods[i]
	switch move.Kind {
	case placement.Evict:
		if m.Labels[v1alpha1.LabelMoving] == "" {
			c.Moved[m.UID]++
		}
		c.deletePod(m.UID)
	case placement.Release:
		if m.Labels[v1alpha1.LabelMoving] == "" {
			c.Moved[m.UID]++
		}

		c.Pods[i] = changeMember(m, func(p *corev1.Pod) {
			p.Labels["pod-template-hash"] = move.Moving.Hash + placement.MovingSuffix
			p.Labels[v1alpha1.LabelMoving] = "rs"
			text, err := json.Marshal(move.Moving)
			if err != nil {
				c.T.Fatal(err)
			}
			p.Annotations = map[string]string{v1alpha1.AnnotationMoving: string(text)}
		})
	case placement.Restore:
		delete(c.Moved, m.UID)
		for j, q := range c.Pods {
			if move.Instead != nil && q.UID == move.Instead.UID {
				c.Pods[j] = changeMember(q, func(p *corev1.Pod) { p.Annotations = map[string]string{corev1.PodDeletionCost: "-1000000"} })
			}
		}
		c.Pods[i] = changeMember(m, func(p *corev1.Pod) {
			p.Labels["pod-template-hash"] = "1a"
			delete(p.Labels, v1alpha1.LabelMoving)
		})
	}
}

func (c *Cluster) deletePod(uid types.UID) {
	for i, m := range c.Pods {
		if m.UID == uid {
			c.Pods[i] = changeMember(m, func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.NewTime(c.Now())) })
		}
	}
}

// Now returns the simulated time.
func (c *Cluster) Now() time.Time { return startTime().Add(time.Duration(c.Steps) * time.Second) }

func changeMember(m placement.Member, mutate func(*corev1.Pod)) placement.Member {
	m.Pod = m.DeepCopy()
	m.Labels = maps.Clone(m.Labels)
	mutate(m.Pod)
	return m
}

// Step runs one random actor. The mover may read a stale cache, and may apply only some of its moves.
func (c *Cluster) Step(desired placement.DesiredPlacement) (done bool) {
	c.Steps++
	c.history = append(c.history, slices.Clone(c.Pods))
	switch c.Rand.IntN(4) {
	case 0:
		c.SyncController()
	case 1, 2:
		c.SyncKubelet()
	case 3:
		c.cacheIndex = max(c.cacheIndex, len(c.history)-1-c.Rand.IntN(6))
		seen := c.history[c.cacheIndex]
		var moves []placement.Move
		w := placement.Workload{Kind: c.kind, Replicas: int32(c.Replicas), Members: seen}
		if c.Refused {
			w.Refused = "exceeded quota"
		}

		moves, done = placement.Next(w, desired, c.Now())
		if len(moves) > 0 {
			moves = moves[:c.Rand.IntN(len(moves)+1)]
		}
		if c.Rand.IntN(2) == 0 { // the sweep, which does not know the desired placement
			moves = append(moves, placement.CleanupMoves(w, c.Now())...)
		}

		for _, m := range moves {
			if c.QuotaExceeded && m.Kind == placement.Release {
				continue // the mover checks the quota first
			}
			c.apply(m)
			c.check()
		}
	}

	c.check()
	return done
}

// check verifies the invariants.
func (c *Cluster) check() {
	c.T.Helper()
	ready := c.ReadyPods()
	names := map[string]bool{}
	for _, m := range c.Pods {
		if names[m.Name] {
			c.T.Fatalf("two pods are named %s:\n%s", m.Name, c)
		}
		names[m.Name] = true
	}

	if ready < c.MinReadyPods {
		c.T.Fatalf("%d pods are Ready, want at least %d:\n%s", ready, c.MinReadyPods, c)
	}
}

func (c *Cluster) String() string {
	var b strings.Builder
	for _, m := range c.Pods {
		fmt.Fprintf(&b, "%s at %q ready %v ending %v labels %v\n", m.Name, m.Place, placement.Ready(m.Pod),
			m.DeletionTimestamp != nil, m.Labels)
	}
	return b.String()
}

// Until steps until the desired placement is reached, and reports whether that took at most limit steps.
func (c *Cluster) Until(desired placement.DesiredPlacement, limit int) bool {
	c.To = desired.To
	c.Share = desired.Count
	c.history = nil
	c.cacheIndex = 0
	for range limit {
		if c.Step(desired) {
			return true
		}
	}
	return false
}

// ReadyAt returns how many pods are Ready at a place.
func (c *Cluster) ReadyAt(place string) int {
	n := 0
	for _, m := range c.Pods {
		if m.Place == place && placement.Ready(m.Pod) {
			n++
		}
	}
	return n
}

// ExpectMovedOnce fails the test unless want distinct pods moved and want pods were created.
func (c *Cluster) ExpectMovedOnce(want int) {
	c.T.Helper()
	if len(c.Moved) != want || c.Created != want {
		c.T.Errorf("%d pods moved and %d were created, want %d: %v", len(c.Moved), c.Created, want, c.Moved)
	}
}

// InjectFault randomly toggles the quota, toggles whether pods start in west, or scales the workload.
func (c *Cluster) InjectFault() {
	switch c.Rand.IntN(3) {
	case 0:
		c.QuotaExceeded = !c.QuotaExceeded
	case 1:
		c.Broken = map[string]string{"none": "west", "west": "none"}[c.Broken]
	case 2:
		c.Replicas = 1 + c.Rand.IntN(8)
		c.MinReadyPods = min(c.MinReadyPods, c.Replicas)
	}
}

// ReadyPods returns how many pods are Ready.
func (c *Cluster) ReadyPods() (n int) {
	for _, m := range c.Pods {
		if placement.Ready(m.Pod) {
			n++
		}
	}
	return n
}
