package unpeer

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// podImpact is the effect of unpeering on the pods of the virtual nodes.
type podImpact struct {
	Total     int              `json:"total"`
	Recreated []controllerPods `json:"elsewhere"` // pods that their controllers recreate on other nodes
	Lost      []string         `json:"lost"`      // namespace/name of pods without a controller
	Finished  int              `json:"finished"`  // terminal pods; only their objects and logs are deleted

	Pending []drain.StrandedPod `json:"pending,omitempty"` // subset of Recreated whose replacements could not run elsewhere

	// KeepRunning has the namespace/name of the pods that cannot be stopped, because the peer is unreachable.
	KeepRunning []string `json:"keepRunning,omitempty"`
	stateful    []string // pods of StatefulSets, except those whose volumes are discarded

	Migrations []string `json:"migrations,omitempty"` // namespace/name of the Migrations whose destination is the peer
}

// controllerPods counts the pods of one controller.
type controllerPods struct {
	Controller string `json:"controller"` // kind namespace/name
	Pods       int    `json:"pods"`
}

// predictPodImpact classifies pods. The lists are sorted by name.
func predictPodImpact(pods []corev1.Pod) podImpact {
	f := podImpact{Total: len(pods), Recreated: []controllerPods{}, Lost: []string{}}
	counts := map[string]int{}
	for i := range pods {
		pod := &pods[i]
		kind, name, replaced := placement.ControllerOf(pod)
		switch {
		case podstatus.IsTerminal(pod):
			f.Finished++
		case replaced:
			counts[fmt.Sprintf("%s %s/%s", kind, pod.Namespace, name)]++
		default:
			f.Lost = append(f.Lost, pod.Namespace+"/"+pod.Name)
		}
	}

	for controller, n := range counts {
		f.Recreated = append(f.Recreated, controllerPods{controller, n})
	}

	slices.SortFunc(f.Recreated, func(a, b controllerPods) int { return strings.Compare(a.Controller, b.Controller) })
	sort.Strings(f.Lost)
	return f
}

// checkSafe returns an error if unpeering requires --force.
func (f podImpact) checkSafe(peer string) error {
	if len(f.KeepRunning) > 0 && len(f.stateful) > 0 {
		return console.Problemf("Wait until the peer answers; or make sure that these pods have stopped, and continue with --force.",
			"%s is unreachable, so %s of StatefulSets would run twice: %s", peer, console.Plural(len(f.stateful), "pod"),
			console.JoinNames(f.stateful, maxListedPods))
	}
	if len(f.Pending) == 0 {
		return nil
	}
	return console.Problemf("Let them run elsewhere first, for example at home with when: Allowed in their OffloadPolicy, or with spillway migrate --volumes if they have PVCs; "+
		"or continue anyway with --force.",
		"%s can run in %s only, and would stay Pending elsewhere: %s (%s)", console.Plural(len(f.Pending), "pod"), peer,
		f.Pending[0].Pod, f.Pending[0].Reason)
}

// lines returns the impact as text.
func (f podImpact) lines() []string {
	if f.Total == 0 {
		return []string{"No pods are on the virtual node."}
	}

	var lines []string
	if len(f.Recreated) > 0 {
		total := 0
		parts := make([]string, len(f.Recreated))
		for i, c := range f.Recreated {
			total += c.Pods
			parts[i] = fmt.Sprintf("%s (%d)", c.Controller, c.Pods)
		}
		lines = append(lines, fmt.Sprintf("%s will be deleted and recreated elsewhere: %s", console.Plural(total, "pod"),
			strings.Join(parts, ", ")))
	}

	if len(f.Lost) > 0 {
		lines = append(lines, fmt.Sprintf("%s without a controller will be lost: %s", console.Plural(len(f.Lost), "pod"),
			strings.Join(f.Lost, ", ")))
	}

	if len(f.KeepRunning) > 0 {
		lines = append(lines, f.keepRunningLine())
	}

	for _, s := range f.Pending[:min(len(f.Pending), 5)] {
		lines = append(lines, fmt.Sprintf("The replacement of %s would stay Pending: %s", s.Pod, s.Reason))
	}

	if more := len(f.Pending) - 5; more > 0 {
		lines = append(lines, console.Plural(more, "other pod")+" would also stay Pending")
	}
	if len(f.Migrations) > 0 {
		lines = append(lines, "New pods of workloads that these Migrations moved there will follow their OffloadPolicy, or run at home: "+
			console.JoinNames(f.Migrations, 5))
	}
	if f.Finished > 0 {
		lines = append(lines, fmt.Sprintf("%s already terminated; their objects and logs will be deleted",
			console.Plural(f.Finished, "pod")))
	}

	return lines
}

