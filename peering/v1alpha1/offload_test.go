package v1alpha1

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestOffloadPolicy_Create has one case per validation rule.
func TestOffloadPolicy_Create(t *testing.T) {
	schema := newSchema(t, policyCRD)
	after := func(d time.Duration) *metav1.Duration { return &metav1.Duration{Duration: d} }
	for name, row := range map[string]struct {
		spec OffloadPolicySpec
		want []string
	}{
		"an empty policy is accepted":        {OffloadPolicySpec{}, nil},
		"a peer by name is accepted":         {OffloadPolicySpec{Peers: []PeerChoice{{Name: "cloud"}}}, nil},
		"any peer by selector is accepted":   {OffloadPolicySpec{Peers: []PeerChoice{{Selector: &metav1.LabelSelector{}}}}, nil},
		"an empty peer entry is rejected":    {OffloadPolicySpec{Peers: []PeerChoice{{}}}, []string{"spec.peers[0]: set name, selector or both"}},
		"an unknown when is rejected":        {OffloadPolicySpec{When: "Sometimes"}, []string{`spec.when: supported values: "Always", "Allowed", "Burst", "Never"`}},
		"a chosen name is accepted":          {OffloadPolicySpec{Namespace: &RemoteNamespace{Naming: RemoteNamingChosen, Name: "shop"}}, nil},
		"chosen without name is rejected":    {OffloadPolicySpec{Namespace: &RemoteNamespace{Naming: RemoteNamingChosen}}, []string{"spec.namespace: name must be set if and only if naming is Chosen"}},
		"a name without chosen is rejected":  {OffloadPolicySpec{Namespace: &RemoteNamespace{Naming: RemoteNamingSuffixed, Name: "shop"}}, []string{"spec.namespace: name must be set if and only if naming is Chosen"}},
		"recreate after is accepted":         {OffloadPolicySpec{OnPeerLost: PeerLost{Action: PeerLostRecreateAfter, After: after(time.Minute)}}, nil},
		"after without recreate is rejected": {OffloadPolicySpec{OnPeerLost: PeerLost{After: after(time.Minute)}}, []string{"spec.onPeerLost: after requires action: RecreateAfter"}},
		"recreating after one second is rejected": {OffloadPolicySpec{OnPeerLost: PeerLost{Action: PeerLostRecreateAfter, After: after(time.Second)}},
			[]string{"spec.onPeerLost.after: after must be a duration such as 30s, 10m or 1h30m, and at least 10s"}},
		"burst with defaults is accepted": {OffloadPolicySpec{When: OffloadBurst}, nil},
		"a burst with limits is accepted": {OffloadPolicySpec{When: OffloadBurst, Burst: &Burst{After: after(0)},
			Peers: []PeerChoice{{Name: "cloud", MaxPods: new(int32(3)), Weight: new(int32(2))}}}, nil},
		"burst without when: Burst is rejected": {OffloadPolicySpec{When: OffloadAllowed, Burst: &Burst{}}, []string{"spec: burst requires when: Burst"}},
		"limits without burst are rejected": {OffloadPolicySpec{Peers: []PeerChoice{{Name: "cloud", MaxPods: new(int32(3))}}},
			[]string{"spec: weight, maxPods and maxRequests require when: Burst"}},
		"an empty threshold is rejected": {OffloadPolicySpec{When: OffloadBurst, Burst: &Burst{Threshold: &BurstThreshold{}}},
			[]string{"spec.burst.threshold: set pods, requests or both"}},
		"a negative duration is rejected": {OffloadPolicySpec{When: OffloadBurst, Burst: &Burst{After: after(-time.Second)}},
			[]string{"spec.burst.after: after must be a duration such as 30s, 10m or 1h30m, and not negative"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := &OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "shop"}, Spec: row.spec}
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}
