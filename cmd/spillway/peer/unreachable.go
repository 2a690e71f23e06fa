package peer

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/gatewayadvice"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// handshakeWarningDelay is how long the command waits before it says that the gateways do not reach each other. Private
// addresses alone prove nothing, because a VPN or a LAN may connect them.
const handshakeWarningDelay = 10 * time.Second

// exposure is how a cluster exposes its gateways.
type exposure struct {
	ref     cluster.KubeconfigRef
	peering *v1alpha1.Peering
	service *corev1.Service // nil if there is none, or if the user may not read it
}

func (e exposure) hasNoHandshake() bool {
	c := peerings.Condition(e.peering, v1alpha1.ConditionTunnelUp)
	return c != nil && c.Reason == v1alpha1.ReasonNoHandshake
}

// hasEndpoints reports whether the Peering has endpoints, which take precedence over the Service.
func (e exposure) hasEndpoints() bool {
	return e.peering.Spec.Tunnel != nil && len(e.peering.Spec.Tunnel.Endpoints) > 0
}

func (e exposure) usesLoadBalancer() bool {
	return e.service != nil && e.service.Spec.Type == corev1.ServiceTypeLoadBalancer && !e.hasEndpoints()
}

// explainUnreachable describes a tunnel that lacks a reachable endpoint, and returns the suggested action. Both are empty
// if the tunnel has another problem.
func explainUnreachable(consumer, provider exposure) (problem, action string) {
	if !consumer.hasNoHandshake() || !provider.hasNoHandshake() {
		return "", ""
	}

	problem = "neither cluster reaches the other's gateways"
	private := gatewayadvice.AllPrivate(consumer.peering)
	if private {
		problem += ", and both announce only private addresses"
	}

	for _, side := range []exposure{provider, consumer} {
		if side.usesLoadBalancer() {
			return problem, gatewayadvice.ForService(side.ref, side.service) + " Then run this command again."
		}
	}
	if !private {
		return "", ""
	}

	action = gatewayadvice.Create(provider.ref, provider.ref.Context)
	if provider.service != nil && provider.service.Spec.Type != corev1.ServiceTypeLoadBalancer {
		action = gatewayadvice.ForService(provider.ref, provider.service)
	}

	action += " Then run this command again"
	if provider.hasEndpoints() {
		action += ", with --remote-endpoint auto"
	}
	return problem, action + ". If a router forwards a port to a gateway instead, name it with --endpoint or --remote-endpoint. " +
		"If a VPN or a LAN connects the nodes, open the tunnel's UDP port in it."
}

// diagnoseUnreachable is explainUnreachable for the current state. It works after the command's deadline too.
func (p *peerRun) diagnoseUnreachable(ctx context.Context) (problem, action string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cluster.RequestTimeout)
	defer cancel()

	read := func(c *cluster.Cluster, peering *v1alpha1.Peering) exposure {
		e := exposure{ref: c.Ref(), peering: peering}
		if !e.hasNoHandshake() {
			return e
		}

		service, err := c.Kube.CoreV1().Services(v1alpha1.SystemNamespace).Get(ctx, gatewayadvice.ServiceName, metav1.GetOptions{})
		if err == nil {
			e.service = service
		}
		return e
	}
	return explainUnreachable(read(p.consumer, p.consumerPeering), read(p.provider, p.providerPeering))
}

// waitForHandshake is syncNetworksUntil with an early warning if the gateways do not reach each other.
func (p *peerRun) waitForHandshake(ctx context.Context, done func() bool) error {
	for {
		round, cancel := context.WithTimeout(ctx, handshakeWarningDelay)
		err := p.syncNetworksUntil(round, done)
		stillWaiting := err != nil && round.Err() != nil && ctx.Err() == nil
		cancel()
		if !stillWaiting {
			return err
		}

		if problem, action := p.diagnoseUnreachable(ctx); problem != "" {
			p.steps.Note("Still waiting: %s.", problem)
			p.steps.Note("%s", action)
			return p.syncNetworksUntil(ctx, done)
		}
	}
}
