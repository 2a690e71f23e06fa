package tenant

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	ktesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func priorityClassWith(name string, value int32) *schedulingv1.PriorityClass {
	return &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Value: value}
}

// newPoolProvider returns a settled provider with the chart's PriorityClasses, whose tenant has one namespace.
func newPoolProvider(t *testing.T, pools ...v1alpha1.SharedPool) *fakeProvider {
	p := newFakeProvider(t, 1)
	p.add(priorityClassWith(v1alpha1.TenantPriorityClass, -1000000), priorityClassWith(v1alpha1.ScaleUpPriorityClass, -10))
	p.peering.Spec.Share.Pools = pools
	p.settle()
	return p
}

// add stores objects. Pods are put into the tenant's namespace.
func (p *fakeProvider) add(objects ...runtime.Object) {
	p.Helper()
	for _, o := range objects {
		if pod, ok := o.(*corev1.Pod); ok {
			pod.Namespace = p.want.namespaceName("n0")
		}
		p.check(nil, p.client.Tracker().Add(o))
	}
}

func (p *fakeProvider) reconcileAt(now time.Time) {
	p.Helper()
	p.now = now.Add(-time.Second)
	p.check(p.reconcile())
}

func TestEnsure_AddingPools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolProvider(t)
		status := &p.peering.Status
		namespace := p.want.namespaceName("n0")
		isSole := func() bool {
			return p.stored("namespaces", "", namespace).(*corev1.Namespace).Labels[v1alpha1.LabelSole] != ""
		}
		if status.Capacity == nil || status.Capacity.Nodes != 1 || status.Pools != nil || !isSole() {
			t.Fatalf("without pools: capacity %v, pools %v, sole %t", status.Capacity, status.Pools, isSole())
		}

		invalid := growingPool("wrong")
		invalid.Grows.NodeSize = peeringtest.List("1", "1Ti")
		p.add(poolNode("n1", "gpu", tainted(corev1.TaintEffectNoSchedule)), deviceClass("a", 1))
		p.peering.Spec.Share = shareOf(growingPool("web"), fixedPool("gpu", "special"), invalid)
		p.peering.Generation++
		p.settle()

		var got []string
		for _, pool := range status.Pools {
			got = append(got, fmt.Sprint(pool.Name, " ", pool.Offer.Cpu(), " ", pool.PriorityClassName, " ", pool.NodeSelector, pool.Taints))
		}

		first := status.Pools[0]
		terms := status.Tenant.Terms
		if diff := cmp.Diff([]string{
			"web 64 spillway-tenant-scale-up map[pool:web] []", "gpu 10 spillway-tenant map[pool:gpu] [special]",
			"wrong 0 spillway-tenant map[] []",
		}, got) + cmp.Diff(
			[]any{first.Offer, first.NodeLabels, first.PriorityClassName, first.NodeSelector},
			[]any{status.Offer, status.NodeLabels, terms.PriorityClassName, terms.NodeSelector},
		); diff != "" {
			t.Errorf("pools, and what older consumers see (-want +got):\n%s", diff)
		}

		hard := p.stored("resourcequotas", namespace, objectName).(*corev1.ResourceQuota).Spec.Hard
		gpus, limited := hard["requests."+testGPU]
		if cpu := hard[corev1.ResourceRequestsCPU]; cpu.String() != "74" || !limited || !gpus.IsZero() ||
			isSole() || status.Capacity != nil {
			t.Errorf("quota %v, sole %t, capacity %v", hard, isSole(), status.Capacity)
		}
		if w := status.Tenant.Warnings; len(w) != 1 || w[0].Reason != v1alpha1.ReasonInvalidPool ||
			!strings.Contains(w[0].Message, "pool wrong: grows.nodeSize") {
			t.Errorf("warnings %v", w)
		}

		large := poolPod("large", "gpu", "", "11")
		large.Namespace = namespace
		if refusal := p.tenants.Caches.Admit(large, true, p.now); !strings.HasPrefix(refusal, "exceeded quota: spillway, pool: gpu,") {
			t.Errorf("a pod beyond its pool got %q", refusal)
		}
	})
}

