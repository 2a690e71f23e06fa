package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gatherPortability finds what the pod lacks in the peers that it runs or may run in. It reads no Secret.
func (f *podFacts) gatherPortability(live *state.Live, targets []state.Target, configMaps map[string]map[string]string) {
	f.gatherGaps(targets)
	if len(targets) == 0 {
		return
	}

	services, _ := live.Services(f.pod.Namespace)
	accounts, _ := live.ServiceAccounts(f.pod.Namespace)
	in := portability.Input{Pod: f.pod, Namespace: f.pod.Namespace, Policy: f.policies.For(f.pod.Labels), Nodes: cluster.Pointers(f.virtualNodes),
		ServiceAccounts: state.Values(accounts), Services: state.Values(services), ConfigMaps: configMaps}
	for _, t := range targets {
		in.Peering = t.Peering
		for _, finding := range portability.Check(in) {
			if !slices.Contains(f.warnings, finding) {
				f.warnings = append(f.warnings, finding)
			}
		}
	}
}

// gatherGaps finds the network policies that cannot follow the pod into its peer, or into those that it may run in.
func (f *podFacts) gatherGaps(targets []state.Target) {
	peers := []string{f.peerName()} // the user may not be allowed to read its Peering
	for _, t := range targets {
		peers = append(peers, t.Peering.Name)
	}

	slices.Sort(peers)
	for _, peer := range slices.Compact(peers) {
		if gap := f.policies.Gap(f.pod, peer); len(gap.Policies) > 0 {
			f.warnings = append(f.warnings, portability.Finding{Reason: portability.ReasonNetworkPolicy, Message: gap.Message(), Action: gap.Advice()})
		}
	}
}

// keptByGap returns a message that names the network policies that keep the pod at home, or "".
func (f podFacts) keptByGap() string {
	_, kept := f.pod.Labels[v1alpha1.LabelKeptAtHome]
	if !kept && f.policies.For(f.pod.Labels) == nil {
		return "" // the pod would not leave anyway
	}
	return f.policies.KeptByGap(f.pod)
}

func (s PodReport) printWarnings(text *strings.Builder) {
	if len(s.Warnings) > 0 {
		fmt.Fprint(text, "\nDifferences in peers\n")
	}
	for _, w := range s.Warnings {
		writeField(text, w.Reason, "the pod %s", w.Message)
		writeField(text, "", "%s", w.Action)
	}
}
