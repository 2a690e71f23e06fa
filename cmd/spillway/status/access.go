package status

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// accessGranted is the state of a tenant that is neither v1alpha1.ReasonNotJoined nor v1alpha1.ReasonRevoked.
const accessGranted = "Granted"

// accessRow describes a peer's access to this cluster.
type accessRow struct {
	State               string                     `json:"state"` // Granted, NotJoined or Revoked
	JoinTime            *metav1.Time               `json:"joinTime,omitempty"`
	CredentialIssueTime *metav1.Time               `json:"credentialIssueTime,omitempty"`
	ClusterIDUnverified bool                       `json:"clusterIDUnverified,omitempty"`
	Invitation          *v1alpha1.InvitationStatus `json:"invitation,omitempty"`
}

// addAccess adds the peer's access to this cluster, and this cluster's credential for the peer. now is the cluster's
// time.
func (r *PeeringRow) addAccess(ref cluster.KubeconfigRef, p *v1alpha1.Peering, now time.Time) {
	if p.Spec.Borrow != nil && p.Status.Credential != nil {
		r.Credential = p.Status.Credential.DeepCopy()
		r.Credential.Invitation = peerings.InvitationAt(r.Credential.Invitation, now)
	}

	r.Access = newAccessRow(p, now)
	if r.Access == nil {
		return
	}

	r.Notes = append(r.Notes, r.Access.notes(ref, p)...)
	if r.Access.State == accessGranted || p.Spec.Borrow != nil {
		return
	}

	// The tunnel and the exchange of Services cannot work without a tenant, so only the cause is reported.
	switch c := peerings.Condition(p, v1alpha1.ConditionTenantReady); {
	case c == nil:
	case c.Reason == r.Access.State:
		r.inactive = true
		r.Troubles = []conditionProblem{newConditionProblem(ref, p, *c)}
	case c.Status == metav1.ConditionTrue && r.Access.State == v1alpha1.ReasonNotJoined:
		r.inactive = true
		for i, t := range r.Troubles {
			if t.Reason == v1alpha1.ReasonNoNetwork {
				r.Troubles[i].Action = peerings.AdviseNotJoined(ref, p)
			}
		}
	}
}

// newAccessRow returns nil if p shares nothing, or if the controller has reported nothing about the access.
func newAccessRow(p *v1alpha1.Peering, now time.Time) *accessRow {
	if p.Spec.Share == nil {
		return nil
	}

	a := &accessRow{State: accessGranted, Invitation: peerings.InvitationAt(p.Status.Invitation, now),
		ClusterIDUnverified: metav1.HasAnnotation(p.ObjectMeta, v1alpha1.AnnotationClusterIDUnverified)}
	if tenant := p.Status.Tenant; tenant != nil && tenant.JoinTime != nil {
		a.JoinTime = tenant.JoinTime
		a.CredentialIssueTime = tenant.CredentialIssueTime
	}

	switch {
	case p.Spec.IsRevoked():
		a.State = v1alpha1.ReasonRevoked
	case peerings.AwaitsJoin(p):
		a.State = v1alpha1.ReasonNotJoined
	case a.JoinTime == nil:
		return nil
	}

	return a
}

func (a *accessRow) notes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	var out []note
	if a.ClusterIDUnverified {
		out = append(out, note{
			Message: "the cluster ID " + p.Spec.ClusterID + " is what the invited cluster claimed, so its pods here reach those in " +
				"its other providers only through its own cluster",
			Action: "Compare it with status.clusterID of that cluster's Peering, and then: " +
				ref.Kubectl("annotate peering", p.Name, v1alpha1.AnnotationClusterIDUnverified+"-"),
		})
	}

	if i := a.Invitation; i != nil && i.State == v1alpha1.InvitationRefused && a.State != v1alpha1.ReasonRevoked {
		out = append(out, note{Message: "the latest invitation was refused: " + i.Message})
	}
	return out
}

// printAccess prints who has access to this cluster, and the age of this cluster's own credentials.
func (o Overview) printAccess(w io.Writer, now time.Time) error {
	var tenants, providers string
	for _, r := range o.Peerings {
		if a := r.Access; a != nil {
			tenants += fmt.Sprintf("%s\t%s\t%s\t%s\t%s\n", r.Name, a.State, formatAge(a.JoinTime, now, " ago"),
				formatAge(a.CredentialIssueTime, now, ""), formatInvitation(a.Invitation, now))
		}
		if c := r.Credential; c != nil && c.IssueTime != nil {
			providers += fmt.Sprintf("%s\t%s\n", r.Name, formatAge(c.IssueTime, now, ""))
		}
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	if tenants != "" {
		fmt.Fprint(table, "\nTENANT\tACCESS\tJOINED\tCREDENTIAL AGE\tINVITATION\n", tenants)
	}
	if providers != "" {
		fmt.Fprint(table, "\nPROVIDER\tCREDENTIAL AGE\n", providers)
	}
	return table.Flush()
}

func formatAge(t *metav1.Time, now time.Time, suffix string) string {
	if t == nil {
		return "-"
	}
	return duration.HumanDuration(max(now.Sub(t.Time), 0)) + suffix // another cluster's clock may be ahead
}

func formatInvitation(i *v1alpha1.InvitationStatus, now time.Time) string {
	switch {
	case i == nil:
		return "-"
	case i.State == v1alpha1.InvitationOpen && i.ExpirationTime != nil:
		return "Open, expires in " + duration.HumanDuration(max(i.ExpirationTime.Sub(now), 0))
	case i.State == v1alpha1.InvitationExpired && i.ExpirationTime != nil:
		return "Expired " + formatAge(i.ExpirationTime, now, " ago")
	}
	return string(i.State)
}
