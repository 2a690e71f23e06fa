package doctor

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkCapacity checks what each cluster borrows and shares. That does not depend on the network, so it is no hop.
func checkCapacity(snap snapshot) []console.Finding {
	var findings []console.Finding
	for _, s := range snap.clusters {
		if s.peering == nil || s.peering.DeletionTimestamp != nil {
			continue
		}
		if s.peering.Spec.Borrow != nil {
			findings = append(findings, checkVirtualNodes(s, snap.now)...)
			findings = append(findings, s.limits.Check(s.context, len(s.nodes), len(s.virtualNodes))...)
		}
		if s.peering.Spec.Share != nil {
			findings = append(findings, checkShare(s)...)
		}
	}

	return findings
}

func checkVirtualNodes(s clusterState, now time.Time) []console.Finding {
	const check = "virtual node"
	p := s.peering
	var findings []console.Finding
	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionPoolsOffered)
	if c != nil && c.Reason == v1alpha1.ReasonUnknownPool {
		findings = append(findings, console.Fail("pools",
			"Share it with spillway peer --pool, or remove it from spec.borrow.pools: "+s.ref().Kubectl("edit peering", p.Name),
			"%s: %s", s.context, c.Message))
	}

	seeStatus := "See why: " + s.ref().Spillway("status", p.Name)
	if len(p.Status.Nodes) == 0 {
		return append(findings, console.Fail(check, seeStatus, "%s has no virtual node for %s", s.context, p.Name))
	}

	for _, want := range p.Status.Nodes {
		i := slices.IndexFunc(s.virtualNodes, func(n corev1.Node) bool { return n.Name == want.Name })
		if i < 0 {
			findings = append(findings, console.Fail(check, seeStatus, "%s: node %s does not exist", s.context, want.Name))
			continue
		}

		node := &s.virtualNodes[i]
		subject := fmt.Sprintf("%s: node %s (%s)", s.context, node.Name, nodepool.PlaceName(node))
		switch info := nodepool.InfoOf(node); {
		case !cluster.IsNodeReady(node):
			findings = append(findings, console.Fail(check, seeStatus, "%s is not Ready", subject))
		case info != nil && info.ExhaustedUntil != nil:
			findings = append(findings, console.Warn(check,
				"Check the provider's autoscaler, its limits and the cloud's quota. If nodes are only slow, raise --pool-starts-within.",
				"%s is exhausted for another %s, because no node was added within %s",
				subject, max(info.ExhaustedUntil.Sub(now), 0).Round(time.Second), info.Grows.Timeout()))
		case node.Spec.Unschedulable:
			findings = append(findings, console.Warn(check, seeStatus, "%s is cordoned, so it gets no new pods", subject))
		default:
			findings = append(findings, console.Pass(check, "%s is Ready", subject))
		}
	}

	return findings
}

func checkShare(s clusterState) []console.Finding {
	findings := s.inventory.Check(s.context, s.peering.Spec.Share)
	if s.peering.Status.Tenant == nil {
		return findings
	}
	for _, w := range s.peering.Status.Tenant.Warnings {
		if w.Reason == v1alpha1.ReasonInvalidPool || w.Reason == v1alpha1.ReasonNoScaleUpPriorityClass {
			findings = append(findings, console.Fail("pools", "", "%s: %s", s.context, w.Message))
		}
	}
	return findings
}
