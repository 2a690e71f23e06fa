package peerings

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAdvise_Access(t *testing.T) {
	named := metav1.ObjectMeta{Name: "cloud"}
	consumer := &v1alpha1.Peering{ObjectMeta: named, Spec: v1alpha1.PeeringSpec{API: &v1alpha1.APIEndpoint{PeeringName: "home"}}}
	revoked := &v1alpha1.Peering{ObjectMeta: named, Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{Revoked: true}}}
	invited := func(left time.Duration) *v1alpha1.Peering {
		return &v1alpha1.Peering{ObjectMeta: named, Status: v1alpha1.PeeringStatus{Invitation: &v1alpha1.InvitationStatus{
			State: v1alpha1.InvitationOpen, ExpirationTime: &metav1.Time{Time: time.Now().Add(left)}}}}
	}
	for name, row := range map[string]struct {
		peering      *v1alpha1.Peering
		reason, want string
	}{
		"an open invitation":      {invited(time.Hour), v1alpha1.ReasonNotJoined, "must run `spillway join`"},
		"an expired invitation":   {invited(-time.Hour), v1alpha1.ReasonNotJoined, "Create an invitation"},
		"revoked here":            {revoked, v1alpha1.ReasonRevoked, "spillway revoke cloud --undo --discard-credential --context c"},
		"revoked by the provider": {consumer, v1alpha1.ReasonRevoked, "Only the provider's administrator"},
		"joining":                 {consumer, v1alpha1.ReasonJoining, "can reach the provider's API server"},
		"a refused invitation":    {consumer, v1alpha1.ReasonInvitationRefused, "`spillway invite home`"},
		"a rejected credential":   {consumer, v1alpha1.ReasonCredentialRejected, "spillway join FILE --name cloud --context c"},
		"a missing credential":    {consumer, v1alpha1.ReasonCredentialMissing, "`spillway peer`"},
		"a failed rotation":       {consumer, v1alpha1.ReasonRotationFailed, "spillwayd retries"},
		"an older provider":       {consumer, v1alpha1.ReasonRotationUnsupported, "`spillway upgrade`"},
	} {
		t.Run(name, func(t *testing.T) {
			got := Advise(cluster.KubeconfigRef{Context: "c"}, row.peering, metav1.Condition{Type: v1alpha1.ConditionReady, Reason: row.reason})
			if !strings.Contains(got, row.want) {
				t.Errorf("%s: %q lacks %q", name, got, row.want)
			}
		})
	}
}
