package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// termFlags are the flags for how the provider's scheduler and autoscalers treat the consumer's pods.
type termFlags struct {
	trusted    bool
	protection string
	hold       time.Duration
}

// termOptions holds the parsed termFlags. A zero field keeps the existing value.
type termOptions struct {
	trusted     *bool
	protection  v1alpha1.DisruptionProtection
	holdSeconds int64
}

func (f *termFlags) register(flags *pflag.FlagSet) {
	flags.BoolVar(&f.trusted, "trusted", false, "treat the consumer's pods like the provider's own: priority 0 without preemption, "+
		"and --disruption-protection All")
	flags.StringVar(&f.protection, "disruption-protection", "",
		"where the consumer's PodDisruptionBudgets and annotations can hold the provider's nodes: GrowingPools, All, JobsOnly, "+
			"or None to refuse that (default: no change; for a new peering GrowingPools)")
	flags.DurationVar(&f.hold, "hold-drains", 0,
		"how long they can hold a node that is being drained; also applies the budgets to all nodes (default: no change; for a new peering 1h)")
}

func (f *peerFlags) parseTerms(options *peerOptions) error {
	if f.changed("trusted") {
		if f.changed("share-priority-class") {
			return console.Usagef("Use only one of them.", "--trusted and --share-priority-class are mutually exclusive")
		}
		options.terms.trusted = &f.terms.trusted
	}

	if f.changed("hold-drains") {
		if f.terms.hold < time.Second || f.terms.hold%time.Second != 0 {
			return console.Usagef("Use a positive duration in whole seconds, for example 90s or 2h.", "--hold-drains %s is not valid", f.terms.hold)
		}
		options.terms.holdSeconds = int64(f.terms.hold / time.Second)
	}

	if !f.changed("disruption-protection") {
		return nil
	}

	for _, value := range []v1alpha1.DisruptionProtection{v1alpha1.DisruptionProtectionGrowingPools, v1alpha1.DisruptionProtectionAll,
		v1alpha1.DisruptionProtectionJobsOnly, v1alpha1.DisruptionProtectionNone} {
		if strings.EqualFold(f.terms.protection, string(value)) {
			options.terms.protection = value
			return nil
		}
	}
	return console.Usagef("Use GrowingPools, All, JobsOnly or None.", "--disruption-protection %q is not valid", f.terms.protection)
}

// apply changes a share according to the options.
func (o termOptions) apply(share *v1alpha1.Share) {
	switch {
	case o.trusted == nil:
	case *o.trusted:
		share.PriorityClassName = v1alpha1.TrustedPriorityClass
		share.DisruptionProtection = v1alpha1.DisruptionProtectionAll
	case share.PriorityClassName == v1alpha1.TrustedPriorityClass:
		share.PriorityClassName = ""
		share.DisruptionProtection = v1alpha1.DisruptionProtectionGrowingPools
	}

	share.DisruptionProtection = cmp.Or(o.protection, share.DisruptionProtection)
	if o.holdSeconds > 0 {
		share.HoldDrainsSeconds = &o.holdSeconds
	} else if o.protection == v1alpha1.DisruptionProtectionNone {
		share.HoldDrainsSeconds = nil // or budgets would still apply
	}
}

// reportTerms prints where the consumer's pods can hold the provider's nodes, and what that can cost.
func (p *peerRun) reportTerms(ctx context.Context) error {
	err := requireField(ctx, p.provider, "disruption protection", "share", "disruptionProtection")
	if err != nil && (p.options.terms.trusted != nil || p.options.terms.protection != "") {
		return err
	}
	if err == nil {
		p.terms = describeTerms(p.plan.share, p.providerPeering, p.provider.Context)
	}

	for _, line := range p.terms {
		p.steps.DeferNote("%s", line)
	}
	return nil
}

// describeTerms returns the sentences for reportTerms. existing may be nil.
func describeTerms(share *v1alpha1.Share, existing *v1alpha1.Peering, provider string) (lines []string) {
	protection := v1alpha1.DisruptionProtectionGrowingPools
	if existing != nil && existing.Status.Tenant != nil {
		protection = ptr.Deref(existing.Status.Tenant.Terms, v1alpha1.PodTerms{}).DisruptionProtection
	}

	var growing []string
	for _, pool := range share.Pools {
		if pool.Grows != nil {
			growing = append(growing, pool.Name)
		}
	}

	where := ""
	switch cmp.Or(share.DisruptionProtection, protection) {
	case v1alpha1.DisruptionProtectionAll:
		where = "On all shared nodes"
	case v1alpha1.DisruptionProtectionGrowingPools:
		if len(growing) > 0 {
			where = "In the pools that grow (" + strings.Join(growing, ", ") + ")"
		}
	}

	if share.PriorityClassName == v1alpha1.TrustedPriorityClass {
		lines = append(lines, "Offloaded pods have priority 0, so the own pods of "+provider+" cannot preempt them, and its autoscaler can add nodes for them.")
	}
	if where == "" {
		return lines
	}

	hold := time.Duration(ptr.Deref(share.HoldDrainsSeconds, v1alpha1.DefaultHoldDrainsSeconds)) * time.Second
	return append(lines,
		fmt.Sprintf("%s, PodDisruptionBudgets, do-not-disrupt and safe-to-evict protect offloaded pods like the own pods of %s.", where, provider),
		fmt.Sprintf("That can delay a drain by %s, and consolidation and drift without a limit, so nodes may be paid for longer. "+
			"To refuse it: --disruption-protection None", hold))
}

// describeShare says how much of the provider a share offers.
func describeShare(share *v1alpha1.Share) string {
	nodes := "all nodes"
	if len(share.NodeSelector) > 0 {
		nodes = "the nodes with " + labels.Set(share.NodeSelector).String()
	}
	if len(share.Pools) > 0 {
		nodes = "the pools' nodes"
	}

	text := fmt.Sprintf("Shared: %d%% of the free capacity of %s, including devices such as GPUs", cmp.Or(share.Percent, 100), nodes)
	var caps []string
	for name, amount := range share.Resources {
		caps = append(caps, fmt.Sprintf("%s=%s", name, &amount))
	}

	slices.Sort(caps)
	if len(caps) == 0 {
		return text + ". To cap it, use --share-resources."
	}
	return text + ", with requests of at most " + strings.Join(caps, ", ") + ". Other resources, and limits, are not capped."
}
