package peerings

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/gatewayadvice"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Advise returns the suggested action for a condition of p that is not True. ref is the cluster that stores p.
func Advise(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) string {
	if advice := adviseAccess(ref, p, c); advice != "" {
		return advice
	}

	server := "the peer's API server"
	if p.Spec.API != nil {
		server = p.Spec.API.Server
	}

	switch c.Reason {
	case v1alpha1.ReasonTenantFailed:
		return "Fix the problem in the message; spillwayd retries. See also: " + ref.ControllerLogs()
	case v1alpha1.ReasonForbidden:
		return "Check that spillwayd is running in the peer and that its Peering there is TenantReady; then run `spillway peer` again."
	case v1alpha1.ReasonWrongCluster:
		return fmt.Sprintf("Check that %s is the peer; if it was rebuilt, unpeer and peer again. To see what that deletes: %s", server,
			ref.Spillway("unpeer", p.Name, "--dry-run"))
	case v1alpha1.ReasonUnreachable:
		return adviseUnreachable(ref, server)
	case v1alpha1.ReasonNoOffer:
		return "Check in the peer that spillwayd is running and that the nodes selected by spec.share.nodeSelector exist and are schedulable (spillway status there)."
	case v1alpha1.ReasonDuplicate:
		return "Delete it: " + ref.Kubectl("delete peering", p.Name)
	case v1alpha1.ReasonTenantHeld:
		return "Check the objects in the message. If the controller that owns a finalizer is gone, remove the finalizer from the object."
	case v1alpha1.ReasonTransferredVolumes:
		return "Ask the owner of that cluster whether the data is needed, and then do what the message says."
	case v1alpha1.ReasonNodeFailed:
		return "Fix the problem in the message; spillwayd retries."
	case v1alpha1.ReasonGuardFailed:
		return "Fix the problem in the message; spillwayd retries. If an admission policy denies the guard pod or adds a finalizer, " +
			"exempt pods in " + v1alpha1.SystemNamespace + " with the label " + v1alpha1.LabelGuard + ": they run no container."
	case v1alpha1.ReasonUnknownPool:
		return "Correct spec.borrow.pools, or ask the provider to share the pool: " + ref.Kubectl("edit peering", p.Name)
	case v1alpha1.ReasonStarting:
		if c.Type == v1alpha1.ConditionTunnelUp {
			return "Wait a few seconds; if it persists, check the agents on the gateways: " +
				ref.Kubectl("-n", cluster.NodeNamespace, "get pods -o wide")
		}
		return "Wait a few seconds."
	}

	if c.Type == v1alpha1.ConditionTunnelUp {
		return adviseTunnel(ref, p, c)
	}
	return "For details: " + ref.Kubectl("describe peering", p.Name) + "; " + ref.ControllerLogs()
}

func adviseUnreachable(ref cluster.KubeconfigRef, server string) string {
	advice := fmt.Sprintf("Check that the peer is running and that this cluster's spillwayd can reach %s; ", server)
	if isLoopback(server) {
		return advice + "inside a pod a loopback address refers to the pod itself, so set an address that pods can reach: " +
			ref.Spillway("peer") + " --remote-server https://ADDRESS:PORT"
	}
	return advice + "if its pods need another address or the address has changed, edit spec.api.server, or run `spillway peer` again with --remote-server."
}

// NewKeysAdvice returns the suggested action for two clusters that have the same WireGuard keys, as a cluster and its
// clone do.
func NewKeysAdvice(ref cluster.KubeconfigRef) string {
	return "If one of the two clusters is a copy of the other, regenerate its keys: " +
		ref.Kubectl("-n", v1alpha1.SystemNamespace, "delete secret --ignore-not-found", v1alpha1.TunnelSecret, v1alpha1.GatewaySecret) +
		"; then run `spillway peer` again."
}

// adviseTunnel returns the suggested action for a tunnel that is not up.
func adviseTunnel(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) string {
	doctor := "`" + ref.Spillway("doctor", p.Name) + " --remote-context PEER` checks each hop and reports the one that fails."
	switch c.Reason {
	case v1alpha1.ReasonNoGateway:
		if local := LocalNetwork(p); local != nil && len(local.Gateways) > 0 {
			return "The peer " + p.Name + " needs a gateway, not this cluster. There, run: kubectl label node NODE " + v1alpha1.LabelGateway + "="
		}
		return "Label a node as a gateway: " + ref.Kubectl("label node NODE", v1alpha1.LabelGateway+"=") +
			". To have gateways replaced automatically, set the chart's network.gatewayNodeSelector to the labels of a node group."
	case v1alpha1.ReasonNoNetwork:
		return "Check that the peer's Peering has a tunnel too (spillway status there), and run `spillway peer` again with the same contexts to exchange " +
			"the clusters' network information."
	case v1alpha1.ReasonKeyTaken:
		return NewKeysAdvice(ref)
	case v1alpha1.ReasonRangesRefused:
		return "Correct the peer's CIDR or alias that the message names, then run `spillway peer` again."
	case v1alpha1.ReasonAliasPending:
		return "Wait a few seconds; if it persists, run `spillway peer` again with the same contexts to exchange the clusters' network information."
	case v1alpha1.ReasonNoHandshake:
		if gatewayadvice.AllPrivate(p) {
			return gatewayadvice.ForPrivate(gatewayPort(p)) + " " + doctor
		}
		return fmt.Sprintf("Open UDP %s (or TCP %[1]s) to the gateways of one of the clusters. %s", gatewayPort(p), doctor)
	case v1alpha1.ReasonLargePacketsLost:
		return "Something on the path drops large packets: raise its MTU, or allow ICMP. " + doctor
	}

	return doctor
}

// ExplainNotReady describes the first condition among types that is not True for p, and returns the suggested action. p
// is nil if the Peering was never observed.
func ExplainNotReady(ref cluster.KubeconfigRef, p *v1alpha1.Peering, types []string) (message, action string) {
	if p == nil {
		return "its Peering was not found", "Run the same command again."
	}

	for _, conditionType := range types {
		if IsConditionTrue(p, conditionType) {
			continue
		}

		c := Condition(p, conditionType)
		if c == nil {
			return fmt.Sprintf("%s is not reported yet: spillwayd has not reconciled the change", conditionType),
				"Check that spillwayd is running: " + ref.ControllerLogs()
		}

		message = fmt.Sprintf("%s is %s (%s)", c.Type, c.Status, c.Reason)
		if c.Message != "" {
			message += ": " + c.Message
		}
		return message, Advise(ref, p, *c)
	}

	return "all conditions are True", "Run the same command again."
}
