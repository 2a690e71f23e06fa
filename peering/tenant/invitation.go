package tenant

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// unboundPrefix followed by the name of a Peering stands in for spec.clusterID in labels until a cluster has joined.
const unboundPrefix = "not-joined."

// consumerOf returns the value of v1alpha1.LabelTenant for the objects of a Peering.
func consumerOf(p *v1alpha1.Peering) string {
	if p.Spec.ClusterID == "" {
		return unboundPrefix + p.Name
	}
	return p.Spec.ClusterID
}

// owns reports whether a namespace belongs to the tenant.
func (t Tenant) owns(ns *corev1.Namespace) bool {
	owner := ns.Labels[v1alpha1.LabelTenant]
	return owner == t.consumer || (owner == unboundPrefix+t.Peering && ns.Name == t.Namespace())
}

// ensureUnbound reconciles a Peering without spec.clusterID. It needs only the namespace for its invitation.
func (t *Tenants) ensureUnbound(ctx context.Context, p *v1alpha1.Peering, state *State, now time.Time) error {
	want := Tenant{Peering: p.Name, consumer: state.consumer, share: *p.Spec.Share}
	state.requeueAfter = 0
	if ns, ok := t.Caches.Namespaces.Get("", want.Namespace()); !ok || !want.owns(ns) || ns.DeletionTimestamp != nil {
		if err := t.applyIdentityNamespace(ctx, want); err != nil {
			return err
		}
	}
	return t.ensureCredentials(ctx, p, want, state, now)
}

// invitationStatus describes the tenant's latest invitation, or returns nil if there is none. It schedules a requeue for
// the expiration of an open one.
func (s *State) invitationStatus(now time.Time) *v1alpha1.InvitationStatus {
	data := s.credentials.invitation
	if len(data) == 0 {
		return nil
	}

	out := &v1alpha1.InvitationStatus{
		ID: data[v1alpha1.InvitationIDKey], State: v1alpha1.InvitationOpen, ExpirationTime: parseTime(data[v1alpha1.InvitationExpirationKey]),
	}
	switch response, responded := credentialdelivery.ParseResponse(data); {
	case response.Refusal != "":
		out.State = v1alpha1.InvitationRefused
		out.Message = response.Refusal
	case responded:
		out.State = v1alpha1.InvitationRedeemed
	case out.ExpirationTime == nil:
	case now.Before(out.ExpirationTime.Time):
		s.requeueAfter = Soonest(s.requeueAfter, out.ExpirationTime.Sub(now))
	default:
		out.State = v1alpha1.InvitationExpired
		out.Message = "no cluster has redeemed the invitation in time"
	}

	return out
}

// joinTime returns since when the consumer has had access, or nil if it was invited and has never connected. requests
// may be nil.
func (s credentialState) joinTime(requests *corev1.ConfigMap) *metav1.Time {
	if joined := parseTime(s.annotations[v1alpha1.AnnotationJoinTime]); joined != nil {
		return joined
	}
	connected := requests != nil && len(requests.Data)+len(requests.Annotations) > 0
	if (len(s.invitation) > 0 && !connected) || s.created.IsZero() {
		return nil
	}
	return &s.created
}

func parseTime(text string) *metav1.Time {
	parsed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return nil
	}
	return &metav1.Time{Time: parsed}
}
