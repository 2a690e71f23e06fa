package evacuation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func ownedBy(name, kind, owner string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name),
		OwnerReferences: []metav1.OwnerReference{{Kind: kind, Name: owner, UID: types.UID(owner), Controller: new(true)}}}
}

// newClient has a Deployment with a budget, maxUnavailable: 2 and three Ready pods in the peer, beside a DaemonSet's pod.
func newClient(nodeSelector map[string]string) *fake.Clientset {
	objects := []runtime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "far", Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}}},
		&appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "web"}, Spec: appsv1.DeploymentSpec{
			Strategy: appsv1.DeploymentStrategy{RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: new(intstr.FromInt32(2))}}}},
		&appsv1.ReplicaSet{ObjectMeta: ownedBy("web-7", "Deployment", "web"), Spec: appsv1.ReplicaSetSpec{Replicas: new(int32(3))}},
		&policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "all"},
			Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}}},
		&corev1.Pod{ObjectMeta: ownedBy("agent-1", "DaemonSet", "agent"), Spec: corev1.PodSpec{NodeName: "far"}},
	}
	for i := range 3 {
		objects = append(objects, &corev1.Pod{ObjectMeta: ownedBy(fmt.Sprint("web-", i), "ReplicaSet", "web-7"),
			Spec:   corev1.PodSpec{NodeName: "far", NodeSelector: nodeSelector},
			Status: corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}})
	}

	client := fake.NewSimpleClientset(objects...)
	client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, apierrors.NewTooManyRequests("the budget allows no disruption", 0)
	})
	return client
}

func TestPass_ExhaustedBudget(t *testing.T) {
	const budget = "PodDisruptionBudget all"
	const noPlace = string(removal.HoldNoPlace)
	pinned := map[string]string{v1alpha1.LabelPeer: "cloud"}
	for name, row := range map[string]struct {
		options      Options
		nodeSelector map[string]string
		held         []string // by ordinal; without any, the pods are deleted
	}{
		"replacements can start":         {held: []string{string(removal.HoldWorkload), budget, budget}},
		"replacements can start, forced": {options: Options{Force: true}, held: []string{string(removal.HoldWorkload), budget, budget}},
		"no other place":                 {nodeSelector: pinned, held: []string{noPlace, noPlace, noPlace}},
		"no other place, forced":         {options: Options{Force: true}, nodeSelector: pinned},
		"unreachable":                    {options: Options{Unreachable: true}, held: []string{budget, budget, budget}},
		"unreachable, forced":            {options: Options{Unreachable: true, Force: true}},
	} {
		t.Run(name, func(t *testing.T) {
			client := newClient(row.nodeSelector)
			e := Evacuator{Client: client, Policies: func(string) policy.Set { return policy.Set{} },
				Namespace: func(string) (*corev1.Namespace, bool) { return nil, false }}
			row.options.Peer = "cloud"
			got, err := e.Pass(t.Context(), row.options, time.Now())
			if err != nil {
				t.Fatal(err)
			}

			want := Result{Left: 3, Held: map[string]string{}}
			for i, cause := range row.held {
				want.Held[fmt.Sprint("shop/web-", i)] = cause
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("result (-want +got):\n%s", diff)
			}
			if got.IsStuck() != slices.Contains(row.held, noPlace) {
				t.Errorf("IsStuck() = %t", got.IsStuck())
			}

			writes := slices.DeleteFunc(client.Actions(), func(a clienttesting.Action) bool { return a.GetVerb() == "list" })
			if !writes[0].Matches("patch", "nodes") {
				t.Errorf("the first write is %v, want the cordon", writes[0])
			}

			deletions := slices.DeleteFunc(writes, func(a clienttesting.Action) bool { return a.GetVerb() != "delete" })
			if len(deletions) != 3-len(row.held) {
				t.Errorf("deletions: %v", deletions)
			}
		})
	}
}

func TestSelectedPeer(t *testing.T) {
	pod := &corev1.Pod{Spec: corev1.PodSpec{NodeSelector: map[string]string{v1alpha1.LabelPeer: "cloud"}}}
	if got := SelectedPeer(pod); got != "cloud" {
		t.Errorf("user's selector: %q", got)
	}
	pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration shop/go keeps 50% of deployment/web in cloud: this one goes to cloud"}
	if got := SelectedPeer(pod); got != "" {
		t.Errorf("Spillway's selector: %q", got)
	}
}
