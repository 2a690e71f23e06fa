package peer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// noServices is the value of --services that disables the exchange.
const noServices = "none"

// parseServices parses --services into namespaces. noServices yields an empty, non-nil list.
func parseServices(text string) ([]string, error) {
	out := []string{}
	if strings.TrimSpace(text) == noServices {
		return out, nil
	}

	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimSpace(name)
		if name != "*" && len(validation.IsDNS1123Label(name)) > 0 {
			return nil, console.Usagef("Give names of namespaces like shop,web, or '*' for all, or none.",
				"--services %q: %q is not a namespace", text, name)
		}
		if !slices.Contains(out, name) {
			out = append(out, name)
		}
	}

	return out, nil
}

// desiredServices returns spec.services for the requested namespaces, or the existing value if namespaces is nil.
func desiredServices(existing *v1alpha1.Peering, options []string) *v1alpha1.ServiceExchange {
	switch {
	case len(options) > 0 && existing != nil && existing.Spec.Services != nil:
		return &v1alpha1.ServiceExchange{Namespaces: options, NetworkNamespaces: existing.Spec.Services.NetworkNamespaces}
	case len(options) > 0:
		return &v1alpha1.ServiceExchange{Namespaces: options}
	case options == nil && existing != nil:
		return existing.Spec.Services
	}
	return nil
}

// removeServices removes spec.services for --services none. Server-side apply leaves the field if another manager also
// owns it.
func (p *peerRun) removeServices(ctx context.Context, c *cluster.Cluster, manager string,
	got *v1alpha1.Peering) (*v1alpha1.Peering, error) {
	if p.options.services == nil || len(p.options.services) > 0 || got.Spec.Services == nil {
		return got, nil
	}
	got, err := c.Peerings.Patch(ctx, got.Name, types.MergePatchType, []byte(`{"spec":{"services":null}}`),
		metav1.PatchOptions{FieldManager: manager})
	if err != nil {
		return nil, cluster.WrapError(c, "remove spec.services from the Peering", err)
	}
	return got, nil
}

// exchangeTimeout bounds the wait for ServicesExchanged, which is False both while the exchange starts and when it
// cannot.
const exchangeTimeout = 15 * time.Second

// reportExchange shows the exchange of Services. If it does not work, that is a warning: the Peering itself does.
func (p *peerRun) reportExchange(ctx context.Context) error {
	exchange := services.Summarize(p.consumerPeering, nil)
	if exchange == nil {
		if p.options.services != nil {
			p.steps.OK("Services are not exchanged", "")
		}
		return nil
	}

	if len(p.options.services) > 0 && p.tunnel.usesTunnel() {
		wait, cancel := context.WithTimeout(ctx, min(exchangeTimeout, p.options.timeout/2))
		defer cancel()
		err := p.watchEnds(wait, p.ends(), func() (bool, error) { return len(p.exchangeFindings()) == 0, nil })
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}

	findings := p.exchangeFindings()
	if len(findings) == 0 {
		p.steps.OK("Services are exchanged", exchange.String())
		p.steps.Note("To export one: %s", cmp.Or(p.provider, p.consumer).Ref().Spillway("export SERVICE -n NAMESPACE"))
		return nil
	}

	p.steps.Warned("the exchange of Services has a problem", exchange.String())
	for _, finding := range findings {
		p.steps.Note("%s", finding)
	}

	p.findings = append(p.findings, findings...)
	return nil
}

// exchangeFindings returns a warning for each cluster whose condition ServicesExchanged is not True.
func (p *peerRun) exchangeFindings() []console.Finding {
	var findings []console.Finding
	for _, e := range p.ends() {
		if peering := *e.peering; !peerings.IsConditionTrue(peering, v1alpha1.ConditionServicesExchanged) {
			reason, action := peerings.ExplainNotReady(e.cluster.Flags, peering, []string{v1alpha1.ConditionServicesExchanged})
			if peering.Spec.Services == nil {
				reason = "the Peering has no spec.services"
				action = "Run this command again with --services."
			}
			findings = append(findings, console.Warn("services", action, "in %s %s", e.cluster.Title(), reason))
		}
	}

	return findings
}

// exchangeResult is nil if no Services are exchanged.
func (p *peerRun) exchangeResult() *services.Exchange {
	exchange := services.Summarize(p.consumerPeering, nil)
	if exchange != nil && p.provider != nil {
		exchange.Exchanged = exchange.Exchanged && p.providerPeering != nil &&
			peerings.IsConditionTrue(p.providerPeering, v1alpha1.ConditionServicesExchanged)
	}
	return exchange
}
