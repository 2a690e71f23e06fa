// Package invitation encodes and decodes the two texts that administrators pass between clusters: a provider's
// invitation, and the answer of a consumer that reaches the provider's API server only through the tunnel. It makes no
// API requests.
package invitation

import (
	"errors"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Invitation is everything that a consumer needs to join a provider. Token is a secret.
type Invitation struct {
	// ID is the UID of the ServiceAccount that Token belongs to.
	ID             string    `json:"id"`
	ExpirationTime time.Time `json:"expirationTime"`
	// Token can only read the invitation's ConfigMap, and add one request to it.
	Token string `json:"token"`

	ProviderID string `json:"providerID"`
	// ProviderName is the suggested name of the consumer's Peering.
	ProviderName string `json:"providerName,omitempty"`
	// PeeringName is the name of the provider's Peering.
	PeeringName string `json:"peeringName"`
	// ConsumerID is the only cluster that may redeem the invitation. If it is empty, any cluster may.
	ConsumerID string `json:"consumerID,omitempty"`

	// Server, CABundle, TLSServerName and Via are the consumer's spec.api.
	Server        string            `json:"server"`
	CABundle      []byte            `json:"caBundle,omitempty"`
	TLSServerName string            `json:"tlsServerName,omitempty"`
	Via           v1alpha1.APIRoute `json:"via,omitempty"`

	// TunnelMode is the mode of the provider's Peering. Empty means Off.
	TunnelMode v1alpha1.TunnelMode `json:"tunnelMode,omitempty"`
	// Network is the provider's status.tunnel.local, if it has a tunnel. Decode does not validate it.
	Network *v1alpha1.ClusterNetwork `json:"network,omitempty"`
	// Pools lists the names of the provider's pools.
	Pools []string `json:"pools,omitempty"`
}

// ErrExpired is wrapped by the error of Check for an expired invitation.
var ErrExpired = errors.New("the invitation expired")

// Encode returns the invitation as one line of text.
func (i *Invitation) Encode() string { return encode(kindInvitation, i) }

// Decode parses an invitation. It ignores what mail, chat and editors add: line breaks, quotes, a BOM and surrounding
// text. Its errors never quote the input.
func Decode(text []byte) (*Invitation, error) {
	var i Invitation
	if err := decode(kindInvitation, text, &i); err != nil {
		return nil, err
	}
	isComplete := i.Token != "" && i.Server != "" && i.PeeringName != ""
	hasValidIDs := IsValidID(i.ID) && IsValidID(i.ProviderID) && (i.ConsumerID == "" || IsValidID(i.ConsumerID))
	if !isComplete || !hasValidIDs || len(validation.IsDNS1123Label(i.TenantNamespace())) > 0 {
		return nil, errors.New("the invitation has missing or invalid fields")
	}
	return &i, nil
}

// TenantNamespace returns the consumer's identity namespace in the provider.
func (i *Invitation) TenantNamespace() string { return v1alpha1.TenantNamespacePrefix + i.PeeringName }

// Check returns why the cluster clusterID cannot redeem the invitation now, as far as the invitation itself tells.
func (i *Invitation) Check(clusterID string, now time.Time) error {
	switch {
	case i.ProviderID == clusterID:
		return errors.New("the invitation was issued by this cluster, which cannot be peered with itself")
	case i.ConsumerID != "" && i.ConsumerID != clusterID:
		return fmt.Errorf("the invitation is meant for another cluster: it is for %s, and this is %s. %s", i.ConsumerID, clusterID,
			i.WrongClusterAdvice())
	case !now.Before(i.ExpirationTime):
		return fmt.Errorf("%w at %s", ErrExpired, i.ExpirationTime.UTC().Format(time.RFC3339))
	}
	return nil
}

// WrongClusterAdvice says how a provider frees a tenant's name that the wrong cluster has.
func (i *Invitation) WrongClusterAdvice() string {
	return fmt.Sprintf("If the wrong cluster has joined, the provider must first remove it and its data (spillway unpeer %s), "+
		"or invite this one under another name", i.PeeringName)
}

// Answer is what a provider must know before the tunnel to a consumer can come up. It contains no secrets.
type Answer struct {
	InvitationID string `json:"invitationID"`
	ConsumerID   string `json:"consumerID"`
	// Network is the consumer's status.tunnel.local. DecodeAnswer does not validate it.
	Network *v1alpha1.ClusterNetwork `json:"network"`
	// Aliases are the aliases that the consumer expects the provider to have for its CIDRs. The provider only compares
	// them with its own.
	Aliases []v1alpha1.Alias `json:"aliases,omitempty"`
}

// Encode returns the answer as one line of text.
func (a *Answer) Encode() string { return encode(kindAnswer, a) }

// DecodeAnswer parses an answer as leniently as Decode parses an invitation.
func DecodeAnswer(text []byte) (*Answer, error) {
	var a Answer
	if err := decode(kindAnswer, text, &a); err != nil {
		return nil, err
	}
	if !IsValidID(a.InvitationID) || !IsValidID(a.ConsumerID) || a.Network == nil {
		return nil, errors.New("the answer has missing or invalid fields")
	}
	return &a, nil
}

// Collides reports whether the ID that an invited cluster claims would give it the names of the cluster known: its name
// in exported Services, or the suffix of its namespaces. known may be empty.
func Collides(claimed, known string) bool {
	return known != "" &&
		(clusterset.Name(claimed) == clusterset.Name(known) || v1alpha1.NamespaceSuffix(claimed) == v1alpha1.NamespaceSuffix(known))
}

// IsValidID reports whether id can be the ID of a cluster or of an invitation.
func IsValidID(id string) bool { return id != "" && len(validation.IsValidLabelValue(id)) == 0 }
