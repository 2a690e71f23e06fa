package offload

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The status lists at most MaxMisfits pods, and is stable while nothing changes.
func TestPolicyStatus(t *testing.T) {
	now := metav1.NewTime(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC))
	e := evaluation{total: 80}
	for i := range 60 {
		e.violations = append(e.violations,
			policyViolation{&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("web-%02d", i)}}, "no longer"})
	}

	p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Generation: 3}}
	p.Status = e.status(p, "", nil, now)
	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionFits)
	if c == nil || c.Reason != v1alpha1.ReasonMisfits || p.Status.MisfitCount != 60 ||
		len(p.Status.Misfits) != v1alpha1.MaxMisfits || p.Status.RemotePods != 80 {
		t.Errorf("status: %+v", p.Status)
	}

	later := e.status(p, "", nil, metav1.NewTime(now.Add(time.Hour)))
	if c := meta.FindStatusCondition(later.Conditions, v1alpha1.ConditionFits); !c.LastTransitionTime.Equal(&now) {
		t.Errorf("an hour later the condition has changed at %s", c.LastTransitionTime)
	}

	p.Status = evaluation{total: 80}.status(p, "", nil, now)
	if !meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionFits) || p.Status.Misfits != nil {
		t.Errorf("all fit: %+v", p.Status)
	}

	p.Status = evaluation{}.status(p, "spec.podSelector cannot be read", nil, now)
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionFits); c.Reason != v1alpha1.ReasonSelectorInvalid {
		t.Errorf("a selector that cannot be read: %+v", c)
	}
}

// A provider that cordons all its nodes reports no labels. That does not make running pods violate a policy.
func TestEvaluate_NeedsKnownLabels(t *testing.T) {
	region := metav1.LabelSelector{MatchLabels: map[string]string{"topology.kubernetes.io/region": "eu"}}
	p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "shop"}, Spec: v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Selector: &region}}, Misfits: v1alpha1.MisfitsEvict}}
	policies := &Policies{
		sets: map[string]policy.Set{"shop": policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil)}, nodes: map[string]virtualNode{},
	}
	m := NewController(ControllerConfig{Policies: policies})
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop"}, Spec: corev1.PodSpec{NodeName: "far"}}
	shop := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	for name, row := range map[string]struct {
		prepare func()
		want    int
	}{
		"a node that is not known": {func() { policies.DeleteVirtualNode("far") }, 0},
		"a peer without labels":    {func() { policies.SetVirtualNode("far", "far", nil, false) }, 0},
		"a peer of another region": {func() {
			policies.SetVirtualNode("far", "far", map[string]string{"topology.kubernetes.io/region": "us"}, true)
		}, 1},
		"a peer of the right region": {func() { policies.SetVirtualNode("far", "far", region.MatchLabels, true) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			row.prepare()
			if e := m.evaluate(p, shop, []*corev1.Pod{pod}); e.total != 1 || len(e.violations) != row.want {
				t.Errorf("%d pods, %d violations, want %d", e.total, len(e.violations), row.want)
			}
			if why := policies.Misfit(shop, pod); (why != "") != (row.want > 0) {
				t.Errorf("Misfit returns %q", why)
			}
		})
	}
}

// A pod that a Migration moved to a peer does not violate a policy that names another peer.
func TestEvaluate_IgnoresMigratedPods(t *testing.T) {
	p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "shop"}, Spec: v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "east"}}, Misfits: v1alpha1.MisfitsEvict}}
	yes := true
	pods := []*corev1.Pod{
		{ObjectMeta: metav1.ObjectMeta{Name: "db-0", Namespace: "shop",
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: &yes}}}},
		{ObjectMeta: metav1.ObjectMeta{Name: "lone", Namespace: "shop"}},
	}

	for _, pod := range pods {
		pod.Spec.NodeName = "far"
	}

	shop := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	for to, want := range map[string][]string{"far": {"lone"}, "elsewhere": {"db-0", "lone"}} {
		t.Run(to, func(t *testing.T) {
			m := startedMigration("m", 50)
			m.Spec.To.Peer = to
			policies := &Policies{nodes: map[string]virtualNode{}, sets: map[string]policy.Set{
				"shop": policy.NewSet([]*v1alpha1.OffloadPolicy{p}, []*v1alpha1.Migration{m})}}
			policies.SetVirtualNode("far", "far", nil, true)

			e := NewController(ControllerConfig{Policies: policies}).evaluate(p, shop, pods)
			var got []string
			for _, v := range e.violations {
				got = append(got, v.pod.Name)
			}

			if diff := cmp.Diff(want, got); diff != "" || e.total != len(pods) {
				t.Errorf("to %s, of %d pods: %s", to, e.total, diff)
			}
		})
	}
}

// The Ready condition names the peers of a policy that do not exist.
func TestReadyCondition(t *testing.T) {
	fits := metav1.Condition{Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonAllFit}
	moving := metav1.Condition{Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonMisfits, Message: "1 of 2"}
	for name, row := range map[string]struct {
		names   []string
		misfits v1alpha1.MisfitAction
		fits    metav1.Condition
		peers   []string
		want    string // the message, or empty if the policy is ready
	}{
		"any peer":         {fits: fits, peers: []string{}},
		"an existing peer": {names: []string{"cloud"}, fits: fits, peers: []string{"cloud"}},
		"not known yet":    {names: []string{"cloud"}, fits: fits},
		"a typo": {names: []string{"clowd"}, fits: fits, peers: []string{"cloud", "west"},
			want: `unknown peer "clowd"; known peers: cloud, west`},
		"two": {names: []string{"a", "west", "b", "a"}, fits: fits, peers: []string{"west"},
			want: `unknown peers "a", "b"; known peers: west`},
		"no peer at all": {names: []string{"cloud"}, fits: fits, peers: []string{},
			want: `unknown peer "cloud"; this cluster borrows from no peer yet`},
		"misfits that stay": {fits: moving},
		"misfits that move": {fits: moving, misfits: v1alpha1.MisfitsEvict, want: "1 of 2"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.OffloadPolicy{Spec: v1alpha1.OffloadPolicySpec{Misfits: row.misfits}}
			for _, peer := range row.names {
				p.Spec.Peers = append(p.Spec.Peers, v1alpha1.PeerChoice{Name: peer})
			}
			got := readyCondition(p, row.fits, row.peers)
			if (got.Status == metav1.ConditionTrue) != (row.want == "") || (row.want != "" && got.Message != row.want) {
				t.Errorf("%s: %s", got.Status, got.Message)
			}
		})
	}
}
