package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	simulatedStartsWithin = 3 * time.Minute
	simulatedExhaustion   = 5 * time.Minute
	simulatedNodeCPU      = 4
)

// simulatedPool is a provider's pool with its scheduler, its autoscaler, and the reflector.
type simulatedPool struct {
	peer, name string
	order      int
	upTo       int64         // 0 if the pool does not grow
	stock      int           // how many nodes can exist
	boot       time.Duration // how long new nodes take
	silent     bool          // its autoscaler writes no Events
	lag        int           // the capacity is published every lag seconds

	node           *corev1.Node
	hosts          int
	twins          map[*Pod]int       // the host of each scheduled twin
	waiting        map[*Pod]time.Time // since when each other twin has been unschedulable
	triggered      map[*Pod]bool
	ready, joined  time.Time // when the ordered nodes join, and when the last ones did
	exhaustedUntil time.Time
}

func (s *simulation) addPool(pool *simulatedPool) {
	pool.twins = map[*Pod]int{}
	pool.waiting = map[*Pod]time.Time{}
	pool.triggered = map[*Pod]bool{}
	pool.node = poolNode(pool.peer, pool.name, "0", pool.order, v1alpha1.PoolCapacity{})
	s.pools = append(s.pools, pool)
	s.nodes = append(s.nodes, pool.node)
}

// provide runs a pool for one second.
func (s *simulation) provide(pool *simulatedPool) {
	for p, since := range pool.waiting {
		if p.Annotations[v1alpha1.AnnotationTakeBack] == "" && p.Labels[v1alpha1.LabelMoving] == "" {
			continue
		}
		if !pool.silent && !pool.ready.IsZero() && !refused(p) {
			s.t.Errorf("%s left pool %s after %s, while its node was starting", p.Name, pool.name, s.now.Sub(since))
		}
		s.remove(p)
	}

	maps.DeleteFunc(pool.twins, func(p *Pod, _ int) bool { return !slices.Contains(s.pods, p) })
	maps.DeleteFunc(pool.waiting, func(p *Pod, _ time.Time) bool { return !slices.Contains(s.pods, p) })
	for _, p := range s.pods {
		if _, scheduled := pool.twins[p]; p.Spec.NodeName == pool.node.Name && !scheduled {
			s.scheduleTwin(pool, p)
		}
	}

	if pool.upTo > 0 {
		pool.autoscale(s.now)
		s.reportScaleUp(pool)
	}

	if s.now.Unix()%int64(pool.lag) == 0 {
		if n := pool.publish(s.now); n.Annotations[v1alpha1.AnnotationCapacity] != pool.node.Annotations[v1alpha1.AnnotationCapacity] {
			*pool.node = *n
			s.changed = true
		}
	}
}

func refused(p *Pod) bool { return pendingTwin(p.Pod).Message == string(autoscaler.ScaleUpRefused) }

// reportScaleUp tells all waiting pods if the stock is used up. Like Karpenter, it tells only some about a new node.
func (s *simulation) reportScaleUp(pool *simulatedPool) {
	for _, p := range s.pods {
		if _, waiting := pool.waiting[p]; !waiting || pool.silent || (pool.ready.IsZero() && pool.hosts < pool.stock) {
			continue
		}

		message := string(autoscaler.ScaleUpRefused)
		if !pool.ready.IsZero() {
			message = string(autoscaler.ScaleUpTriggered)
		}
		if pendingTwin(p.Pod).Message != message {
			s.updatePod(p, func(p *corev1.Pod) { pendingTwin(p).Message = message })
		}
		if !pool.ready.IsZero() {
			return
		}
	}
}

func (pool *simulatedPool) free() []int64 {
	free := slices.Repeat([]int64{simulatedNodeCPU}, pool.hosts)
	for p, host := range pool.twins {
		free[host] -= cpuOf(p)
	}
	return free
}

func (s *simulation) scheduleTwin(pool *simulatedPool, p *Pod) {
	if cpuOf(p) > simulatedNodeCPU {
		s.t.Fatalf("%s is bound to %s, whose nodes are too small", p.Name, pool.node.Name)
	}

	if free := pool.free(); len(free) > 0 && slices.Max(free) >= cpuOf(p) {
		pool.twins[p] = slices.Index(free, slices.Max(free))
		delete(pool.waiting, p)
		s.updatePod(p, func(p *corev1.Pod) {
			p.Status.Conditions = p.Status.Conditions[:1]
			p.Status.StartTime = &metav1.Time{Time: s.now}
			delete(p.Annotations, v1alpha1.AnnotationTakeBack)
		})
	} else if _, known := pool.waiting[p]; !known {
		pool.waiting[p] = s.now
		s.updatePod(p, func(p *corev1.Pod) { p.Status.Conditions = append(p.Status.Conditions, twinUnschedulable(s.now)) })
	}
}

// autoscale adds a node for each waiting twin as far as the stock lasts, and removes all nodes of an empty pool.
func (pool *simulatedPool) autoscale(now time.Time) {
	switch {
	case len(pool.waiting)+len(pool.twins) == 0:
		pool.hosts = 0
		pool.ready = time.Time{}
	case pool.ready.IsZero() && len(pool.waiting) > 0 && pool.hosts < pool.stock:
		pool.ready = now.Add(pool.boot)
	case !pool.ready.IsZero() && !now.Before(pool.ready):
		pool.hosts = min(pool.stock, pool.hosts+len(pool.waiting))
		pool.ready = time.Time{}
		pool.joined = now
	}

	for p, since := range pool.waiting {
		if !pool.triggered[p] && now.Sub(later(since, pool.joined)) >= simulatedStartsWithin {
			pool.triggered[p] = true
			pool.exhaustedUntil = now.Add(simulatedExhaustion)
		}
	}
}

