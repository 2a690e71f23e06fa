package tenant

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// testLimits returns the limits of the test tenant.
func testLimits(cpu, pods int64) amounts {
	return amounts{corev1.ResourceCPU: cpu * 1000, corev1.ResourcePods: pods * 1000, "example.org/gpu": 0}
}

func tenantNamespaces(n int) map[string]bool {
	out := map[string]bool{}
	for i := range n {
		out[fmt.Sprintf("shop-%d", i)] = true
	}
	return out
}

// The share is enforced even before the watch has delivered any pod.
func TestAdmit_ManyNamespacesAtOnce(t *testing.T) {
	l := ledgerOf(nil)
	now := time.Now()
	tenant := tenantNamespaces(40)
	admitted := 0
	for round := range 5 {
		for namespace := range tenant {
			p := pod(fmt.Sprintf("%s-%d", namespace, round), namespace, "", "2", "1Gi")
			if l.admit(admitRequest{pod: p, limits: testLimits(32, 110), namespaces: tenant}, now) == "" {
				admitted++
			}
		}
	}

	if admitted != 16 {
		t.Errorf("%d pods of 2 CPUs were admitted although 32 CPUs are offered, want 16", admitted)
	}
}

func TestAdmit(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	two := map[string]bool{"shop-1f2e": true, "blog-1f2e": true}
	const exceeded = "exceeded quota: spillway, requested: requests.cpu=2, used: requests.cpu=3, limited: requests.cpu=4"
	gpu := pod("new", "blog-1f2e", "", "1", "1Gi")
	gpu.Spec.Containers[0].Resources.Requests["example.org/gpu"] = resource.MustParse("1")

	next := pod("new", "blog-1f2e", "", "2", "1Gi")
	for name, row := range map[string]struct {
		setup func(l *ledger)
		pod   *corev1.Pod
		after time.Duration
		want  string
	}{
		"within the share":   {pod: next},
		"share used up":      {setup: withPods(pod("a", "shop-1f2e", "n1", "3", "1Gi")), pod: next, want: exceeded},
		"pods of others":     {setup: withPods(pod("a", "default", "n1", "3", "1Gi")), pod: next},
		"an unscheduled pod": {setup: withPods(pod("a", "shop-1f2e", "", "3", "1Gi")), pod: next, want: exceeded},
		"a terminal pod": {setup: func(l *ledger) {
			withPods(pod("a", "shop-1f2e", "n1", "3", "1Gi"))(l)
			withPods(succeeded(pod("a", "shop-1f2e", "n1", "3", "1Gi")))(l)
		}, pod: next},
		"a reservation": {setup: withAdmitted(two, start, pod("a", "shop-1f2e", "", "3", "1Gi")),
			pod: next, want: exceeded},
		"reserved and cached": {setup: withAdmittedAndCached(two, start, pod("a", "shop-1f2e", "", "3", "1Gi")),
			pod: next, want: exceeded},
		"reserved and cached counts once": {setup: withAdmittedAndCached(two, start, pod("a", "shop-1f2e", "", "1", "1Gi")), pod: next},
		"an expired reservation": {setup: withAdmitted(two, start, pod("a", "shop-1f2e", "", "3", "1Gi")),
			pod: next, after: reservationTTL + 1},
		"a dry run reserves nothing": {setup: func(l *ledger) {
			l.admit(admitRequest{pod: pod("a", "shop-1f2e", "", "3", "1Gi"), limits: testLimits(4, 9), namespaces: two,
				dryRun: true}, start)
		}, pod: next},
		"a retry under the same name": {
			setup: withAdmitted(two, start, otherUID(pod("new", "blog-1f2e", "", "2", "1Gi")),
				pod("a", "shop-1f2e", "", "2", "1Gi")), pod: next},
		"a larger reservation for the name is pending": {
			setup: withAdmitted(two, start, otherUID(pod("new", "blog-1f2e", "", "3", "1Gi")),
				pod("a", "shop-1f2e", "", "1", "1Gi"), pod("new", "blog-1f2e", "", "1", "1Gi")),
			pod:  pod("b", "shop-1f2e", "", "1", "1Gi"),
			want: "exceeded quota: spillway, requested: requests.cpu=1, used: requests.cpu=4, limited: requests.cpu=4"},
		"a pod stuck terminating": {setup: withPods(terminating(pod("a", "shop-1f2e", "n1", "3", "1Gi"),
			start.Add(-2*time.Minute))), pod: next},
		"a pod within its grace period": {setup: withPods(terminating(pod("a", "shop-1f2e", "n1", "3", "1Gi"), start)),
			pod: next, want: exceeded},
		"a pod grows": {setup: withPods(pod("new", "blog-1f2e", "n1", "1", "1Gi"),
			pod("a", "shop-1f2e", "n1", "2", "1Gi")), pod: next},
		"a pod grows too much": {setup: withPods(pod("new", "blog-1f2e", "n1", "1", "1Gi"), pod("a", "shop-1f2e", "n1", "3", "1Gi")),
			pod: next, want: strings.NewReplacer("requested: requests.cpu=2", "requested: requests.cpu=1",
				"used: requests.cpu=3", "used: requests.cpu=4").Replace(exceeded)},
		"a withheld resource": {pod: gpu,
			want: "exceeded quota: spillway, requested: requests.example.org/gpu=1, used: requests.example.org/gpu=0, limited: requests.example.org/gpu=0"},
	} {
		t.Run(name, func(t *testing.T) {
			l := ledgerOf(nil)
			if row.setup != nil {
				row.setup(l)
			}
			if got := l.admit(admitRequest{pod: row.pod, limits: testLimits(4, 9), namespaces: two},
				start.Add(row.after)); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

func withPods(pods ...*corev1.Pod) func(*ledger) {
	return func(l *ledger) {
		for _, p := range pods {
			l.setPod(p.UID, p)
		}
	}
}

func withAdmitted(tenant map[string]bool, now time.Time, pods ...*corev1.Pod) func(*ledger) {
	return func(l *ledger) {
		for _, p := range pods {
			if refusal := l.admit(admitRequest{pod: p, limits: testLimits(4, 9), namespaces: tenant}, now); refusal != "" {
				panic(refusal) // the test case is invalid
			}
		}
	}
}

func withAdmittedAndCached(tenant map[string]bool, now time.Time, p *corev1.Pod) func(*ledger) {
	return func(l *ledger) {
		withAdmitted(tenant, now, p)(l)
		withPods(p)(l)
	}
}

func otherUID(p *corev1.Pod) *corev1.Pod {
	p.UID += "-before"
	return p
}

// terminating marks a pod as deleted at the given time, with a grace period of 30 s.
func terminating(p *corev1.Pod, deletedAt time.Time) *corev1.Pod {
	grace := int64(30)
	p.DeletionTimestamp = &metav1.Time{Time: deletedAt.Add(30 * time.Second)}
	p.DeletionGracePeriodSeconds = &grace
	return p
}

// Simulates an API server that creates, resizes and deletes the pods of one tenant in 6 namespaces, reusing a few
// names, with a delayed watch. The pods never request more than the offer.
func TestAdmit_RandomInterleavings(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &simulation{T: t, random: rand.New(rand.NewPCG(seed, 7)), ledger: ledgerOf(nil),
				tenant: tenantNamespaces(6), now: time.Unix(1e9, 0), pods: map[types.UID]*corev1.Pod{}}
			for range 600 {
				w.step()
				if cpu, pods := w.requested(); cpu > offeredCPU || pods > offeredPods {
					t.Fatalf("%d CPUs and %d pods exist, but the offer is %d and %d", cpu, pods, offeredCPU, offeredPods)
				}
			}

			w.drain()
			if w.stored < 20 || w.rejected < 20 {
				t.Errorf("%d pods were stored and %d rejected: too few for a meaningful test", w.stored, w.rejected)
			}
		})
	}
}

const (
	offeredCPU  = 16
	offeredPods = 9
)

// simulation holds the API server's pods, and the watch events that the ledger has not received yet.
type simulation struct {
	*testing.T
	random           *rand.Rand
	ledger           *ledger
	tenant           map[string]bool
	now              time.Time
	pods             map[types.UID]*corev1.Pod
	admitted         []admittedPod
	events           []watchEvent
	stored, rejected int
}

// admittedPod is a pod that the ledger has admitted and that still awaits quota admission.
type admittedPod struct {
	pod     *corev1.Pod
	resize  bool
	expires time.Time
}

// watchEvent is a pending watch event.
type watchEvent struct {
	deliver  func()
	deadline time.Time
}

// Quota admission takes at most ten seconds. The watch takes less than the rest of reservationTTL.
const (
	maxQuotaDelay = 10 * time.Second
	maxWatchDelay = reservationTTL - 11*time.Second
)

func (w *simulation) requested() (cpu, pods int64) {
	for _, p := range w.pods {
		cpu += p.Spec.Containers[0].Resources.Requests.Cpu().Value()
	}
	return cpu, int64(len(w.pods))
}

func (w *simulation) step() {
	w.now = w.now.Add(time.Duration(w.random.IntN(300)) * time.Millisecond)
	switch w.random.IntN(8) {
	case 0, 1, 2: // few names, so that some are reused
		namespace := fmt.Sprintf("shop-%d", w.random.IntN(6))
		p := pod(fmt.Sprintf("p%d", w.random.IntN(3)), namespace, "", fmt.Sprint(1+w.random.IntN(4)), "1Gi")
		p.UID = types.UID(fmt.Sprint(w.random.Uint64()))
		w.admit(p, false)
	case 3:
		if p := w.randomPod(); p != nil {
			resized := pod(p.Name, p.Namespace, "", fmt.Sprint(1+w.random.IntN(6)), "1Gi")
			resized.UID = p.UID
			w.admit(resized, true)
		}
	case 4, 5:
		w.storeOne()
	case 6:
		if p := w.randomPod(); p != nil {
			delete(w.pods, p.UID)
			w.enqueueEvent(func() { w.ledger.setPod(p.UID, nil) })
		}
	}

	for len(w.events) > 0 && (w.random.IntN(3) == 0 || w.now.After(w.events[0].deadline)) {
		w.events[0].deliver()
		w.events = w.events[1:]
	}
}

// drain delivers all events and expires all reservations. Afterwards exactly the existing pods must count.
func (w *simulation) drain() {
	for _, e := range w.events {
		e.deliver()
	}

	res := &w.ledger.reservations
	counted := int64(0)
	res.expire(w.now.Add(reservationTTL + 1))
	for _, space := range res.requests {
		counted += space[corev1.ResourceCPU] / 1000
	}

	if actual, _ := w.requested(); counted != actual || len(res.slots)+len(res.slotByUID)+len(res.queue) > 0 {
		w.Errorf("%d CPUs counted, %d in use; %d slots, %d occupants and %d reservations are left", counted, actual,
			len(res.slots), len(res.slotByUID), len(res.queue))
	}
}

func (w *simulation) enqueueEvent(deliver func()) {
	w.events = append(w.events, watchEvent{deliver, w.now.Add(maxWatchDelay)})
}

// randomPod returns an existing pod, or nil if there is none.
func (w *simulation) randomPod() *corev1.Pod {
	uids := slices.Sorted(maps.Keys(w.pods))
	if len(uids) == 0 {
		return nil
	}
	return w.pods[uids[w.random.IntN(len(uids))]]
}

func (w *simulation) admit(p *corev1.Pod, resize bool) {
	limits := amounts{corev1.ResourceCPU: offeredCPU * 1000, corev1.ResourcePods: offeredPods * 1000}
	if w.ledger.admit(admitRequest{pod: p, limits: limits, namespaces: w.tenant}, w.now) != "" {
		w.rejected++
		return
	}
	w.admitted = append(w.admitted, admittedPod{p, resize, w.now.Add(maxQuotaDelay)})
}

// storeOne stores a random admitted pod, unless its name is taken, its request has timed out, or a quota rejects it.
func (w *simulation) storeOne() {
	if len(w.admitted) == 0 {
		return
	}

	i := w.random.IntN(len(w.admitted))
	a := w.admitted[i]
	w.admitted = append(w.admitted[:i], w.admitted[i+1:]...)
	if _, exists := w.pods[a.pod.UID]; exists != a.resize || w.now.After(a.expires) || w.random.IntN(5) == 0 {
		return
	}

	for _, p := range w.pods {
		if p.Name == a.pod.Name && p.Namespace == a.pod.Namespace && p.UID != a.pod.UID {
			return
		}
	}

	w.stored++
	w.pods[a.pod.UID] = a.pod
	w.enqueueEvent(func() { w.ledger.setPod(a.pod.UID, a.pod) })
}
