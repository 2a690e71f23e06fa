package peering

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var (
	scrape = metrics.NewCollector()

	peeringCondition = scrape.Gauge(metrics.Spec{
		Name: "spillway_peering_condition",
		Help: "1 for the current status (true, false or unknown) of a Peering condition, 0 for the others. Conditions that do not apply to " +
			"the Peering are omitted.",
		In: metrics.Controller, Labels: []string{"peer", "condition", "status"},
	})
	peeringNamespaces = scrape.Gauge(metrics.Spec{
		Name: "spillway_tenant_namespaces", Help: "Number of tenant namespaces that this cluster provides to the peer.",
		In: metrics.Controller, Labels: []string{"peer"},
	})
	peeringInactive = scrape.Gauge(metrics.Spec{
		Name: "spillway_tenant_inactive",
		Help: "1 if the peer has not redeemed its invitation yet or its access is revoked, 0 otherwise. Such a Peering is not Ready.",
		In:   metrics.Controller, Labels: []string{"peer"},
	})
	tenantSilent = scrape.Gauge(metrics.Spec{
		Name: "spillway_tenant_silent", Help: "1 if the peer has pods in this cluster and has sent no heartbeat for five minutes, 0 otherwise.",
		In: metrics.Controller, Labels: []string{"peer"},
	})
	credentialAge = scrape.Gauge(metrics.Spec{
		Name: "spillway_credential_age_seconds",
		Help: "Age of a Peering's long-lived credential. The role is consumer for this cluster's own, and provider for that of its tenant.",
		In:   metrics.Controller, Labels: []string{"peer", "role"},
	})
	peeringOffer = scrape.Gauge(metrics.Spec{
		Name: "spillway_capacity_shared",
		Help: "Total capacity that this cluster offers to the peer, including what the peer already uses. The unit is core, byte or count.",
		In:   metrics.Controller, Labels: []string{"peer", "resource", "unit"},
	})

	collector = scrape.Register() // must follow the declarations above
)

func (c *Controller) collectMetrics(s *metrics.Sink) {
	for _, p := range c.peerings.List() {
		for _, condition := range p.Status.Conditions {
			for _, status := range []metav1.ConditionStatus{metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown} {
				s.Set(peeringCondition, metrics.FromBool(condition.Status == status), p.Name, condition.Type,
					strings.ToLower(string(status)))
			}
		}

		if c := p.Status.Credential; c != nil && c.IssueTime != nil {
			s.Set(credentialAge, max(time.Since(c.IssueTime.Time), 0).Seconds(), p.Name, "consumer")
		}
		if p.Spec.Share == nil {
			continue
		}
		if t := p.Status.Tenant; t != nil && t.CredentialIssueTime != nil {
			s.Set(credentialAge, max(time.Since(t.CredentialIssueTime.Time), 0).Seconds(), p.Name, "provider")
		}

		s.Set(peeringInactive, metrics.FromBool(p.Spec.ClusterID == "" || p.Spec.IsRevoked()), p.Name)
		if p.Status.Tenant != nil {
			s.Set(peeringNamespaces, float64(len(p.Status.Tenant.Namespaces)), p.Name)
			s.Set(tenantSilent, metrics.FromBool(slices.ContainsFunc(p.Status.Tenant.Warnings,
				func(w v1alpha1.TenantWarning) bool { return w.Reason == v1alpha1.ReasonConsumerSilent })), p.Name)
		}

		for name, amount := range totalOffer(&p.Status) {
			s.Set(peeringOffer, amount, p.Name, string(name), unitOf(name))
		}
	}
}

// totalOffer returns the sum of all pools. With pools, status.offer is only that of the first.
func totalOffer(status *v1alpha1.PeeringStatus) map[corev1.ResourceName]float64 {
	pools := status.Pools
	if len(pools) == 0 {
		pools = []v1alpha1.PoolStatus{{Offer: status.Offer}}
	}

	total := map[corev1.ResourceName]float64{}
	for _, pool := range pools {
		for name, q := range pool.Offer {
			total[name] += q.AsApproximateFloat64()
		}
	}
	return total
}

// unitOf returns the unit of a resource, as named by kube-state-metrics.
func unitOf(name corev1.ResourceName) string {
	switch name {
	case corev1.ResourceCPU:
		return "core"
	case corev1.ResourceMemory, corev1.ResourceEphemeralStorage, corev1.ResourceStorage:
		return "byte"
	}
	return "count"
}
