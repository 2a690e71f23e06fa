package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// price is the hourly price of a virtual node. Without a valid price label, value is +Inf and label is empty.
type price struct {
	value float64
	label string
}

func priceOf(n *corev1.Node) price {
	label := n.Labels[v1alpha1.LabelPrice]
	if value, err := strconv.ParseFloat(label, 64); err == nil && value < math.Inf(1) {
		return price{value, label}
	}
	return price{value: math.Inf(1)}
}

// refusalKey identifies the pods for which a refusal holds.
type refusalKey struct {
	shape                *podShape
	stranded, mayPreempt bool
}

// choose returns the virtual node for a batch, and a message that explains the choice. If no place accepts the batch,
// the node is nil and the message has the reasons.
func (p *pass) choose(b *batch) (*node, string) {
	c := b.pods[0]
	r := c.policy
	key := refusalKey{c.shape, b.stranded, c.mayPreempt()}
	cacheable := len(b.pods) == 1 && len(c.attempts) == 0 && !c.constrained && b.only == nil
	if why, refused := r.refused[key]; refused && cacheable {
		return nil, why
	}

	options := p.options(b)
	lastChoice := ""
	if len(options) == 0 && b.stranded {
		options, lastChoice = p.lastChoices(b)
	}

	if len(options) == 0 {
		message := p.explainRefusals(b)
		if cacheable {
			r.refused[key] = message // capacity and priority only fall, so it applies to all later pods of this shape
		}
		return nil, message
	}

	options = withoutUnlessAll(options, func(o *place) bool { return p.wasTakenBack(c, o.node) })
	options = withoutUnlessAll(options, func(o *place) bool { return p.isFailing(r, o.node) })
	best, how := r.best(c, options)
	if lastChoice != "" {
		return best.node, fmt.Sprintf("No peer has capacity. Sent to %s, %s", best.node.place, lastChoice)
	}

	kind := "peer"
	if slices.ContainsFunc(options, func(o *place) bool { return o.node.place != o.node.peer }) {
		kind = "pool"
	}
	if len(options) == 1 {
		return best.node, fmt.Sprintf("Sent to %s, the only %s with capacity", best.node.place, kind)
	}
	return best.node, fmt.Sprintf("Sent to %s, the %s of %d %ss with capacity", best.node.place, how, len(options), kind)
}

// withoutUnlessAll drops the options to avoid, unless none would remain.
func withoutUnlessAll(options []*place, avoid func(*place) bool) []*place {
	if !slices.ContainsFunc(options, func(o *place) bool { return !avoid(o) }) {
		return options
	}
	return slices.DeleteFunc(options, avoid)
}

// best returns the option that the policy prefers for a pod, and a phrase that describes why. Ties go to the first peer,
// and within it to the pool that the pod prefers, then to the first.
func (r *policyState) best(c *candidatePod, options []*place) (*place, string) {
	compare := func(a, b *place) int { return 0 }
	switch r.Burst.Choose {
	case v1alpha1.BurstCheapest:
		compare = func(a, b *place) int { return cmp.Compare(a.node.price.value, b.node.price.value) }
	case v1alpha1.BurstWeighted:
		compare = func(a, b *place) int { return cmp.Compare(r.load(a)*r.weight(b), r.load(b)*r.weight(a)) }
	}

	first := slices.MinFunc(options, compare)
	best := first
	if terms := preferredTerms(c.Pod.Pod); terms != nil {
		for _, o := range options {
			if o.peer == first.peer && compare(o, first) == 0 && terms.Score(o.node.Node) > terms.Score(best.node.Node) {
				best = o
			}
		}
	}

	switch cheapest := r.Burst.Choose == v1alpha1.BurstCheapest; {
	case cheapest && best.node.price.label != "":
		return best, fmt.Sprintf("cheapest (%s)", best.node.price.label)
	case r.Burst.Choose == v1alpha1.BurstWeighted:
		return best, fmt.Sprintf("one with the fewest pods for its weight (%d pods, weight %d)", r.load(best)-1, r.weight(best))
	case best != first:
		return best, "pod's preferred one"
	case cheapest:
		return best, "first, since none has a price,"
	}

	return best, "first"
}

// preferredTerms returns a pod's preferred node affinity, or nil if it has none that is valid.
func preferredTerms(pod *corev1.Pod) *nodeaffinity.PreferredSchedulingTerms {
	a := pod.Spec.Affinity
	if a == nil || a.NodeAffinity == nil || len(a.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution) == 0 {
		return nil
	}
	terms, err := nodeaffinity.NewPreferredSchedulingTerms(a.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution)
	if err != nil {
		return nil
	}
	return terms
}

// load returns how many pods the peer of a place would have after receiving one more.
func (r *policyState) load(o *place) int64   { return int64(r.state.Peers[o.node.peer]) + 1 }
func (r *policyState) weight(o *place) int64 { return int64(max(1, r.Peers[o.peer].Weight)) }

// maxPlacesInMessage is how many places a message lists by name.
const maxPlacesInMessage = 3

// joinRefusals joins the first refusals, and counts the remaining ones of total.
func joinRefusals(refusals []string, total int) string {
	refusals = refusals[:min(len(refusals), maxPlacesInMessage)]
	out := strings.Join(refusals, "; ")
	if others := total - len(refusals); others > 0 {
		out += fmt.Sprintf("; and %d others", others)
	}
	return out
}
