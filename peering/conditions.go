package peering

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/internal/credential"
	"github.com/spillway-dev/spillway/peering/internal/netcontroller"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// observation is the state of a Peering that one reconcile has gathered.
type observation struct {
	spec           v1alpha1.PeeringSpec
	generation     int64
	localClusterID string

	tenantErr          error    // provider: why the tenant is not ready
	accessEnded        bool     // provider: share.revoked is in effect
	retainedNamespaces []string // provider: released namespaces that still have volumes
	excessNamespaces   []string // provider: requested namespaces above the limit

	linkErr    error            // consumer: why the link or the virtual node could not be set up
	link       link.State       // consumer
	credential credential.State // consumer
	node       NodeState        // consumer
	hasNode    bool             // consumer: the virtual node has been started

	tunnel    netcontroller.Result
	paths     []v1alpha1.TunnelPath    // as measured by the gateways
	announced *v1alpha1.ClusterNetwork // to the peer; nil while unknown

	isolatedNodes []v1alpha1.IsolatedNode // of this cluster
	outage        peerOutage              // consumer

	exchangeErr     error  // provider: why the tenant may not exchange Services
	servicesProblem string // why Services are not exchanged; empty if they are
}

// warmUpTimeout is how long a new link may take to restore the previous state.
const warmUpTimeout = 5 * time.Second

// isWarmingUp reports whether this process is still starting. The conditions of the previous process are then more
// useful than Starting.
func (o observation) isWarmingUp(now time.Time) bool {
	if o.tunnel.Syncing {
		return true
	}
	hasError := o.linkErr != nil || o.link.Err != nil || o.node.Err != nil
	if o.spec.Borrow == nil || hasError || now.Sub(o.link.Started) > warmUpTimeout {
		return false
	}
	return !o.link.Answered || o.link.Remote == nil || !o.node.Registered
}

// hasObservedGeneration reports whether the conditions were computed for this generation.
func hasObservedGeneration(before []metav1.Condition, generation int64) bool {
	ready := meta.FindStatusCondition(before, v1alpha1.ConditionReady)
	return ready != nil && ready.ObservedGeneration == generation
}

// conditionState is the status, reason and message of a condition.
type conditionState struct {
	status  metav1.ConditionStatus
	reason  string
	message string
}

// computeConditions returns a new slice with the conditions for o. Conditions whose status is unchanged keep their
// transition time.
func computeConditions(before []metav1.Condition, o observation) []metav1.Condition {
	out := append([]metav1.Condition{}, before...)
	ready := conditionState{metav1.ConditionTrue, v1alpha1.ReasonPeeringReady, "the peering is ready"}
	apply := func(conditionType string, applies bool, compute func(observation) conditionState) {
		if !applies {
			meta.RemoveStatusCondition(&out, conditionType)
			return
		}
		v := compute(o)
		setCondition(&out, conditionType, v, o.generation)
		if v.status != metav1.ConditionTrue && ready.status == metav1.ConditionTrue {
			ready = v
		}
	}

	apply(v1alpha1.ConditionTenantReady, o.spec.Share != nil, tenantReadyCondition)
	apply(v1alpha1.ConditionAuthenticated, o.spec.Borrow != nil, authenticatedCondition)
	apply(v1alpha1.ConditionTunnelUp, network.HasTunnel(&o.spec), tunnelUpCondition)
	apply(v1alpha1.ConditionNodeReady, o.spec.Borrow != nil, nodeReadyCondition)
	setCondition(&out, v1alpha1.ConditionReady, ready, o.generation)
	apply(v1alpha1.ConditionServicesExchanged, o.spec.Services != nil, servicesExchangedCondition) // these do not affect Ready
	apply(v1alpha1.ConditionNetworkAvailable, o.lacksNetwork(), networkAvailableCondition)
	apply(v1alpha1.ConditionNetworksOpen, o.declaresNetworks(), networksOpenCondition)
	apply(v1alpha1.ConditionNodeGuarded, o.spec.Borrow != nil && o.node.GuardErr != nil, nodeGuardedCondition)
	apply(v1alpha1.ConditionCredentialRotated, o.credential.RotationReason != "", func(o observation) conditionState {
		return conditionState{metav1.ConditionFalse, o.credential.RotationReason, o.credential.RotationMessage}
	})

	unknown, _ := o.unknownPools()
	apply(v1alpha1.ConditionPoolsOffered, len(unknown) > 0, poolsOfferedCondition)
	return out
}