func TestEnsure_PodsInAGrowingPoolCauseNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolProvider(t, growingPool("web"))
		p.add(poolNode("large", "web", func(n *corev1.Node) { n.Status.Allocatable = peeringtest.List("32", "32Gi") }))
		p.settle()
		for i := range 8 {
			p.add(poolPod(fmt.Sprint("p", i), "web", "large", "4"))
			p.reconcileAt(p.now.Add(maxCapacityAge))
			p.reconcileAt(p.now.Add(maxCapacityAge))
		}

		if p.statusWrites > 0 {
			t.Errorf("%d status writes, want none", p.statusWrites)
		}
	})
}

func TestEnsure_CapacityIsPublishedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolProvider(t)
		expect := func(what, free string, scheduled int32, writes int) {
			t.Helper()
			c := p.peering.Status.Capacity
			if got := formatGroups(c.FreeNodes); got != free || c.ScheduledPods != scheduled || p.statusWrites != writes {
				t.Errorf("%s: %s after %d pods and %d writes, want %s after %d and %d", what, got, c.ScheduledPods, p.statusWrites,
					free, scheduled, writes)
			}
		}

		for i := range 70 {
			if i == 60 {
				expect("a small pod each second", "1x1k", 0, 0)
			}
			p.add(poolPod(fmt.Sprint("p", i), "", "node", "1"))
			p.check(p.reconcile())
		}

		expect("for more than a minute", "1x939", 61, 1)
		p.reconcileAt(p.now.Add(p.tenants.Made["home"].RequeueAfter()))
		expect("it has settled", "1x930", 70, 2)
		p.add(poolPod("large", "", "node", "930"))
		p.check(p.reconcile())
		expect("capacity runs out", "1x0", 71, 3)
		p.check(nil, p.client.CoreV1().Pods(p.want.namespaceName("n0")).Delete(t.Context(), "p0", metav1.DeleteOptions{}))
		p.check(p.reconcile())
		expect("capacity returns", "1x1", 70, 4)
	})
}

func TestEnsure_OfferIsFilteredWithAnOlderCRD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolProvider(t)
		before := p.peering.Status.Offer.Cpu().String()
		p.peering.Status.Capacity = nil
		p.check(nil, p.client.Tracker().Add(pod("own", "default", "node", "1", "0")))
		p.check(p.reconcile())
		if after := p.peering.Status.Offer.Cpu().String(); after != before {
			t.Errorf("a small pod changed the offer from %s to %s at once", before, after)
		}
	})
}

func unschedulable(p *corev1.Pod, since time.Time) *corev1.Pod {
	p.Status = corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
		LastTransitionTime: metav1.NewTime(since),
	}}}
	return p
}

func TestEnsure_Exhaustion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := growingPool("web")
		web.Grows.StartsWithin = &metav1.Duration{Duration: time.Minute}
		p := newPoolProvider(t, fixedPool("other"), web)
		start := p.now
		expect := func(what string, at time.Duration, by string, requeueAfter time.Duration) {
			t.Helper()
			p.reconcileAt(start.Add(at))
			pool := p.peering.Status.Pools[1]
			state := p.tenants.Made["home"]
			if got := pool.Capacity.ExhaustedBy; got != by || pool.Capacity.CanGrow() != (by == "") || pool.Offer.Cpu().Value() != 64 ||
				(requeueAfter > 0 && state.RequeueAfter() != requeueAfter) {
				t.Errorf("%s: exhausted by %q until %v, requeue after %s; want %q and %s", what, got, pool.Capacity.ExhaustedUntil,
					state.RequeueAfter(), by, requeueAfter)
			}
		}

		gated := unschedulable(poolPod("gated", "web", "", "1"), start.Add(-time.Minute))
		gated.Status.Conditions[0].Reason = corev1.PodReasonSchedulingGated
		p.add(gated, unschedulable(poolPod("too-large", "web", "", "11"), start.Add(-time.Minute)),
			unschedulable(poolPod("elsewhere", "other", "", "1"), start.Add(-time.Minute)),
			unschedulable(poolPod("p", "web", "", "10"), start))
		expect("a pod waits", 10*time.Second, "", 50*time.Second)
		p.add(poolNode("new", "web", func(n *corev1.Node) { n.CreationTimestamp = metav1.NewTime(start.Add(30 * time.Second)) }))
		expect("a node joins", 30*time.Second, "", 0)
		expect("the wait begins again", time.Minute, "", 30*time.Second)
		expect("no further node joins", 90*time.Second, "n0/p", exhaustionPeriod)
		clear(p.tenants.Made)
		p.add(unschedulable(poolPod("q", "web", "", "10"), start.Add(time.Minute)))
		expect("a restart, and another pod that times out", 150*time.Second, "n0/p", 4*time.Minute)
		expect("five minutes have passed", 390*time.Second, "", 0)
		expect("each pod counts once", 391*time.Second, "", 0)
		clear(p.tenants.Made)
		expect("also after a restart", 8*time.Minute, "", 0)
		p.add(unschedulable(poolPod("r", "web", "", "10"), start.Add(8*time.Minute)))
		expect("a new pod times out", 9*time.Minute, "n0/r", 0)
	})
}

