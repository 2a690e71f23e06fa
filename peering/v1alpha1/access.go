package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// InvitationStatus describes the latest invitation of a Peering. It contains no secrets.
type InvitationStatus struct {
	// id identifies the invitation in both clusters. It is empty if the invitation cannot be parsed.
	// +optional
	ID string `json:"id,omitempty"`

	// state is Open (not redeemed yet), Redeemed, Expired or Refused.
	// +required
	State InvitationState `json:"state"`

	// expirationTime is when the invitation can no longer be redeemed.
	// +optional
	ExpirationTime *metav1.Time `json:"expirationTime,omitempty"`

	// message says why the invitation is Expired or Refused, or why a consumer has not redeemed it yet.
	// +optional
	Message string `json:"message,omitempty"`
}

// InvitationState is the state of an invitation.
type InvitationState string

// Values of InvitationState.
const (
	InvitationOpen     InvitationState = "Open"
	InvitationRedeemed InvitationState = "Redeemed"
	InvitationExpired  InvitationState = "Expired"
	InvitationRefused  InvitationState = "Refused"
)

// CredentialStatus describes a consumer's long-lived credential. It contains no secrets.
type CredentialStatus struct {
	// name is the name of the provider's Secret for the credential. It changes with each rotation. It is empty if the
	// provider runs chart 0.2, which cannot rotate credentials, or has not responded yet.
	// +optional
	Name string `json:"name,omitempty"`

	// issueTime is when the provider issued the credential.
	// +optional
	IssueTime *metav1.Time `json:"issueTime,omitempty"`

	// invitation describes the invitation in the Secret api.secretName, if there is one.
	// +optional
	Invitation *InvitationStatus `json:"invitation,omitempty"`
}

// Conditions and reasons that concern a consumer's access to a provider.
const (
	// ConditionCredentialRotated (with borrow) is present, and False, only while a rotation is due and fails. It does
	// not affect Ready. Reasons: RotationFailed, RotationUnsupported (the provider runs chart 0.2).
	ConditionCredentialRotated = "CredentialRotated"

	ReasonRotationFailed      = "RotationFailed"
	ReasonRotationUnsupported = "RotationUnsupported"

	// ReasonNotJoined is a reason of ConditionTenantReady: spec.clusterID is unset until a cluster redeems an invitation.
	ReasonNotJoined = "NotJoined"
	// ReasonRevoked is a reason of ConditionTenantReady, ConditionTunnelUp and ConditionAuthenticated: the provider has
	// set share.revoked.
	ReasonRevoked = "Revoked"
	// ReasonJoining is a reason of ConditionAuthenticated: the invitation is being redeemed.
	ReasonJoining = "Joining"
	// ReasonInvitationRefused is a reason of ConditionAuthenticated: there is no credential, and the invitation is
	// damaged, expired, used, withdrawn or meant for another cluster.
	ReasonInvitationRefused = "InvitationRefused"
	// ReasonCredentialDenied is a reason of ConditionTenantReady and of a TenantWarning: the provider's admission control
	// does not let the controller create the token Secret of a credential.
	ReasonCredentialDenied = "CredentialDenied"
	// ReasonCredentialInvalid is a reason of a TenantWarning: the API server no longer accepts the current credential.
	ReasonCredentialInvalid = "CredentialInvalid"
	// ReasonConsumerUnpeered is a reason of a TenantWarning: the consumer has removed its Peering, and still has access.
	ReasonConsumerUnpeered = "ConsumerUnpeered"
	// ReasonConsumerSilent is a reason of a TenantWarning: the consumer has pods here, and its heartbeats have stopped.
	ReasonConsumerSilent = "ConsumerSilent"
)

