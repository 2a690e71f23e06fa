package peer

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDesiredShare_KeepsUnsetFields(t *testing.T) {
	percent := int32(50)
	level := v1alpha1.PodSecurityRestricted
	existing := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{
		Percent: 80, Resources: corev1.ResourceList{"cpu": resource.MustParse("4")}, NodeSelector: map[string]string{"pool": "lend"},
		IngressClassName: "nginx",
	}}}

	got := desiredShare(existing, peerOptions{percent: &percent, resources: &corev1.ResourceList{}, podSecurity: &level})
	want := &v1alpha1.Share{Percent: 50, Resources: corev1.ResourceList{},
		NodeSelector: map[string]string{"pool": "lend"}, PodSecurity: level,
		IngressClassName: "nginx"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if got := desiredShare(existing, peerOptions{ingressClass: new(string)}).IngressClassName; got != "" {
		t.Errorf("the class %q is shared although none is wanted", got)
	}
	if existing.Spec.Share.Percent != 80 {
		t.Error("the existing Peering was changed")
	}
}

func TestDesiredServer(t *testing.T) {
	existing := func(status metav1.ConditionStatus) *v1alpha1.Peering {
		return &v1alpha1.Peering{
			Spec:   v1alpha1.PeeringSpec{API: &v1alpha1.APIEndpoint{Server: "https://old"}},
			Status: v1alpha1.PeeringStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionAuthenticated, Status: status}}},
		}
	}

	tests := map[string]struct {
		existing *v1alpha1.Peering
		flag     string
		want     string
	}{
		"first time":             {nil, "", "https://kubeconfig"},
		"flag":                   {existing(metav1.ConditionTrue), "https://flag", "https://flag"},
		"working one stays":      {existing(metav1.ConditionTrue), "", "https://old"},
		"broken one is replaced": {existing(metav1.ConditionFalse), "", "https://kubeconfig"},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if got := desiredServer(test.existing, peerOptions{remoteServer: test.flag}, "https://kubeconfig"); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
