// Package reachability finds the traffic that a pod loses when it runs in a peer: that of cloud load balancers that
// target pod IPs, and that which a network policy allows only at home. Load reads a Snapshot from the API server.
// Everything else is pure, so that Migrations, bursts and the CLI come to the same result.
package reachability

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
)

// maxListed is the number of findings that Summarize spells out.
const maxListed = 5

// Finding is an object that cuts off pods in a peer.
type Finding struct {
	// Problem names the object and what it does.
	Problem string `json:"problem"`
	// Remedy says how to restore the traffic.
	Remedy string `json:"remedy"`
	// Advisory is true if there is no sign that the pods use the lost connection.
	Advisory bool `json:"advisory,omitempty"`
}

// Snapshot is the load balancer and network policy configuration of a cluster. It is read-only. A nil Snapshot has no
// findings.
type Snapshot struct {
	services        map[string][]service            // by namespace
	loadBalancers   map[types.NamespacedName]string // by Service: the load balancer that targets its pod IPs
	namespaceLabels map[string]map[string]string
	labelRules      []rule                    // rules that allow pods by labels
	cidrRules       map[ruleScope][]rule      // rules that allow addresses
	podCIDRs        map[string][]netip.Prefix // by peer, as this cluster sees them
	cilium          bool
	networkPolicies []networkPolicy
	providers       map[string]podcidr.Set // by name
	skipped         []string               // resources that were not read in full
}

// Check returns what would cut off any of the pods in any of the peers. Advisory findings come last.
func (s *Snapshot) Check(pods []*corev1.Pod, peers []string) []Finding {
	if s == nil || len(peers) == 0 {
		return nil
	}
	findings := s.checkPolicies(pods, peers)
	findings = append(findings, s.checkMeaning(pods, peers)...)
	for _, pod := range pods {
		findings = append(findings, s.checkLoadBalancers(pod)...)
	}
	slices.SortFunc(findings, func(a, b Finding) int { return cmp.Compare(a.Problem, b.Problem) })
	blocking, advisory := Split(slices.Compact(findings))
	return append(blocking, advisory...)
}

// Incomplete returns a warning if some resources could not be read, and "" otherwise.
func (s *Snapshot) Incomplete() string {
	if s == nil || len(s.skipped) == 0 {
		return ""
	}
	return "the check of load balancers and network policies is incomplete: cannot list all " + strings.Join(s.skipped, ", ")
}

// Split separates the findings that block a Migration from the advisory ones.
func Split(findings []Finding) (blocking, advisory []Finding) {
	for _, f := range findings {
		if f.Advisory {
			advisory = append(advisory, f)
		} else {
			blocking = append(blocking, f)
		}
	}
	return blocking, advisory
}

// Summarize joins findings into a message of bounded length. Adjacent findings share their remedy.
func Summarize(findings []Finding) string {
	listed := findings[:min(len(findings), maxListed)]
	var parts []string
	for i, f := range listed {
		if i+1 < len(listed) && listed[i+1].Remedy == f.Remedy {
			parts = append(parts, f.Problem)
		} else {
			parts = append(parts, fmt.Sprintf("%s (%s)", f.Problem, f.Remedy))
		}
	}

	if more := len(findings) - len(listed); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}