// Annotations of a Peering.
const (
	// AnnotationRotateCredential requests one rotation of the credential for each new value. It works on the Peering of
	// the consumer and on that of the provider.
	AnnotationRotateCredential = "spillway.dev/rotate-credential"
	// AnnotationInvitation has the ID of the invitation that `spillway join` last stored. A change makes the controller
	// read the Secret at once.
	AnnotationInvitation = "spillway.dev/invitation"
	// AnnotationClusterIDUnverified marks a Peering whose spec.clusterID is what the invited cluster claimed. Such a
	// tenant gets no shortcuts to other providers. An administrator removes it after checking the ID.
	AnnotationClusterIDUnverified = "spillway.dev/cluster-id-unverified"
	// AnnotationRevokedAt is where `spillway revoke` records the API server processes that may still serve watches of the
	// revoked tenant.
	AnnotationRevokedAt = "spillway.dev/revoked-at"
)

const (
	// AnnotationPeering on a Secret in SystemNamespace names the Peering with which the controller deletes it. An owner
	// reference would make the garbage collector delete a Secret that is restored from a backup.
	AnnotationPeering = "spillway.dev/peering"
	// AnnotationHeartbeat on RequestsConfigMap is a time that the consumer updates while it has namespaces in the provider.
	AnnotationHeartbeat = "spillway.dev/heartbeat"
	// AnnotationUnpeered on RequestsConfigMap tells the provider that the consumer has removed its Peering.
	AnnotationUnpeered = "spillway.dev/unpeered"
	// AnnotationFinalStatus on a Migration or VolumeTransfer that has ended repeats the essentials of its status, which a
	// restore from a backup of API objects would lose.
	AnnotationFinalStatus = "spillway.dev/final-status"
)

// Annotations of a tenant's identity namespace. Only the provider can write them.
const (
	// AnnotationCredential is the name of the Secret with the tenant's credential. Defaults to RenewalSecret.
	AnnotationCredential = "spillway.dev/credential"
	// AnnotationCredentialIssueTime is when that credential was issued, in RFC 3339 format.
	AnnotationCredentialIssueTime = "spillway.dev/credential-issue-time"
	// AnnotationJoinTime is when the consumer last redeemed an invitation, in RFC 3339 format.
	AnnotationJoinTime = "spillway.dev/join-time"
	// AnnotationInvalidateTokens means that the tenant's one-hour tokens must be invalidated once the API server rejects
	// the discarded credentials. Until then, their holder could request another token.
	AnnotationInvalidateTokens = "spillway.dev/invalidate-tokens"
)

// Objects in a tenant's identity namespace, through which the provider hands over credentials. Both clusters of a
// Peering rely on these names, so they must not change.
const (
	// TenantNamespacePrefix followed by the name of the provider's Peering is the name of the identity namespace.
	TenantNamespacePrefix = "spillway-tenant-"

	// InvitedAccount is the ServiceAccount that an invitation authenticates as. Its UID is the ID of the invitation.
	InvitedAccount = "invited"
	// InvitationRole is the ClusterRole of InvitedAccount. It covers only InvitationConfigMap.
	InvitationRole = "spillway-tenant-invitation"
	// InvitationConfigMap records the latest invitation. `spillway invite` creates it with LabelTenant, InvitationIDKey
	// and InvitationExpirationKey.
	InvitationConfigMap = "invitation"
	// InvitationIDKey holds the UID of InvitedAccount.
	InvitationIDKey = "id"
	// InvitationExpirationKey holds the expiration time of the invitation, in RFC 3339 format.
	InvitationExpirationKey = "expirationTime"

	// RotationConfigMap is where a consumer requests its next credential.
	RotationConfigMap = "rotation"
)

// Secrets of a consumer, in SystemNamespace.
const (
	// InvitationSecretKey is the key of an invitation in the Secret api.secretName.
	InvitationSecretKey = "invitation"
	// CredentialSecretPrefix followed by the name of a Peering is the name of the Secret in which the controller keeps
	// the credentials that it has received from the provider.
	CredentialSecretPrefix = "spillway-credential-"
)

// DefaultRotateAfterDays is the default of api.rotateAfterDays.
const DefaultRotateAfterDays = 30

// IsRevoked reports whether this cluster has revoked the peer's access.
func (s *PeeringSpec) IsRevoked() bool { return s.Share != nil && s.Share.Revoked }
