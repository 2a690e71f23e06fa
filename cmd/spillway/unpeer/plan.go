package unpeer

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fates says what un-peering means for the pods on the virtual nodes.
type fates struct {
	Total     int          `json:"total"`
	Elsewhere []controlled `json:"elsewhere"` // come back on other nodes
	Lost      []string     `json:"lost"`      // namespace/name of pods that nothing makes again
	Finished  int          `json:"finished"`  // ended already; only their records go

	Pending []drain.StrandedPod `json:"pending,omitempty"` // of those made again: they find no place elsewhere

	Migrations []string `json:"migrations,omitempty"` // namespace/name of those that have moved pods there, or do
}

// controlled counts the pods of one controller.
type controlled struct {
	Controller string `json:"controller"` // kind namespace/name
	Pods       int    `json:"pods"`
}

// judgePods says what un-peering means for pods. Sorted by name.
func judgePods(pods []corev1.Pod) fates {
	f := fates{Total: len(pods), Elsewhere: []controlled{}, Lost: []string{}}
	counts := map[string]int{}
	for i := range pods {
		pod := &pods[i]
		owner := metav1.GetControllerOf(pod)
		switch {
		case podstatus.IsTerminal(pod):
			f.Finished++
		case owner != nil:
			counts[fmt.Sprintf("%s %s/%s", owner.Kind, pod.Namespace, owner.Name)]++
		default:
			f.Lost = append(f.Lost, pod.Namespace+"/"+pod.Name)
		}
	}
	for controller, n := range counts {
		f.Elsewhere = append(f.Elsewhere, controlled{controller, n})
	}
	slices.SortFunc(f.Elsewhere, func(a, b controlled) int { return strings.Compare(a.Controller, b.Controller) })
	sort.Strings(f.Lost)
	return f
}

// refusal says why un-peering is not done without --force; nil when it is.
func (f fates) refusal(peer string) error {
	if len(f.Pending) == 0 {
		return nil
	}
	return console.Problemf("Let them run elsewhere first, for example at home with when: Allowed in their OffloadPolicy; or continue anyway with --force.",
		"%s can run in %s only, and would stay Pending elsewhere: %s (%s)", console.Plural(len(f.Pending), "pod"), peer, f.Pending[0].Pod, f.Pending[0].Reason)
}

// lines tell f to people.
func (f fates) lines() []string {
	if f.Total == 0 {
		return []string{"No pods are on the virtual node."}
	}
	var lines []string
	if len(f.Elsewhere) > 0 {
		total := 0
		parts := make([]string, len(f.Elsewhere))
		for i, c := range f.Elsewhere {
			total += c.Pods
			parts[i] = fmt.Sprintf("%s (%d)", c.Controller, c.Pods)
		}
		lines = append(lines, fmt.Sprintf("%s will be deleted, and their controllers create new ones elsewhere: %s", console.Plural(total, "pod"),
			strings.Join(parts, ", ")))
	}
	if len(f.Lost) > 0 {
		lines = append(lines, fmt.Sprintf("%s without a controller will be lost: %s", console.Plural(len(f.Lost), "pod"), strings.Join(f.Lost, ", ")))
	}
	for _, s := range f.Pending[:min(len(f.Pending), 5)] {
		lines = append(lines, fmt.Sprintf("The next %s would stay Pending: %s", s.Pod, s.Reason))
	}
	if more := len(f.Pending) - 5; more > 0 {
		lines = append(lines, console.Plural(more, "other pod")+" likewise")
	}
	if len(f.Migrations) > 0 {
		lines = append(lines, "New pods of workloads that these Migrations moved there will go where their OffloadPolicy says, or home: "+
			""+console.JoinNames(f.Migrations, 5))
	}
	if f.Finished > 0 {
		lines = append(lines, fmt.Sprintf("%s already ended; their records and logs will go", console.Plural(f.Finished, "pod")))
	}
	return lines
}

// tunnelFate says what un-peering means for the tunnel of p; empty: there is none.
func tunnelFate(p *v1alpha1.Peering, borrowOnly bool) string {
	switch {
	case peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel:
		return ""
	case borrowOnly && p.Spec.Share != nil:
		return "The tunnel stays, as this cluster keeps sharing."
	}
	return "The tunnel goes too: pods of the two clusters will no longer reach each other."
}

// removal is what is to be taken away in one cluster.
type removal struct {
	cluster *cluster.Cluster
	peering *v1alpha1.Peering
	borrow  bool // remove the borrow part
	share   bool // remove the share part
}

// whole says whether nothing of the Peering would be left, so that the object itself is to be deleted.
func (r removal) whole() bool {
	return (r.borrow || r.peering.Spec.Borrow == nil) && (r.share || r.peering.Spec.Share == nil)
}

// patch is the merge patch that takes away the parts, for a Peering of which something stays.
func (r removal) patch() string {
	if r.borrow {
		return `{"spec":{"borrow":null,"api":null}}`
	}
	return `{"spec":{"share":null}}`
}

// end is what is true of the Peering when r is done.
func (r removal) end() string {
	switch {
	case r.whole():
		return "is gone"
	case r.borrow:
		return "no longer borrows"
	}
	return "no longer shares"
}

// finished says whether the controllers are done with r. now is the Peering as it is; nil: it is gone.
func (r removal) finished(now *v1alpha1.Peering) bool {
	if now == nil || now.UID != r.peering.UID {
		return true
	}
	if r.whole() {
		return false
	}
	return !(r.borrow && slices.Contains(now.Finalizers, peerings.FinalizerConsumer)) && !(r.share && slices.Contains(now.Finalizers, peerings.FinalizerProvider))
}

// borrows says whether p borrows, or has stopped and still has its virtual node.
func borrows(p *v1alpha1.Peering) bool {
	return p.Spec.Borrow != nil || slices.Contains(p.Finalizers, peerings.FinalizerConsumer)
}

// removalAtHome is what un-peering takes away at home.
func removalAtHome(home *cluster.Cluster, p *v1alpha1.Peering, borrowOnly bool) removal {
	return removal{cluster: home, peering: p, borrow: borrows(p), share: p.Spec.Share != nil && !borrowOnly}
}

// removalAtPeer is what un-peering takes away at the peer, whose Peering for home is p.
func removalAtPeer(peer *cluster.Cluster, p *v1alpha1.Peering, borrowOnly bool) removal {
	return removal{cluster: peer, peering: p, borrow: borrows(p) && !borrowOnly, share: p.Spec.Share != nil}
}