func TestLookUpClasses(t *testing.T) {
	const (
		standard = v1alpha1.TenantPriorityClass
		scaleUp  = v1alpha1.ScaleUpPriorityClass
	)
	for name, row := range map[string]struct {
		requested     string
		pools         []v1alpha1.SharedPool
		scaleUpValue  int32
		fixed, growth string // growth is empty if a warning is expected
	}{
		"the chart's":             {"", []v1alpha1.SharedPool{growingPool("a")}, -10, standard, scaleUp},
		"a low class":             {"low", []v1alpha1.SharedPool{growingPool("a")}, -10, "low", scaleUp},
		"a class that buys nodes": {"high", []v1alpha1.SharedPool{growingPool("a")}, -10, standard, "high"},
		"a wrong value":           {"", []v1alpha1.SharedPool{growingPool("a")}, 0, standard, ""},
	} {
		t.Run(name, func(t *testing.T) {
			tenants := &Tenants{Client: informertest.NewClientset(priorityClassWith(standard, -1000000),
				priorityClassWith(scaleUp, row.scaleUpValue), priorityClassWith("low", -11), priorityClassWith("high", -10))}
			got, err := tenants.lookUpClasses(t.Context(), &v1alpha1.Share{PriorityClassName: row.requested, Pools: row.pools})
			if err != nil || got.standard != row.fixed || got.scaleUp != row.growth || (got.warning != "") != (row.growth == "") {
				t.Errorf("%s: %+v, %v; want %s and %q", name, got, err, row.fixed, row.growth)
			}
		})
	}
}

func TestEnsure_ScaleUpClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 1)
		p.add(priorityClassWith(v1alpha1.TenantPriorityClass, -1000000))
		p.peering.Spec.Share = shareOf(growingPool("web"), fixedPool("other"))
		expect := func(what, class, warning string) {
			t.Helper()
			pools := p.peering.Status.Pools
			warnings := p.peering.Status.Tenant.Warnings
			if pools[0].PriorityClassName != class || pools[1].PriorityClassName != v1alpha1.TenantPriorityClass ||
				(len(warnings) == 0) != (warning == "") || !strings.Contains(fmt.Sprint(warnings), warning) {
				t.Errorf("%s: classes %q and %q, warnings %v", what, pools[0].PriorityClassName, pools[1].PriorityClassName, warnings)
			}
		}

		p.settle()
		expect("the class is missing", v1alpha1.TenantPriorityClass, "create spillway-tenant-scale-up with value -10")
		p.add(priorityClassWith(v1alpha1.ScaleUpPriorityClass, -10))
		p.reconcileAt(p.now.Add(recheckInterval))
		expect("it was created", v1alpha1.ScaleUpPriorityClass, "")
		p.peering.Spec.Share.PriorityClassName = "unknown"
		if _, err := p.reconcile(); err == nil {
			t.Error("no error for an unknown class")
		}
		expect("the lookup fails", v1alpha1.ScaleUpPriorityClass, "")
	})
}

func TestCaches_SyncWithoutDeviceClasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset()
		client.PrependReactor("list", "deviceclasses", func(ktesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewServiceUnavailable("down")
		})
		c := runningCaches(t, client, func() {})
		synctest.Wait()
		if !c.Synced() {
			t.Error("the offer waits for DeviceClasses")
		}
	})
}
