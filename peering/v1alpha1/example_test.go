package v1alpha1_test

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// With controller-runtime, call v1alpha1.AddToScheme(mgr.GetScheme()) to use these kinds with the manager's client.
func ExampleAddToScheme() {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		panic(err)
	}

	policy := &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
		Spec:       v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "cloud"}}},
	}
	kinds, _, err := scheme.ObjectKinds(policy)
	fmt.Println(kinds, err)
	// Output: [spillway.dev/v1alpha1, Kind=OffloadPolicy] <nil>
}
