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
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

func ownedBy(name, kind, owner string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name),
		OwnerReferences: []metav1.OwnerReference{{Kind: kind, Name: owner, UID: types.UID(owner), Controller: new(true)}}}
}

// newClient has a Deployment with a budget, strategy: Recreate and three Ready pods in the peer, beside a DaemonSet's pod.
func newClient(nodeSelector map[string]string) *fake.Clientset {
	objects := []runtime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "far", Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}}},
		&appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "web"}, Spec: appsv1.DeploymentSpec{
			Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}}},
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
	const waits = string(placement.HoldWorkload)
	const noPlace = string(placement.HoldNoPlace)
	pinned := map[string]string{v1alpha1.LabelPeer: "cloud"}
	for name, row := range map[string]struct {
		options      Options
		nodeSelector map[string]string
		held         []string // by ordinal; without any, the pods are deleted
	}{
		"replacements can start":         {held: []string{waits, waits, budget}},
		"replacements can start, forced": {options: Options{Force: true}, held: []string{waits, waits, budget}},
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

			want := Result{Left: 3, Held: map[string]string{}, Progressed: len(row.held) == 0}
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

func TestPass_WaitsForCapacity(t *testing.T) {
	for freePods, want := range map[string]string{"0": string(placement.HoldCapacity), "1": "PodDisruptionBudget all"} {
		t.Run(freePods, func(t *testing.T) {
			client := newClient(nil)
			err := client.Tracker().Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "near"}, Status: corev1.NodeStatus{
				Allocatable: corev1.ResourceList{corev1.ResourcePods: resource.MustParse(freePods)},
				Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
			}})
			if err != nil {
				t.Fatal(err)
			}

			e := Evacuator{Client: client, Policies: func(string) policy.Set { return policy.Set{} },
				Namespace: func(string) (*corev1.Namespace, bool) { return nil, false }}
			got, err := e.Pass(t.Context(), Options{Peer: "cloud"}, time.Now())
			if err != nil || got.Held["shop/web-2"] != want {
				t.Errorf("got %v, %v; want that web-2 waits for %s", got.Held, err, want)
			}
		})
	}
}

func TestWorkloadOf_FullQuota(t *testing.T) {
	three := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("3")}
	quotas := []corev1.ResourceQuota{{Status: corev1.ResourceQuotaStatus{Hard: three, Used: three}}}
	set := &appsv1.ReplicaSet{Spec: appsv1.ReplicaSetSpec{Replicas: new(int32(3))}}
	for maxUnavailable, stopsFirst := range map[string]bool{"25%": false, "1": true} {
		t.Run(maxUnavailable, func(t *testing.T) {
			rolling := &appsv1.RollingUpdateDeployment{MaxUnavailable: new(intstr.Parse(maxUnavailable))}
			w := workloadOf(set, appsv1.DeploymentStrategy{RollingUpdate: rolling}, quotas)
			if w.NoSurge != stopsFirst || (w.Refused == "") != stopsFirst {
				t.Errorf("got %+v", w)
			}
		})
	}
}
