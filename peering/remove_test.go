package peering

import (
	"context"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestStateOfPeer(t *testing.T) {
	remote := func(consumer string, offer corev1.ResourceList) *v1alpha1.Peering {
		return &v1alpha1.Peering{
			Spec:   v1alpha1.PeeringSpec{ClusterID: consumer, Share: &v1alpha1.Share{}},
			Status: v1alpha1.PeeringStatus{ClusterID: "cloud", Offer: offer},
		}
	}

	for name, row := range map[string]struct {
		link   link.State
		synced bool
		age    time.Duration
		want   peerState
	}{
		"no response yet":            {want: peerPending},
		"the watch has just started": {link: link.State{Answered: true}, age: time.Second, want: peerPending},
		"the peer's Peering is gone": {link: link.State{Answered: true}, synced: true, want: peerUnusable},
		"wrong peeringName":          {link: link.State{Answered: true}, age: link.LostAfter, want: peerUnusable},
		"no offer":                   {link: link.State{Answered: true, Remote: remote("home", nil)}, synced: true, want: peerUnusable},
		"peered with another consumer": {link: link.State{Answered: true, Remote: remote("other", corev1.ResourceList{})},
			synced: true, want: peerUnusable},
		"the peer shares with home": {link: link.State{Answered: true, Remote: remote("home", corev1.ResourceList{})},
			synced: true, want: peerUsable},
	} {
		t.Run(name, func(t *testing.T) {
			o := observation{spec: v1alpha1.PeeringSpec{ClusterID: "cloud"}, localClusterID: "home", link: row.link}
			if got := stateOfPeer(o, row.synced, row.link.Started.Add(row.age)); got != row.want {
				t.Errorf("%s: state %d, want %d", name, got, row.want)
			}
		})
	}
}

// fakeVolumes are VirtualNodes with volumes in every peer.
type fakeVolumes struct {
	VirtualNodes
	names []string
}

func (f *fakeVolumes) Volumes(string) []string { return f.names }

func (f *fakeVolumes) AbandonVolumes(context.Context, string) error {
	f.names = nil
	return nil
}

func TestAwaitVolumes(t *testing.T) {
	for name, row := range map[string]struct {
		usable         bool
		annotation     string
		reason, advice string // empty: the volumes are abandoned
	}{
		"the peer responds": {usable: true, reason: v1alpha1.ReasonVolumesInPeer, advice: "delete these PVCs"},
		"the peer responds, annotated": {usable: true, annotation: "true", reason: v1alpha1.ReasonVolumesInPeer,
			advice: "(a/1, a/2, a/3, a/4, a/5 and 1 more)"},
		"an outage":            {reason: v1alpha1.ReasonVolumesUnreachable, advice: "spillway unpeer cloud --force"},
		"an outage, annotated": {annotation: "true"},
	} {
		t.Run(name, func(t *testing.T) {
			stored := &fakePeeringClient{stored: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{
				Name: "cloud", DeletionTimestamp: &metav1.Time{Time: time.Now()},
				Annotations: map[string]string{v1alpha1.AnnotationAbandonVolumes: row.annotation},
			}}}
			volumes := &fakeVolumes{names: []string{"a/1", "a/2", "a/3", "a/4", "a/5", "a/6"}}

			c := &Controller{cfg: Config{Nodes: volumes, Log: zap.NewNop()}, status: newStatusWriter(stored)}
			if _, err := c.awaitVolumes(t.Context(), stored.stored.DeepCopy(), row.usable); err != nil {
				t.Fatal(err)
			}
			if abandoned := volumes.names == nil; abandoned != (row.reason == "") {
				t.Fatalf("abandoned: %t", abandoned)
			}

			for _, conditionType := range []string{v1alpha1.ConditionVolumesRemoved, v1alpha1.ConditionReady} {
				got := meta.FindStatusCondition(stored.stored.Status.Conditions, conditionType)
				if row.reason != "" && (got == nil || got.Reason != row.reason || !strings.Contains(got.Message, row.advice)) {
					t.Errorf("%s is %+v, want reason %s and %q", conditionType, got, row.reason, row.advice)
				}
			}

			volumes.names = nil
			if _, err := c.awaitVolumes(t.Context(), stored.stored.DeepCopy(), row.usable); err != nil {
				t.Fatal(err)
			}
			if got := meta.FindStatusCondition(stored.stored.Status.Conditions, v1alpha1.ConditionVolumesRemoved); got != nil {
				t.Errorf("without volumes: %+v", got)
			}
		})
	}
}

func TestReportTransferredVolumes(t *testing.T) {
	stored := &fakePeeringClient{stored: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{
		Name: "home", DeletionTimestamp: &metav1.Time{Time: time.Now()}}}}
	c := &Controller{status: newStatusWriter(stored)}
	for range 2 {
		if err := c.reportTransferredVolumes(t.Context(), stored.stored.DeepCopy(), []string{"db-1/data"}); err != nil {
			t.Fatal(err)
		}
	}

	for _, conditionType := range []string{v1alpha1.ConditionTenantRemoved, v1alpha1.ConditionReady} {
		got := meta.FindStatusCondition(stored.stored.Status.Conditions, conditionType)
		if got == nil || stored.writes != 1 || !strings.Contains(got.Message, "(db-1/data)") ||
			!strings.Contains(got.Message, "kubectl annotate peering home spillway.dev/discard-volumes=true") {
			t.Errorf("after %d writes, %s is %+v", stored.writes, conditionType, got)
		}
	}

	if err := c.reportTransferredVolumes(t.Context(), stored.stored.DeepCopy(), nil); err != nil {
		t.Fatal(err)
	}
	if got := meta.FindStatusCondition(stored.stored.Status.Conditions, v1alpha1.ConditionTenantRemoved); got != nil {
		t.Errorf("without volumes: %+v", got)
	}
}

// A provider that shares again must decide anew at the next removal.
func TestClearEndedRemovals_Tenant(t *testing.T) {
	for _, shares := range []bool{false, true} {
		stored := &fakePeeringClient{stored: &v1alpha1.Peering{
			ObjectMeta: metav1.ObjectMeta{Name: "home", Finalizers: []string{v1alpha1.FinalizerProvider},
				Annotations: map[string]string{v1alpha1.AnnotationDiscardVolumes: "true"}},
			Status: v1alpha1.PeeringStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionTenantRemoved}}}}}
		c := &Controller{client: stored, status: newStatusWriter(stored)}
		if err := c.clearEndedRemovals(t.Context(), stored.stored.DeepCopy(), false, shares); err != nil {
			t.Fatal(err)
		}
		if p := stored.stored; (len(p.Annotations) == 0) != shares || (len(p.Status.Conditions) == 0) != shares {
			t.Errorf("shares %t: annotations %v, conditions %v", shares, p.Annotations, p.Status.Conditions)
		}
	}
}
