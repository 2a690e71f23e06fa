package tenant

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func pod(name, namespace, onNode, cpu, memory string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: namespace, UID: types.UID(name)},
		Spec: corev1.PodSpec{NodeName: onNode, Containers: []corev1.Container{{
			Name: "app", Resources: corev1.ResourceRequirements{Requests: peeringtest.List(cpu, memory)},
		}}},
		Status: corev1.PodStatus{Phase: corev1.PodRunning},
	}
}

func ledgerOf(nodes []*corev1.Node, pods ...*corev1.Pod) *ledger {
	l := newLedger()
	for _, n := range nodes {
		l.setNode(n.Name, n)
	}
	for _, p := range pods {
		l.setPod(p.UID, p)
	}
	return l
}

// offer returns a tenant's offer while no pool is exhausted.
func (l *ledger) offer(share *v1alpha1.Share, namespaces map[string]bool) offer {
	return newOffer(share, l.survey(share, namespaces), nil)
}

// formatAmounts returns the amounts as quantity strings.
func formatAmounts(a amounts) map[string]string {
	out := map[string]string{}
	for name, q := range a.list() {
		out[string(name)] = q.String()
	}
	return out
}

func TestLedger_Offer(t *testing.T) {
	two := []*corev1.Node{peeringtest.Node("n1"), peeringtest.Node("n2")}
	tenants := map[string]bool{"shop-1f2e": true, "blog-1f2e": true}
	for name, row := range map[string]struct {
		nodes []*corev1.Node
		pods  []*corev1.Pod
		share v1alpha1.Share
		want  map[string]string // of the total
	}{
		"everything is free": {nodes: two, want: map[string]string{"cpu": "20", "memory": "20Gi"}},
		"no nodes":           {want: map[string]string{"cpu": "0", "memory": "0", "pods": "0"}},
		"others use some": {nodes: two, pods: []*corev1.Pod{pod("p", "default", "n1", "2500m", "1Gi")},
			want: map[string]string{"cpu": "17500m", "memory": "19Gi"}},
		"a pod of others has terminated": {nodes: two, pods: []*corev1.Pod{succeeded(pod("p", "default", "n1", "2", "1Gi"))},
			want: map[string]string{"cpu": "20", "memory": "20Gi"}},
		"a pod of others is not bound": {nodes: two, pods: []*corev1.Pod{pod("p", "default", "", "2", "1Gi")},
			want: map[string]string{"cpu": "20", "memory": "20Gi"}},
		"others use more than there is": {nodes: two, pods: []*corev1.Pod{pod("p", "default", "n1", "12", "1Gi")},
			want: map[string]string{"cpu": "10", "memory": "19Gi"}},
		"includes the tenant's own usage": {nodes: two, pods: []*corev1.Pod{pod("p", "shop-1f2e", "n1", "3", "1Gi")},
			want: map[string]string{"cpu": "20", "memory": "20Gi"}},
		"half": {nodes: two, share: v1alpha1.Share{Percent: 50}, want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"half, and the tenant uses some": {nodes: two, share: v1alpha1.Share{Percent: 50},
			pods: []*corev1.Pod{pod("p", "shop-1f2e", "n1", "3", "1Gi")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"half, and the tenant uses more": {nodes: two, share: v1alpha1.Share{Percent: 50}, pods: []*corev1.Pod{
			pod("p", "shop-1f2e", "n1", "8", "1Gi"), pod("q", "blog-1f2e", "n2", "8", "1Gi"),
		}, want: map[string]string{"cpu": "16", "memory": "10Gi"}},
		"half, and pods of the tenant are unscheduled": {nodes: two, share: v1alpha1.Share{Percent: 50}, pods: []*corev1.Pod{
			pod("p", "shop-1f2e", "n1", "8", "1Gi"), pod("q", "blog-1f2e", "", "8", "1Gi"),
		}, want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"capped by resources": {nodes: two,
			share: v1alpha1.Share{Resources: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")}},
			want:  map[string]string{"cpu": "4", "memory": "20Gi"}},
		"selected nodes only": {nodes: []*corev1.Node{peeringtest.Node("n1", labelled("pool", "lend")), peeringtest.Node("n2")},
			share: v1alpha1.Share{NodeSelector: map[string]string{"pool": "lend"}}, want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"a node is cordoned": {nodes: []*corev1.Node{peeringtest.Node("n1", cordoned), peeringtest.Node("n2")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"a node is not ready": {nodes: []*corev1.Node{peeringtest.Node("n1", peeringtest.NotReady), peeringtest.Node("n2")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"a node has no conditions": {nodes: []*corev1.Node{peeringtest.Node("n1", withoutConditions), peeringtest.Node("n2")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"a node is tainted": {nodes: []*corev1.Node{peeringtest.Node("n1", tainted(corev1.TaintEffectNoSchedule)), peeringtest.Node("n2")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"a node has a PreferNoSchedule taint": {nodes: []*corev1.Node{peeringtest.Node("n1",
			tainted(corev1.TaintEffectPreferNoSchedule)), peeringtest.Node("n2")},
			want: map[string]string{"cpu": "20", "memory": "20Gi"}},
		"virtual nodes are not offered": {nodes: []*corev1.Node{peeringtest.Node("n1", labelled(v1alpha1.LabelPeer, "third")),
			peeringtest.Node("n2")},
			want: map[string]string{"cpu": "10", "memory": "10Gi"}},
		"odd percentages are rounded down": {nodes: []*corev1.Node{peeringtest.Node("n1", func(n *corev1.Node) {
			n.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: resource.MustParse("110"),
				corev1.ResourceCPU: resource.MustParse("1")}
		})}, share: v1alpha1.Share{Percent: 33}, want: map[string]string{"pods": "36", "cpu": "330m"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := ledgerOf(row.nodes, row.pods...).offer(&row.share, tenants)
			if diff := cmp.Diff(row.want, formatAmounts(got.total)); diff != "" {
				t.Errorf("offer (-want +got):\n%s", diff)
			}
		})
	}
}

func succeeded(p *corev1.Pod) *corev1.Pod {
	p.Status.Phase = corev1.PodSucceeded
	return p
}

func labelled(key, value string) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Labels[key] = value }
}

func cordoned(n *corev1.Node)          { n.Spec.Unschedulable = true }
func withoutConditions(n *corev1.Node) { n.Status.Conditions = nil }

func tainted(effect corev1.TaintEffect) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: "special", Effect: effect}} }
}

func TestLedger_OfferedLabelsAreThoseOfAllNodes(t *testing.T) {
	l := ledgerOf([]*corev1.Node{peeringtest.Node("n1", labelled(corev1.LabelTopologyRegion, "eu")),
		peeringtest.Node("n2", labelled(corev1.LabelTopologyZone, "b"))})
	want := map[string]string{corev1.LabelArchStable: "amd64", corev1.LabelOSStable: "linux"}
	if diff := cmp.Diff(want, l.offer(&v1alpha1.Share{}, nil).pools[0].labels); diff != "" {
		t.Errorf("labels (-want +got):\n%s", diff)
	}
}

// After any sequence of updates, the ledger equals a new one for the same cluster.
func TestLedger_IncrementalUpdates(t *testing.T) {
	l := ledgerOf([]*corev1.Node{peeringtest.Node("n1"), peeringtest.Node("n2")}, pod("a", "default", "n1", "1", "1Gi"),
		pod("b", "shop-1f2e", "", "1", "1Gi"))
	bound := pod("b", "shop-1f2e", "n2", "1", "1Gi")
	l.setPod(bound.UID, bound)
	resized := pod("a", "default", "n1", "3", "1Gi")
	l.setPod(resized.UID, resized)
	l.setPod("c", pod("c", "default", "n2", "4", "1Gi"))
	l.setPod("c", nil)
	l.setPod("unknown", nil)
	l.setNode("n3", peeringtest.Node("n3"))
	l.setNode("n3", nil)

	fresh := ledgerOf([]*corev1.Node{peeringtest.Node("n1"), peeringtest.Node("n2")}, resized, bound)
	if diff := cmp.Diff(fresh.byNode, l.byNode) + cmp.Diff(fresh.pods, l.pods, cmp.AllowUnexported(ledgerPod{}, podOwner{})) +
		cmp.Diff(fresh.reservations.requests, l.reservations.requests); diff != "" {
		t.Errorf("ledger (-fresh +updated):\n%s", diff)
	}
}

// Only updates that can affect an offer mark the ledger as changed.
func TestLedger_Changed(t *testing.T) {
	p := pod("a", "default", "n1", "1", "1Gi")
	n := peeringtest.Node("n1")
	l := ledgerOf([]*corev1.Node{n}, p)
	if !l.takeChanged() || l.takeChanged() {
		t.Error("a change must be reported exactly once")
	}

	for name, row := range map[string]struct {
		change func()
		want   bool
	}{
		"the same pod again":  {func() { l.setPod(p.UID, p) }, false},
		"the same node again": {func() { l.setNode("n1", peeringtest.Node("n1")) }, false},
		"a heartbeat": {func() {
			l.setNode("n1", peeringtest.Node("n1", func(n *corev1.Node) { n.Annotations = map[string]string{"beat": "2"} }))
		}, false},
		"an unknown pod is gone":         {func() { l.setPod("unknown", nil) }, false},
		"an unknown node is gone":        {func() { l.setNode("unknown", nil) }, false},
		"a pod that is already terminal": {func() { l.setPod("short", succeeded(pod("short", "default", "n1", "1", "1Gi"))) }, false},
		"a pod came and went": {func() {
			l.setPod("b", pod("b", "default", "n1", "1", "1Gi"))
			l.setPod("b", nil)
		}, true},
		"the node is cordoned": {func() {
			l.setNode("n1", peeringtest.Node("n1", cordoned))
			l.setNode("n1", n)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			row.change()
			if got := l.takeChanged(); got != row.want {
				t.Errorf("changed %t, want %t", got, row.want)
			}
		})
	}
}

func TestLedger_PodCountsAsTheSchedulerDoes(t *testing.T) {
	p := pod("a", "default", "n1", "1", "1Gi")
	p.Spec.InitContainers = []corev1.Container{{Name: "init",
		Resources: corev1.ResourceRequirements{Requests: peeringtest.List("4", "1Mi")}}}
	p.Spec.Overhead = peeringtest.List("250m", "10Mi")
	want := map[string]string{"cpu": "4250m", "memory": "1034Mi", "pods": "1"}
	if diff := cmp.Diff(want, formatAmounts(podRequests(p))); diff != "" {
		t.Errorf("requests (-want +got):\n%s", diff)
	}
}

func TestQuotas_EachMayTakeWhatTheOthersLeave(t *testing.T) {
	cpu := func(n int64) amounts { return amounts{corev1.ResourceCPU: n * 1000} }
	for name, row := range map[string]struct {
		used map[string]amounts
		want map[string]amounts
	}{
		"nothing is used": {want: map[string]amounts{"a": cpu(10), "b": cpu(10)}},
		"one uses some":   {used: map[string]amounts{"a": cpu(3)}, want: map[string]amounts{"a": cpu(10), "b": cpu(7)}},
		"both use some": {used: map[string]amounts{"a": cpu(3), "b": cpu(5)},
			want: map[string]amounts{"a": cpu(5), "b": cpu(7)}},
		"one uses more than offered": {used: map[string]amounts{"a": cpu(12)}, want: map[string]amounts{"a": cpu(10), "b": cpu(0)}},
		"a terminating namespace":    {used: map[string]amounts{"old": cpu(4)}, want: map[string]amounts{"a": cpu(6), "b": cpu(6)}},
		"a resource not offered": {used: map[string]amounts{"a": {"example.org/gpu": 1000}},
			want: map[string]amounts{"a": cpu(10), "b": cpu(10)}},
	} {
		t.Run(name, func(t *testing.T) {
			got := namespaceQuotas(offer{total: cpu(10), used: row.used}, map[string]bool{"a": true, "b": true})
			if diff := cmp.Diff(row.want, got, cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("quotas (-want +got):\n%s", diff)
			}
		})
	}
}

// A tenant that reaches other nodes, for example with a toleration, gets none of the resources that only they have.
func TestQuotas_WithheldResources(t *testing.T) {
	const gpu = "example.org/gpu"
	gpus := func(n *corev1.Node) { n.Status.Allocatable[gpu] = resource.MustParse("8") }
	virtual := peeringtest.Node("far", labelled(v1alpha1.LabelPeer, "third"),
		func(n *corev1.Node) { n.Status.Allocatable["example.org/far"] = resource.MustParse("1") })
	for name, row := range map[string]struct {
		node *corev1.Node
		want int64
	}{
		"the node is lent":     {peeringtest.Node("n1", gpus), 8000},
		"the node is not lent": {peeringtest.Node("n1", gpus, tainted(corev1.TaintEffectNoSchedule)), 0},
	} {
		t.Run(name, func(t *testing.T) {
			o := ledgerOf([]*corev1.Node{row.node, peeringtest.Node("n2"), virtual}).offer(&v1alpha1.Share{}, nil)
			hard := namespaceQuotas(o, map[string]bool{"shop-1f2e": true})["shop-1f2e"]
			if got, bounded := hard[gpu]; !bounded || got != row.want {
				t.Errorf("GPUs in the quota: %d (%t), want %d", got, bounded, row.want)
			}
			if _, named := hard["example.org/far"]; named {
				t.Error("the quota includes a resource of a virtual node")
			}
			if _, offered := o.total[gpu]; offered != (row.want > 0) {
				t.Errorf("GPUs are offered: %t", offered)
			}
		})
	}
}

func TestLedger_OffersCommonFeatures(t *testing.T) {
	declaring := func(name string, features ...string) *corev1.Node {
		node := peeringtest.Node(name)
		node.Status.DeclaredFeatures = features
		trimNode(node)
		return node
	}

	cordoned := declaring("cordoned")
	cordoned.Spec.Unschedulable = true
	l := ledgerOf([]*corev1.Node{declaring("n1", "A", "B"), declaring("n2", "B", "C"), cordoned})
	if diff := cmp.Diff([]string{"B"}, l.offer(&v1alpha1.Share{}, nil).features); diff != "" {
		t.Errorf("features (-want +got):\n%s", diff)
	}

	l.takeChanged()
	l.setNode("n2", declaring("n2"))
	changed := l.takeChanged()
	got := l.offer(&v1alpha1.Share{}, nil).features
	if !changed || len(got) > 0 {
		t.Errorf("after a node lost its features: changed is %v, features are %v", changed, got)
	}
}

// Home allows or rejects the resize of a running pod by these features, so the pod's node counts even if it is
// cordoned.
func TestLedger_FeaturesOfNodesInUse(t *testing.T) {
	open := peeringtest.Node("open")
	cordoned := peeringtest.Node("cordoned")
	open.Status.DeclaredFeatures = []string{"A", "B"}
	cordoned.Status.DeclaredFeatures = []string{"A"}
	cordoned.Spec.Unschedulable = true

	for name, tc := range map[string]struct {
		nodes []*corev1.Node
		pod   *corev1.Pod
		want  []string
	}{
		"the only node is cordoned":  {[]*corev1.Node{cordoned}, pod("p", "tenant", "cordoned", "1", "1Gi"), []string{"A"}},
		"an older node is in use":    {[]*corev1.Node{open, cordoned}, pod("p", "tenant", "cordoned", "1", "1Gi"), []string{"A"}},
		"it runs the provider's pod": {[]*corev1.Node{open, cordoned}, pod("p", "default", "cordoned", "1", "1Gi"), []string{"A", "B"}},
		"it was deleted":             {[]*corev1.Node{open}, pod("p", "tenant", "cordoned", "1", "1Gi"), []string{"A", "B"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := ledgerOf(tc.nodes, tc.pod).offer(&v1alpha1.Share{}, map[string]bool{"tenant": true}).features
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("features (-want +got):\n%s", diff)
			}
		})
	}
}
