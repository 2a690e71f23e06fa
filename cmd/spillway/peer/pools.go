package peer

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// planPools computes the desired share and borrow, and rejects wrong pools before anything is written.
func (p *peerRun) planPools(ctx context.Context) (string, error) {
	plan := &poolPlan{
		share:     desiredShare(p.providerPeering, p.options),
		borrow:    desiredBorrow(p.consumerPeering, p.name, p.options),
		peered:    p.providerPeering != nil && p.providerPeering.Spec.Share != nil && p.providerPeering.Spec.ClusterID != "",
		inventory: nodegroups.Read(ctx, p.provider, p.providerNodes),
		homeArchs: nodegroups.Architectures(cluster.RealNodes(p.consumerNodes)),
	}
	if len(plan.homeArchs) == 0 {
		plan.homeArchs = []string{"amd64"} // what most images are built for
	}

	plan.groups = plan.inventory.Groups(plan.share.NodeSelector, plan.homeArchs)
	if p.options.upTo != nil {
		p.options.pools = plan.withLimit(p.options.pools, p.options.upTo)
	}

	if len(p.options.pools) > 0 {
		if err := plan.apply(p.options.pools); err != nil {
			return "", err
		}
		if err := plan.checkNodes(p.name, p.consumerNodes); err != nil && p.consumer != nil {
			return "", err
		}

		err := p.forEach(func(c *cluster.Cluster) error { return requireField(ctx, c, "pools", "share", "pools") })
		if err != nil {
			return "", err
		}
	}

	p.plan = plan
	for _, pool := range p.poolResults() {
		if p.consumer == nil {
			p.steps.DeferNote("%s", pool.describeShared())
			continue
		}
		p.steps.DeferNote("%s", pool)
	}

	findings := slices.Concat(p.reportLimit(), plan.inventory.Check(p.provider.Context, plan.share), p.checkHomeAutoscaler(ctx))
	if err := p.reportTerms(ctx); err != nil {
		return "", err
	}

	findings = slices.Concat(findings, p.checkRestPool(), p.reportGateways())
	for _, finding := range findings {
		p.steps.DeferNote("%s", finding)
	}

	p.findings = append(p.findings, findings...)
	if len(plan.share.Pools) == 0 {
		return "none", nil
	}
	return console.Plural(len(plan.share.Pools), "pool"), nil
}

// checkRestPool warns if restPool was added.
func (p *peerRun) checkRestPool() (findings []console.Finding) {
	plan := p.plan
	if plan.addedRest {
		findings = append(findings, console.Warn("pools", "If that is not wanted, remove the pool from both Peerings.",
			"pool %s is added for the nodes that %s has offered so far, and that no other pool selects",
			plan.borrow.Pools[0].Name, p.provider.Context))
	}
	if first := plan.share.Pools; p.consumer == nil && plan.addedRest && first[0].Name != plan.borrow.Pools[0].Name {
		findings = append(findings, console.Warn("pools", "Ask the consumer to put pool "+plan.borrow.Pools[0].Name+" first in spec.borrow.pools.",
			"the consumer's existing virtual node will represent pool %s", first[0].Name))
	}

	return findings
}

// checkHomeAutoscaler warns if the virtual nodes, including the planned ones, can keep the consumer from adding nodes.
func (p *peerRun) checkHomeAutoscaler(ctx context.Context) []console.Finding {
	if p.consumer == nil {
		return nil
	}

	virtual := max(1, len(p.plan.borrow.Pools))
	real := 0
	for i := range p.consumerNodes {
		if peer, isVirtual := p.consumerNodes[i].Labels[v1alpha1.LabelPeer]; !isVirtual {
			real++
		} else if peer != p.name {
			virtual++
		}
	}
	return nodegroups.ReadLimits(ctx, p.consumer).Check(p.consumer.Context, real, virtual)
}

// requireField returns an error if c's Peering CRD lacks spec.PARENT.FIELD, which feature needs. It reads the OpenAPI
// schema, which needs no permission, and succeeds if that fails.
func requireField(ctx context.Context, c *cluster.Cluster, feature, parent, field string) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	var doc struct {
		Components struct{ Schemas map[string]map[string]any }
	}
	data, err := c.Get(ctx, "/openapi/v3/apis/"+v1alpha1.GroupVersion.String())
	if err != nil || json.Unmarshal(data, &doc) != nil {
		return nil
	}

	for name, schema := range doc.Components.Schemas {
		fields, found, _ := unstructured.NestedMap(schema, "properties", "spec", "properties", parent, "properties")
		if found && strings.HasSuffix(name, "."+v1alpha1.PeeringKind) && fields[field] == nil {
			return tooOldError(c, feature)
		}
	}
	return nil
}

func tooOldError(c *cluster.Cluster, feature string) error {
	return console.Problemf("Upgrade it first: "+c.Ref().Spillway("upgrade"),
		"the version of Spillway in %s does not support %s", c.Title(), feature)
}