func setCondition(list *[]metav1.Condition, conditionType string, v conditionState, generation int64) {
	meta.SetStatusCondition(list, metav1.Condition{
		Type: conditionType, Status: v.status, Reason: v.reason, Message: v.message, ObservedGeneration: generation,
	})
}

func tenantReadyCondition(o observation) conditionState {
	switch {
	case o.accessEnded:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonRevoked,
			"the tenant's access is revoked (share.revoked); its pods, namespaces and volumes are kept"}
	case errors.Is(o.tenantErr, tenant.ErrCredentialDenied):
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonCredentialDenied, o.tenantErr.Error()}
	case o.tenantErr != nil:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonTenantFailed, o.tenantErr.Error()}
	case o.spec.ClusterID == "":
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonNotJoined, "no cluster has redeemed an invitation yet"}
	}

	return conditionState{metav1.ConditionTrue, v1alpha1.ReasonTenantReady,
		"the ServiceAccount, RBAC and namespaces are ready" + tenant.RetainedSuffix(o.retainedNamespaces) +
			tenant.OverLimitSuffix(o.excessNamespaces, o.spec.Share.MaxNamespaces)}
}

func authenticatedCondition(o observation) conditionState {
	server := o.server()
	failed := func(reason, format string, args ...any) conditionState {
		return conditionState{metav1.ConditionFalse, reason, fmt.Sprintf(format, args...)}
	}

	err := o.linkErr
	if err == nil {
		err = o.link.Err
	}
	switch {
	case errors.Is(err, link.ErrCredentialMissing), apierrors.IsUnauthorized(err), o.isRevoked():
		return noAccessCondition(o, err)
	case apierrors.IsForbidden(err):
		return failed(v1alpha1.ReasonForbidden, "%s: %v", server, err)
	case !o.link.Answered && err != nil:
		return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonUnreachable,
			fmt.Sprintf("%s has not responded yet: %v%s", server, err, o.tunnelDownSuffix())}
	case !o.link.Answered:
		return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonStarting, "waiting for " + server + o.tunnelDownSuffix()}
	case o.link.Remote != nil && isWrongCluster(o):
		return failed(v1alpha1.ReasonWrongCluster, "%s is cluster %s, peered with %s; expected cluster %s, peered with %s",
			server, o.link.Remote.Status.ClusterID, o.link.Remote.Spec.ClusterID, o.spec.ClusterID, o.localClusterID)
	}

	return conditionState{metav1.ConditionTrue, v1alpha1.ReasonAuthenticated, "authenticated at " + server}
}

// isRevoked reports whether the provider's Peering had share.revoked when this cluster could last read it.
func (o observation) isRevoked() bool { return o.link.Remote != nil && o.link.Remote.Spec.IsRevoked() }

// noAccessCondition explains why this cluster has no credential that the peer accepts. err is the result of the last
// probe.
func noAccessCondition(o observation, err error) conditionState {
	const remedy = "run spillway join with a new invitation, or spillway peer again; pods and volumes are kept"
	invitation := v1alpha1.InvitationStatus{}
	missing := errors.Is(err, link.ErrCredentialMissing)
	if o.credential.Invitation != nil {
		invitation = *o.credential.Invitation
	}

	switch {
	case invitation.State == v1alpha1.InvitationOpen, o.credential.Outdated:
		message := "redeeming the invitation at " + o.server()
		if invitation.Message != "" {
			message += ": " + invitation.Message
		}
		return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonJoining, message + o.tunnelDownSuffix()}
	case o.isRevoked():
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonRevoked, "the provider has revoked this cluster's access"}
	case missing && invitation.Message != "":
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonInvitationRefused, invitation.Message}
	case missing:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonCredentialMissing, fmt.Sprintf("%v: %s", err, remedy)}
	}

	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonCredentialRejected, fmt.Sprintf("%s rejects the credential of Secret "+
		"%s/%s. Either access is revoked, or the credential is outdated, as after a restore from a backup or a change of the "+
		"provider's signing key; spillway status at the provider says which: %s",
		o.server(), v1alpha1.SystemNamespace, o.spec.API.SecretName, remedy)}
}