func (pool *simulatedPool) publish(now time.Time) *corev1.Node {
	size := resourceList("cpu", fmt.Sprint(simulatedNodeCPU))
	c := v1alpha1.PoolCapacity{Nodes: int32(pool.hosts), LargestNode: size}
	offer := int64(pool.hosts * simulatedNodeCPU)
	if pool.upTo > 0 {
		c.Grows = &v1alpha1.PoolGrowth{NodeSize: size, StartsWithin: durationOf(simulatedStartsWithin)}
		if now.Before(pool.exhaustedUntil) {
			c.ExhaustedUntil = &metav1.Time{Time: pool.exhaustedUntil}
		}
	}

	if c.CanGrow() {
		return poolNode(pool.peer, pool.name, fmt.Sprint(pool.upTo), pool.order, c)
	}

	c.ScheduledPods = int32(len(pool.twins))
	offer = cmp.Or(pool.upTo, offer)
	for _, free := range slices.Backward(slices.Sorted(slices.Values(pool.free()))) {
		c.FreeNodes = append(c.FreeNodes, v1alpha1.FreeNodes{Count: 1, Free: resourceList("cpu", fmt.Sprint(free))})
	}
	return poolNode(pool.peer, pool.name, fmt.Sprint(offer), pool.order, c)
}

// A peak goes to growing pools whose stock may not last, and to a second peer. All pods that fit a node run, none goes in
// circles, and afterwards all come home and the pools are empty.
func TestSimulation_Pools(t *testing.T) {
	start := uint64(time.Now().UnixNano())
	var takenBack int
	for seed := start; seed < start+24; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 3))
			other := &replicaSet{name: "other", policy: -1, replicas: 8, cpu: 10}
			huge := &replicaSet{name: "huge", replicas: 2, cpu: 5}
			sets := []*replicaSet{{name: "small", replicas: 4 + rng.IntN(12)}, {name: "large", replicas: 1 + rng.IntN(6), cpu: 3}}
			s := newSimulation(t, "40", other)
			burst := v1alpha1.Burst{After: durationOf(time.Duration(rng.IntN(2)) * defaultAfter)}
			s.nodes = s.nodes[:2]
			s.policies = []Policy{newPolicy(burst, "cloud", "west")}

			silent := rng.IntN(3) == 0
			within := 6 * time.Minute
			if silent {
				within = 20 * time.Minute
			}

			for i, name := range []string{"spot", "demand"} {
				s.addPool(&simulatedPool{peer: "cloud", name: name, order: i, upTo: 8 + rng.Int64N(30), stock: rng.IntN(8), silent: silent,
					boot: time.Duration(10+rng.IntN(70)) * time.Second, lag: 1 + rng.IntN(3)})
			}

			s.addPool(&simulatedPool{peer: "west", name: "fixed", hosts: 24, lag: 1 + rng.IntN(3)})
			s.run(10*time.Second, nil)
			s.sets = append(append(s.sets, huge), sets...)
			s.run(within, nil)

			for _, set := range sets {
				if s.ready(set) != set.replicas {
					t.Errorf("%d of %d pods of %s are Ready", s.ready(set), set.replicas, set.name)
				}
			}

			s.run(20*time.Minute, nil)
			if limit := 2 * (sets[0].replicas + sets[1].replicas); s.takenBack > limit || len(s.cameHome) > 0 {
				t.Errorf("%d pods were taken back and %d moved, want at most %d and 0", s.takenBack, len(s.cameHome), limit)
			}

			other.replicas = 0
			s.run(defaultStabilization+3*time.Minute, nil)
			for _, set := range append(sets, huge) {
				if home, _ := s.countPods(set); home != set.replicas {
					t.Errorf("%d of %d pods of %s are at home", home, set.replicas, set.name)
				}
			}

			if n := s.pools[0].hosts + s.pools[1].hosts; n > 0 {
				t.Errorf("the growing pools still have %d nodes", n)
			}
			takenBack += s.takenBack
		})
	}

	if takenBack == 0 {
		t.Error("no pod was taken back: nothing is tested")
	}
}

// If home only seems to have capacity and no twin ever gets a node, attempts back off.
func TestSimulation_TakeBackBacksOff(t *testing.T) {
	s := newSimulation(t, "8", &replicaSet{name: "web", replicas: 1})
	s.nodes = s.nodes[:2]
	s.policies = []Policy{newPolicy(v1alpha1.Burst{}, "cloud")}
	s.rejectHome = true

	for i, name := range []string{"a", "b"} {
		pool := &simulatedPool{peer: "cloud", name: name, lag: 1 << 40} // without nodes, and never corrects its offer
		s.addPool(pool)
		*pool.node = *poolNode("cloud", name, "8", i, withFree(2, "4"))
	}

	s.run(6*time.Hour, nil)
	if n := s.takenBack + len(s.cameHome); n < 4 || n > 30 {
		t.Errorf("%d attempts in 6 hours, want 4 to 30", n)
	}
}
