package peer

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// explainUnknownField replaces the error of an apply whose cause is a field of homeFlags that the cluster's CRD lacks.
func (p *peerRun) explainUnknownField(err error) error {
	field := regexp.MustCompile(`borrow\.(networks|dnsZones|imageMirrors|openPods): field not declared`).FindStringSubmatch(err.Error())
	if field == nil {
		return err
	}
	return console.Problemf("Upgrade it: "+p.consumer.Ref().Spillway("upgrade"), "Spillway in %s is too old for borrow.%s", p.consumer.Title(), field[1])
}

// removeHomeLists removes the emptied lists of homeFlags that an apply has left, because another field manager owns them.
func (p *peerRun) removeHomeLists(ctx context.Context, want *v1alpha1.Borrow) error {
	got := p.consumerPeering.Spec.Borrow
	remove := map[string]any{}
	if want == nil || got == nil {
		return nil
	}

	for field, n := range map[string][2]int{
		"networks": {len(want.Networks), len(got.Networks)}, "dnsZones": {len(want.DNSZones), len(got.DNSZones)},
		"imageMirrors": {len(want.ImageMirrors), len(got.ImageMirrors)},
	} {
		wanted := n[0]
		stored := n[1]
		if wanted == 0 && stored > 0 {
			remove[field] = nil
		}
	}

	if len(remove) == 0 {
		return nil
	}

	patch, err := json.Marshal(map[string]any{"spec": map[string]any{"borrow": remove}})
	if err != nil {
		return err
	}

	patched, err := p.consumer.Peerings.Patch(ctx, p.consumerPeering.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
	if err != nil {
		return cluster.WrapError(p.consumer, "remove lists from spec.borrow of the Peering", err)
	}

	p.consumerPeering = patched
	return nil
}

// reportNetworks shows whether twins reach the declared networks and DNS zones. If they do not, that is a warning: the
// Peering itself works.
func (p *peerRun) reportNetworks(ctx context.Context) error {
	if borrow := p.consumerPeering.Spec.Borrow; borrow == nil || len(borrow.Networks)+len(borrow.DNSZones) == 0 {
		return nil
	}

	wait, cancel := context.WithTimeout(ctx, min(exchangeTimeout, p.options.timeout/2))
	defer cancel()

	err := p.watchEnds(wait, p.ends(), func() (bool, error) {
		c := peerings.Condition(p.consumerPeering, v1alpha1.ConditionNetworksOpen)
		return c != nil && c.ObservedGeneration == p.consumerPeering.Generation && c.Reason != v1alpha1.ReasonNotAccepted, nil
	})
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	message := "spillwayd has not reported on them"
	if c := peerings.Condition(p.consumerPeering, v1alpha1.ConditionNetworksOpen); c != nil {
		message = c.Message
		if c.Status == metav1.ConditionTrue {
			p.steps.OK("home's networks are open", message)
			return nil
		}
	}

	p.steps.Warned("home's networks are not all open", message)
	p.findings = append(p.findings, console.Warn("home-networks", "To check again: "+p.consumer.Ref().Spillway("status"), "%s", message))
	return nil
}