// server describes the peer's API server and how it is reached.
func (o observation) server() string { return link.ServerName(o.spec.API, network.APIAddress(&o.spec)) }

// tunnelDownSuffix returns a message suffix if the peer's API server is reached through the tunnel and the tunnel is
// down.
func (o observation) tunnelDownSuffix() string {
	if o.spec.API.Via != v1alpha1.APIViaTunnel || !network.HasTunnel(&o.spec) {
		return ""
	}
	if v := tunnelUpCondition(o); v.status != metav1.ConditionTrue {
		return "; the tunnel to it is down: " + v.message
	}
	return ""
}

// isWrongCluster reports whether the peer's cluster ID, or the ID that it expects for this cluster, does not match.
func isWrongCluster(o observation) bool {
	remote := o.link.Remote
	return remote.Spec.ClusterID != o.localClusterID || (remote.Status.ClusterID != "" && remote.Status.ClusterID != o.spec.ClusterID)
}

func nodeReadyCondition(o observation) conditionState {
	switch {
	case o.link.Lost:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonUnreachable, lostMessage(o.server(), o.link.Err) + o.tunnelDownSuffix()}
	case o.node.Err != nil:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonNodeFailed, o.node.Err.Error()}
	case !o.hasNode && o.link.Answered && !hasOffer(o.link.Remote):
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonNoOffer,
			"the provider has not offered capacity yet: check Peering " + o.spec.API.PeeringName + " in the provider"}
	case !o.node.Registered:
		return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonStarting, "the virtual node is being registered"}
	}

	return conditionState{metav1.ConditionTrue, v1alpha1.ReasonNodeReady, "the virtual node accepts pods"}
}

func nodeGuardedCondition(o observation) conditionState {
	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonGuardFailed,
		fmt.Sprintf("the virtual node may refuse the pods of newly opened namespaces, or get pods that tolerate every taint "+
			"and do not start there: %.1000s", o.node.GuardErr)}
}

// unknownPools returns the borrowed pools that the provider does not offer, and those that it does. Both are empty while
// its offer is not known.
func (o observation) unknownPools() (unknown, offered []string) {
	if o.spec.Borrow == nil || !hasOffer(o.link.Remote) || isWrongCluster(o) {
		return nil, nil
	}

	for _, pool := range sanitizePools(o.link.Remote.Status.Pools) {
		offered = append(offered, pool.Name)
	}

	for _, pool := range o.spec.Borrow.Pools {
		if !slices.Contains(offered, pool.Name) {
			unknown = append(unknown, pool.Name)
		}
	}
	return unknown, offered
}

func poolsOfferedCondition(o observation) conditionState {
	unknown, offered := o.unknownPools()
	share := "spec.share.pools of its Peering " + o.spec.API.PeeringName
	var problem string
	switch {
	case len(offered) > 0:
		problem = fmt.Sprintf("offers only %s: use these names, or add the missing pools to %s", strings.Join(offered, ", "), share)
	case o.link.Remote.Status.Capacity != nil:
		problem = "offers no pools, so one node has its whole offer: remove spec.borrow.pools, or set " + share
	default:
		problem = "is too old for pools, so one node has its whole offer: remove spec.borrow.pools, or upgrade Spillway there and set " + share
	}

	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonUnknownPool,
		fmt.Sprintf("spec.borrow.pools names %s, but the provider %s", strings.Join(unknown, ", "), problem)}
}

// lostMessage explains why a peer is considered lost.
func lostMessage(server string, err error) string {
	message := fmt.Sprintf("%s has not responded for %s", server, link.LostAfter.Round(time.Second))
	if link.IsAccessDenied(err) {
		message = server + " denies access to this cluster"
	}
	message += ": the state of the pods there is unknown, and they are left unchanged"
	if err != nil {
		message += ": " + err.Error()
	}
	return message
}

func hasOffer(remote *v1alpha1.Peering) bool {
	return remote != nil && remote.Spec.Share != nil && remote.Status.Offer != nil
}
