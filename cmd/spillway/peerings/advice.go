package peerings

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Advise says what to do about a condition of p that is not True. ref is the cluster that holds p.
func Advise(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) string {
	server := "the peer's API server"
	if p.Spec.API != nil {
		server = p.Spec.API.Server
	}
	switch c.Reason {
	case v1alpha1.ReasonTenantFailed:
		return "Solve the problem in the message; spillwayd tries again. See also: " + ref.ControllerLogs()
	case v1alpha1.ReasonCredentialMissing, v1alpha1.ReasonCredentialRejected:
		return "Fetch a new credential by running `spillway peer` again with the same contexts."
	case v1alpha1.ReasonForbidden:
		return "Check that spillwayd runs in the peer and that its Peering there is TenantReady; then run `spillway peer` again."
	case v1alpha1.ReasonWrongCluster:
		return fmt.Sprintf("Check that %s is the peer; if it was rebuilt, run `%s` and peer again.", server, ref.Spillway("unpeer", p.Name))
	case v1alpha1.ReasonUnreachable:
		return adviseUnreachable(ref, server)
	case v1alpha1.ReasonNoOffer:
		return "Check in the peer that spillwayd runs and that the nodes chosen by spec.share.nodeSelector exist and are schedulable (spillway status there)."
	case v1alpha1.ReasonDuplicate:
		return "Delete it: " + ref.Kubectl("delete peering", p.Name)
	case v1alpha1.ReasonTenantHeld:
		return "Look at the objects in the message. A finalizer waits for the program that set it: if that is gone, remove the finalizer from the object."
	case v1alpha1.ReasonNodeFailed:
		return "Solve the problem in the message; spillwayd tries again."
	case v1alpha1.ReasonGuardFailed:
		return "Solve the problem in the message; spillwayd retries. If an admission policy denies the guard, exempt pods in " +
			v1alpha1.SystemNamespace + " with the label " + v1alpha1.LabelGuard + ": they run no container."
	case v1alpha1.ReasonStarting:
		if c.Type == v1alpha1.ConditionTunnelUp {
			return "Wait some seconds; if it stays, look at the agents of the gateways: " + ref.Kubectl("-n", cluster.NodeNamespace, "get pods -o wide")
		}
		return "Wait some seconds."
	}
	if c.Type == v1alpha1.ConditionTunnelUp {
		return adviseTunnel(ref, p, c)
	}
	return "For details: " + ref.Kubectl("describe peering", p.Name) + "; " + ref.ControllerLogs()
}

func adviseUnreachable(ref cluster.KubeconfigRef, server string) string {
	advice := fmt.Sprintf("Check that the peer runs and that spillwayd of this cluster can reach %s; ", server)
	if onlyHere(server) {
		return advice + "in a pod that loopback address means the pod itself, so give one that pods can use: " + ref.Spillway("peer") + " --remote-server https://ADDRESS:PORT"
	}
	return advice + "if its pods need another address, run `spillway peer` again with --remote-server."
}

// NewKeys is what to do when two clusters have the same WireGuard keys, as a cluster and its copy do.
func NewKeys(ref cluster.KubeconfigRef) string {
	return "If one of the two clusters is a copy of the other, give it keys of its own: " +
		ref.Kubectl("-n", v1alpha1.SystemNamespace, "delete secret --ignore-not-found", v1alpha1.TunnelSecret, v1alpha1.GatewaySecret) +
		"; then run `spillway peer` again."
}

// adviseTunnel says what to do about a tunnel that is not up.
func adviseTunnel(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) string {
	doctor := "`" + ref.Spillway("doctor", p.Name) + " --remote-context PEER` walks the path and names the hop that fails."
	switch c.Reason {
	case v1alpha1.ReasonNoGateway:
		return "Make a node a gateway: " + ref.Kubectl("label node NODE", v1alpha1.LabelGateway+"=")
	case v1alpha1.ReasonNoNetwork:
		return "Check that the peer's Peering has a tunnel too (spillway status there), and run `spillway peer` again with the same contexts, which tells each " +
			"cluster of the other."
	case v1alpha1.ReasonKeyTaken:
		return NewKeys(ref)
	case v1alpha1.ReasonRangesRefused:
		return "Correct the peer's CIDR or alias that the message names, then run `spillway peer` again."
	case v1alpha1.ReasonAliasPending:
		return "Wait some seconds; if it stays, run `spillway peer` again with the same contexts, which tells each cluster of the other."
	case v1alpha1.ReasonNoHandshake:
		return fmt.Sprintf("Open UDP %s (or TCP %[1]s) to the gateways of one of the clusters. %s", gatewayPort(p), doctor)
	case v1alpha1.ReasonLargePacketsLost:
		return "Something on the path drops large packets: raise its MTU, or allow ICMP. " + doctor
	}
	return doctor
}

// WhyNot tells of the first condition among types that p does not hold: a sentence and what to do. p may be nil: the
// Peering was never seen.
func WhyNot(ref cluster.KubeconfigRef, p *v1alpha1.Peering, types []string) (what, do string) {
	if p == nil {
		return "its Peering cannot be seen", "Run the same command again."
	}
	for _, conditionType := range types {
		if Holds(p, conditionType) {
			continue
		}
		c := Condition(p, conditionType)
		if c == nil {
			return fmt.Sprintf("%s has not been judged yet: spillwayd has not answered to the change", conditionType),
				"Check that spillwayd works: " + ref.ControllerLogs()
		}
		what = fmt.Sprintf("%s is %s (%s)", c.Type, c.Status, c.Reason)
		if c.Message != "" {
			what += ": " + c.Message
		}
		return what, Advise(ref, p, *c)
	}
	return "everything is as it should be", "Run the same command again."
}
