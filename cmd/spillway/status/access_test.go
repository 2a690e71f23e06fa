package status

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func accessCases() map[string]func(*v1alpha1.Peering) {
	ago := func(d time.Duration) *metav1.Time {
		t := clustertest.Ago(d)
		return &t
	}

	fail := func(p *v1alpha1.Peering, reason string, types ...string) {
		p.Status.Conditions = nil
		for _, conditionType := range append(types, v1alpha1.ConditionReady) {
			p.Status.Conditions = append(p.Status.Conditions,
				metav1.Condition{Type: conditionType, Status: metav1.ConditionFalse, Reason: reason, Message: "the message"})
		}
	}

	invited := func(expired time.Duration) func(*v1alpha1.Peering) {
		return func(p *v1alpha1.Peering) {
			p.Spec.ClusterID = ""
			p.Status.Invitation = &v1alpha1.InvitationStatus{State: v1alpha1.InvitationOpen, ExpirationTime: ago(expired)}
			fail(p, v1alpha1.ReasonNotJoined, v1alpha1.ConditionTenantReady)
		}
	}

	tenant := &v1alpha1.Tenant{JoinTime: ago(40 * 24 * time.Hour), CredentialIssueTime: ago(10 * 24 * time.Hour)}
	return map[string]func(*v1alpha1.Peering){
		"an older provider": func(p *v1alpha1.Peering) { p.Status.Tenant = &v1alpha1.Tenant{} },
		"open invitation":   invited(-23 * time.Hour),
		"open past its end": invited(5 * time.Hour),
		"invited with a cluster ID": func(p *v1alpha1.Peering) {
			p.Status.Tenant = &v1alpha1.Tenant{CredentialIssueTime: ago(time.Hour)}
		},
		"not joined, and the tenant fails": func(p *v1alpha1.Peering) {
			p.Spec.ClusterID = ""
			fail(p, v1alpha1.ReasonTenantFailed, v1alpha1.ConditionTenantReady)
		},
		"joined with an unverified ID": func(p *v1alpha1.Peering) {
			p.Annotations = map[string]string{v1alpha1.AnnotationClusterIDUnverified: "true"}
			p.Status.Tenant = tenant
			p.Status.Invitation = &v1alpha1.InvitationStatus{State: v1alpha1.InvitationRedeemed}
		},
		"revoked": func(p *v1alpha1.Peering) {
			p.Spec.Share.Revoked = true
			p.Status.Tenant = tenant
			fail(p, v1alpha1.ReasonRevoked, v1alpha1.ConditionTenantReady, v1alpha1.ConditionTunnelUp)
		},
		"revoked while borrowing": func(p *v1alpha1.Peering) {
			p.Spec.Share.Revoked = true
			p.Spec.Borrow = &v1alpha1.Borrow{}
			p.Status.Tenant = tenant
			p.Status.Credential = &v1alpha1.CredentialStatus{IssueTime: ago(5 * time.Hour)}
			fail(p, v1alpha1.ReasonRevoked, v1alpha1.ConditionTunnelUp)
		},
		"a consumer whose rotation fails": func(p *v1alpha1.Peering) {
			p.Spec.Share = nil
			p.Spec.Borrow = &v1alpha1.Borrow{}
			p.Status.Credential = &v1alpha1.CredentialStatus{IssueTime: ago(31 * 24 * time.Hour)}
			p.Status.Conditions = append(p.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionCredentialRotated,
				Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonRotationFailed, Message: "the message"})
		},
	}
}

// TestAccess compares the tables about access, the reasons of the problems, and what --wait waits for with
// testdata/access.txtar.
func TestAccess(t *testing.T) {
	got := map[string]string{}
	now := clustertest.Ago(0).Time
	for name, change := range accessCases() {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"},
			Spec: v1alpha1.PeeringSpec{ClusterID: "id-home", Share: &v1alpha1.Share{}}}
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue},
			{Type: v1alpha1.ConditionTenantReady, Status: metav1.ConditionTrue}}
		change(p)

		row := newPeeringRow(cluster.KubeconfigRef{}, p, nil, nil, nil)
		row.addAccess(cluster.KubeconfigRef{}, p, now)
		o := Overview{ControllerAlive: true, Peerings: []PeeringRow{row}}
		var text strings.Builder
		if err := o.printAccess(&text, now); err != nil {
			t.Fatal(err)
		}

		printProblems(&text, PeeringRow{Name: row.Name, Notes: row.Notes}.problems(cluster.KubeconfigRef{}))
		for _, problem := range row.Troubles {
			text.WriteString("problem: " + problem.Condition + " " + problem.Reason + "\n")
		}

		if reason, _ := o.notReadyReason(); reason != "" {
			text.WriteString("--wait: " + reason + "\n")
		}

		o.named = true
		if reason, _ := o.notReadyReason(); reason != "" {
			text.WriteString("--wait NAME: " + reason + "\n")
		}
		got[name] = text.String()
	}
	golden.Compare(t, "access", got)
}
