package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/state"
)

// gatherPortability finds what the pod lacks in the peers that it runs or may run in. It reads no Secret.
func (f *podFacts) gatherPortability(live *state.Live, targets []state.Target, configMaps map[string]map[string]string) {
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

func (s PodReport) printWarnings(text *strings.Builder) {
	if len(s.Warnings) > 0 {
		fmt.Fprint(text, "\nDifferences in peers\n")
	}
	for _, w := range s.Warnings {
		writeField(text, w.Reason, "the pod %s", w.Message)
		writeField(text, "", "%s", w.Action)
	}
}