func (f podImpact) keepRunningLine() string {
	return fmt.Sprintf("%s cannot be stopped from here, and may keep running in the peer until its Peering is removed too: %s",
		console.Plural(len(f.KeepRunning), "pod"), console.JoinNames(f.KeepRunning, maxListedPods))
}

// tunnelImpact describes the effect of unpeering on p's tunnel. It returns "" if p has none.
func tunnelImpact(p *v1alpha1.Peering, borrowOnly bool) string {
	switch {
	case peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel:
		return ""
	case borrowOnly && p.Spec.Share != nil:
		return "The tunnel stays, as this cluster keeps sharing."
	}
	return "The tunnel is removed too: pods of the two clusters will no longer reach each other."
}

// removal is the part of a Peering to remove in one cluster.
type removal struct {
	cluster *cluster.Cluster
	peering *v1alpha1.Peering
	borrow  bool // remove the borrow part
	share   bool // remove the share part
}

// deletesPeering reports whether no part of the Peering would remain, so that the object itself is deleted.
func (r removal) deletesPeering() bool {
	return (r.borrow || r.peering.Spec.Borrow == nil) && (r.share || r.peering.Spec.Share == nil)
}

// patch returns the merge patch for a removal that keeps the Peering.
func (r removal) patch() string {
	if r.borrow {
		return `{"spec":{"borrow":null,"api":null}}`
	}
	return `{"spec":{"share":null}}`
}

// goal describes the Peering after r, for the name of a step.
func (r removal) goal() string {
	switch {
	case r.deletesPeering():
		return "is gone"
	case r.borrow:
		return "no longer borrows"
	}
	return "no longer shares"
}

// isFinished reports whether the controllers have completed r. latest is the current Peering, or nil if it is gone.
func (r removal) isFinished(latest *v1alpha1.Peering) bool {
	if latest == nil || latest.UID != r.peering.UID {
		return true
	}
	if r.deletesPeering() {
		return false
	}
	return !(r.borrow && slices.Contains(latest.Finalizers, peerings.FinalizerConsumer)) &&
		!(r.share && slices.Contains(latest.Finalizers, peerings.FinalizerProvider))
}

// isBorrowing reports whether p borrows, or has stopped borrowing but still has its virtual node.
func isBorrowing(p *v1alpha1.Peering) bool {
	return p.Spec.Borrow != nil || slices.Contains(p.Finalizers, peerings.FinalizerConsumer)
}

// removalAtHome returns the removal for the home cluster.
func removalAtHome(home *cluster.Cluster, p *v1alpha1.Peering, borrowOnly bool) removal {
	return removal{cluster: home, peering: p, borrow: isBorrowing(p), share: p.Spec.Share != nil && !borrowOnly}
}

// removalAtPeer returns the removal for the peer, whose Peering for the home cluster is p.
func removalAtPeer(peer *cluster.Cluster, p *v1alpha1.Peering, borrowOnly bool) removal {
	return removal{cluster: peer, peering: p, borrow: isBorrowing(p) && !borrowOnly, share: p.Spec.Share != nil}
}
