package tenant

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ktesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A drain becomes overdue a fixed time after its node was cordoned, until the node is uncordoned or deleted.
func TestCordonedNodes(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	node := func(name string, cordoned bool) *corev1.Node {
		n := &corev1.Node{}
		n.Name = name
		n.Spec.Unschedulable = cordoned
		return n
	}

	var c cordonedNodes
	c.observe(nil, node("a", true), start)
	c.observe(node("b", false), node("b", true), start.Add(time.Minute))
	c.observe(nil, node("c", false), start)
	c.observe(node("a", true), node("a", true), start.Add(time.Minute)) // heartbeats change nothing

	expect := func(after, wantNext time.Duration, want ...string) {
		t.Helper()
		got, next := c.overdue(10*time.Minute, start.Add(after))
		slices.Sort(got)
		if !slices.Equal(got, want) || next != wantNext {
			t.Errorf("after %s: %v, the next in %s; want %v in %s", after, got, next, want, wantNext)
		}
	}

	expect(9*time.Minute, time.Minute)
	expect(10*time.Minute, time.Minute, "a")
	expect(11*time.Minute, 0, "a", "b")
	c.observe(node("a", true), node("a", false), start)
	c.observe(node("b", true), nil, start)
	expect(time.Hour, 0)
}

func (p *fakeProvider) updateNode(change func(*corev1.Node)) {
	node := p.stored("nodes", "", "node").(*corev1.Node)
	change(node)
	p.check(p.client.CoreV1().Nodes().Update(p.Context(), node, metav1.UpdateOptions{}))
}

// After the limit, neither annotations nor a long grace period hold a node. An uncordon ends that.
func TestEnsure_HoldLimit(t *testing.T) {
	for name, row := range map[string]struct {
		taint   string
		older   bool // the tenant predates disruptionProtection
		expires bool
	}{
		"Karpenter":              {taint: autoscaler.TaintDisrupted, expires: true},
		"the cluster autoscaler": {taint: autoscaler.TaintToBeDeleted, expires: true},
		"another taint":          {taint: "example.com/maintenance"},
		"an existing tenant":     {taint: autoscaler.TaintDisrupted, older: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newFakeProvider(t, 1)
				if row.older {
					p.peering.Status.Tenant = &v1alpha1.Tenant{}
				}

				namespace := p.want.namespaceName("n0")
				for _, held := range []*corev1.Pod{pod("twin", namespace, "node", "1", "0"), pod("own", "default", "node", "1", "0")} {
					held.Annotations = map[string]string{autoscaler.AnnotationDoNotDisrupt: "true", autoscaler.AnnotationSafeToEvict: "false"}
					p.check(p.client.CoreV1().Pods(held.Namespace).Create(t.Context(), held, metav1.CreateOptions{}))
				}

				expect := func(after time.Duration, namespace, name string, expired bool) {
					t.Helper()
					p.now = p.now.Add(after)
					p.settle()
					got := p.stored("pods", namespace, name).(*corev1.Pod)
					if metav1.HasLabel(got.ObjectMeta, v1alpha1.LabelHoldExpired) != expired ||
						(expired && !maps.Equal(got.Annotations, map[string]string{autoscaler.AnnotationSafeToEvict: "true"})) {
						t.Errorf("pod %s has %v and %v, want expired: %t", name, got.Labels, got.Annotations, expired)
					}
				}

				p.updateNode(func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: row.taint}} })
				expect(59*time.Minute, namespace, "twin", false)
				expect(time.Minute, namespace, "twin", row.expires)
				expect(0, "default", "own", false)
				p.updateNode(func(n *corev1.Node) { n.Spec.Taints = nil })
				expect(0, namespace, "twin", false)
			})
		})
	}
}

func TestEnsure_HoldLimitCapsGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 1)
		p.peering.Spec.Share.HoldDrainsSeconds = new(int64(60))
		twin := pod("twin", p.want.namespaceName("n0"), "node", "1", "0")
		twin.DeletionTimestamp = new(metav1.Now())
		twin.DeletionGracePeriodSeconds = new(int64(1e7))
		p.check(p.client.CoreV1().Pods(twin.Namespace).Create(t.Context(), twin, metav1.CreateOptions{}))
		p.updateNode(func(n *corev1.Node) { n.Spec.Unschedulable = true })
		p.now = p.now.Add(time.Minute)
		p.settle()
		p.check(p.reconcile())
		if !slices.ContainsFunc(p.client.Actions(), func(a ktesting.Action) bool {
			return a.Matches("delete", "pods") && *a.(ktesting.DeleteAction).GetDeleteOptions().GracePeriodSeconds == 60
		}) {
			t.Errorf("no request caps the grace period: %v", p.client.Actions())
		}
	})
}

func TestCaches_MarksTwinsOfDeletedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 1)
		p.startPod("twin", p.want.namespaceName("n0"), "1")
		p.startPod("own", "default", "1")
		p.settle()
		p.check(nil, p.client.CoreV1().Nodes().Delete(t.Context(), "node", metav1.DeleteOptions{}))
		synctest.Wait()

		conditions := p.stored("pods", p.want.namespaceName("n0"), "twin").(*corev1.Pod).Status.Conditions
		if len(conditions) != 1 || conditions[0].Reason != v1alpha1.ReasonNodeDeleted || p.count("patch", "pods") != 1 {
			t.Errorf("the twin has the conditions %v after %d patches", conditions, p.count("patch", "pods"))
		}
	})
}

func TestPolicies_Hold(t *testing.T) {
	namespace := tenantNamespace("shop", func(*Tenant) {})
	policies := chartPolicies(t)
	expired := func(change func(*corev1.Pod)) *corev1.Pod {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop",
			Labels: map[string]string{v1alpha1.LabelHoldExpired: "true"}, Annotations: map[string]string{autoscaler.AnnotationSafeToEvict: "true"},
		}}
		change(pod)
		return pod
	}

	unchanged := expired(func(*corev1.Pod) {})
	unlabeled := expired(func(pod *corev1.Pod) { pod.Labels = nil })
	held := expired(func(pod *corev1.Pod) { pod.Annotations[autoscaler.AnnotationDoNotDisrupt] = "true" })
	for name, row := range map[string]struct {
		request policyRequest
		denied  bool
	}{
		"another change":            {policyRequest{username: userTenant, old: unchanged, object: expired(func(pod *corev1.Pod) { pod.Labels["a"] = "b" })}, false},
		"removing the label":        {policyRequest{username: userTenant, old: unchanged, object: unlabeled}, true},
		"do-not-disrupt":            {policyRequest{username: userTenant, old: unchanged, object: held}, true},
		"removing safe-to-evict":    {policyRequest{username: userTenant, old: unchanged, object: expired(func(pod *corev1.Pod) { pod.Annotations = nil })}, true},
		"the label on a new pod":    {policyRequest{username: userTenant, object: held}, true},
		"the provider may undo its": {policyRequest{username: userSpillwayd, old: unchanged, object: unlabeled}, false},
	} {
		t.Run(name, func(t *testing.T) {
			row.request.namespace = namespace
			if got := validate(t, policies, row.request); (got != "") != row.denied {
				t.Errorf("%s: %q", name, got)
			}
		})
	}
}
