package peerings

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// AwaitsJoin reports whether p shares with a cluster that has not redeemed an invitation yet. An older provider reports
// neither a joinTime nor a credentialIssueTime.
func AwaitsJoin(p *v1alpha1.Peering) bool {
	tenant := p.Status.Tenant
	credentialUnused := tenant != nil && tenant.CredentialIssueTime != nil && tenant.JoinTime == nil
	return p.Spec.Share != nil && (p.Spec.ClusterID == "" || credentialUnused)
}

// InvitationAt returns the state of an invitation at now, which may be later than the last update of the status.
func InvitationAt(invitation *v1alpha1.InvitationStatus, now time.Time) *v1alpha1.InvitationStatus {
	out := invitation.DeepCopy()
	if out != nil && out.State == v1alpha1.InvitationOpen && out.ExpirationTime != nil && !now.Before(out.ExpirationTime.Time) {
		out.State = v1alpha1.InvitationExpired
	}
	return out
}

// AdviseNotJoined returns the suggested action for a provider's Peering that no cluster has joined.
func AdviseNotJoined(ref cluster.KubeconfigRef, p *v1alpha1.Peering) string {
	invite := ref.Spillway("invite", p.Name)
	if i := InvitationAt(p.Status.Invitation, time.Now()); i != nil && i.State == v1alpha1.InvitationOpen {
		return "The other cluster's administrator must run `spillway join` with the invitation. To replace it: " + invite
	}
	return "Create an invitation, and pass it to the other cluster's administrator: " + invite
}

// AdviseRevoked returns the ways to restore the access of a revoked tenant.
func AdviseRevoked(ref cluster.KubeconfigRef, name string) string {
	return "If its credential may be stolen, discard it: " + ref.Spillway("revoke", name, "--undo --discard-credential") +
		". To make that same credential valid again, omit --discard-credential"
}

// adviseAccess returns the suggested action for a condition about invitations, credentials or a revocation, or "" for
// any other. The controller's messages name the remedy, so the advice adds who runs which command.
func adviseAccess(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) string {
	atProvider := "NAME"
	if p.Spec.API != nil && p.Spec.API.PeeringName != "" {
		atProvider = p.Spec.API.PeeringName
	}

	rejoin := "Ask the provider's administrator for a new invitation (`spillway invite " + atProvider + "`), and redeem it: " +
		ref.Spillway("join FILE --name", p.Name)
	switch c.Reason {
	case v1alpha1.ReasonNotJoined:
		return AdviseNotJoined(ref, p)
	case v1alpha1.ReasonRevoked:
		if p.Spec.IsRevoked() && c.Type != v1alpha1.ConditionAuthenticated {
			return AdviseRevoked(ref, p.Name) + ". To see what deleting the tenant would destroy: " + ref.Spillway("unpeer", p.Name, "--dry-run")
		}
		return "Only the provider's administrator can restore it: see `spillway status` there."
	case v1alpha1.ReasonJoining:
		return "Wait a few seconds; if it persists, check that this cluster can reach the provider's API server, and that " +
			"spillwayd is running there."
	case v1alpha1.ReasonInvitationRefused:
		return rejoin
	case v1alpha1.ReasonCredentialMissing, v1alpha1.ReasonCredentialRejected:
		return rejoin + ". With a kubeconfig for both clusters, running `spillway peer` again works too."
	case v1alpha1.ReasonCredentialDenied:
		return "Exempt the namespace " + v1alpha1.TenantNamespacePrefix + p.Name + " from the policy in the message; spillwayd retries."
	case v1alpha1.ReasonRotationFailed:
		return "spillwayd retries. Check that spillwayd is running in the provider, and see: " + ref.ControllerLogs()
	case v1alpha1.ReasonRotationUnsupported:
		return "The current credential keeps working, and is rotated once the provider's administrator has run `spillway upgrade`."
	}

	return ""
}
