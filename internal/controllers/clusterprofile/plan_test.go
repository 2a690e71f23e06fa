package clusterprofile

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func condition(conditionType string, status metav1.ConditionStatus, reason string) metav1.Condition {
	return metav1.Condition{Type: conditionType, Status: status, Reason: reason}
}

func virtualNode(region, version string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Labels: map[string]string{corev1.LabelTopologyRegion: region}, Annotations: map[string]string{v1alpha1.AnnotationPeerVersion: version},
	}}
}

// converge applies the writes of plan to in until there is none, and returns them.
func converge(t *testing.T, in *input) (actions []action) {
	t.Helper()
	for range 5 {
		before := in.profile.DeepCopy()
		next, profile, err := plan(*in)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(before, in.profile); diff != "" {
			t.Fatalf("plan modified its input:\n%s", diff)
		}

		switch next {
		case actionNone:
			return actions
		case actionConflict:
			return append(actions, next)
		case actionDelete:
			profile = nil
		}

		actions = append(actions, next)
		in.profile = profile
	}

	t.Fatalf("the writes do not end: %v", actions)
	return nil
}

// published returns a healthy peer whose ClusterProfile is up to date.
func published(t *testing.T) *input {
	t.Helper()
	in := &input{version: "v1alpha1", nodes: []*corev1.Node{virtualNode("eu", "v1.37.3")}, peering: &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: "cloud", UID: "uid"},
		Spec:       v1alpha1.PeeringSpec{ClusterID: "id-cloud", Borrow: &v1alpha1.Borrow{}},
		Status: v1alpha1.PeeringStatus{Conditions: []metav1.Condition{
			condition(v1alpha1.ConditionAuthenticated, metav1.ConditionTrue, v1alpha1.ReasonAuthenticated),
		}},
	}}
	converge(t, in)
	return in
}

func TestPlan(t *testing.T) {
	foreign := func(in *input) {
		in.profile.Object["spec"] = map[string]any{"clusterManager": map[string]any{"name": "other"}}
	}
	for name, row := range map[string]struct {
		change func(*input)
		want   []action
	}{
		"nothing has changed": {func(*input) {}, nil},
		"a new peer":          {func(in *input) { in.profile = nil }, []action{actionCreate, actionUpdateStatus}},
		"a peer that borrows": {func(in *input) {
			in.profile = nil
			in.peering.Spec.Borrow = nil
		}, nil},
		"borrowing has stopped": {func(in *input) { in.peering.Spec.Borrow = nil }, []action{actionDelete}},
		"the Peering is gone":   {func(in *input) { in.peering = nil }, []action{actionDelete}},
		"the Peering is being deleted": {func(in *input) { in.peering.DeletionTimestamp = new(metav1.Now()) },
			[]action{actionDelete}},
		"a duplicate Peering": {func(in *input) {
			in.peering.Status.Conditions[0] = condition(v1alpha1.ConditionReady, metav1.ConditionFalse, v1alpha1.ReasonDuplicate)
		}, []action{actionDelete}},
		"a finalizer holds the profile": {func(in *input) {
			in.peering = nil
			in.profile.SetDeletionTimestamp(new(metav1.Now()))
		}, nil},
		"the Peering was recreated":  {func(in *input) { in.peering.UID = "new" }, []action{actionUpdate}},
		"the label was removed":      {func(in *input) { in.profile.SetLabels(nil) }, []action{actionUpdate}},
		"a user added a label":       {func(in *input) { in.profile.SetLabels(map[string]string{labelClusterManager: managerName, "a": "b"}) }, nil},
		"the peer was upgraded":      {func(in *input) { in.nodes[0] = virtualNode("eu", "v1.38.0") }, []action{actionUpdateStatus}},
		"the version is not known":   {func(in *input) { in.nodes[0] = virtualNode("eu", "") }, nil},
		"pools in two regions":       {func(in *input) { in.nodes = append(in.nodes, virtualNode("us", "v1.37.3")) }, []action{actionUpdateStatus}},
		"only a message has changed": {func(in *input) { in.peering.Status.Conditions[0].Message = "other" }, nil},
		"a foreign profile":          {foreign, []action{actionConflict}},
		"a foreign profile without a Peering": {func(in *input) {
			foreign(in)
			in.peering = nil
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			in := published(t)
			row.change(in)
			if diff := cmp.Diff(row.want, converge(t, in)); diff != "" {
				t.Errorf("writes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestPlan_KeepsStatusOfOthers(t *testing.T) {
	in := published(t)
	providers := []any{map[string]any{"name": "oidc"}}
	location := map[string]any{"name": "location", "value": "Oslo", "lastObservedTime": "2026-01-01T00:00:00Z"}
	in.profile.Object["status"] = map[string]any{"accessProviders": providers, "properties": []any{location}}
	converge(t, in)
	unstructured.RemoveNestedField(in.profile.Object, "status", "conditions")

	want := map[string]any{
		"accessProviders": providers, "version": map[string]any{"kubernetes": "v1.37.3"},
		"properties": []any{location, map[string]any{"name": propertyClusterID, "value": "id-cloud"},
			map[string]any{"name": corev1.LabelTopologyRegion, "value": "eu"}},
	}

	if diff := cmp.Diff(want, in.profile.Object["status"]); diff != "" {
		t.Errorf("status (-want +got):\n%s", diff)
	}
}

func TestConditions(t *testing.T) {
	authenticated := condition(v1alpha1.ConditionAuthenticated, metav1.ConditionTrue, v1alpha1.ReasonAuthenticated)
	rejected := condition(v1alpha1.ConditionAuthenticated, metav1.ConditionFalse, v1alpha1.ReasonCredentialRejected)
	lost := condition(v1alpha1.ConditionNodeReady, metav1.ConditionFalse, v1alpha1.ReasonUnreachable)
	noOffer := condition(v1alpha1.ConditionNodeReady, metav1.ConditionFalse, v1alpha1.ReasonNoOffer)
	for name, row := range map[string]struct {
		peering         []metav1.Condition
		healthy, joined metav1.ConditionStatus
	}{
		"a new Peering":           {nil, "Unknown", "Unknown"},
		"a peer that responds":    {[]metav1.Condition{authenticated}, "True", "True"},
		"a peer without an offer": {[]metav1.Condition{authenticated, noOffer}, "True", "True"},
		"a peer that is down":     {[]metav1.Condition{authenticated, lost}, "False", "True"},
		"a rejected credential":   {[]metav1.Condition{rejected, lost}, "Unknown", "False"},
	} {
		t.Run(name, func(t *testing.T) {
			got := conditions(&v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Conditions: row.peering}})
			if got[0].Status != row.healthy || got[1].Status != row.joined {
				t.Errorf("%s: got %+v, want ControlPlaneHealthy=%s and Joined=%s", name, got, row.healthy, row.joined)
			}
		})
	}
}
