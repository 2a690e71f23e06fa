package eviction

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/removal"
)

func TestRemove_SparesTheBudgetOfAReplacedPod(t *testing.T) {
	old := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db-0", UID: "old",
		OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}}}
	replacement := old.DeepCopy()
	replacement.UID = "new"
	client := fake.NewSimpleClientset(replacement)

	err := Remove(t.Context(), client, removal.Step{Pod: old, Method: removal.Evict})
	evicted := slices.ContainsFunc(client.Actions(), func(a clienttesting.Action) bool { return a.GetSubresource() == "eviction" })
	if !IsObsolete(err) || evicted {
		t.Errorf("got %v after the requests %v, want an obsolete step and no eviction", err, client.Actions())
	}
}
