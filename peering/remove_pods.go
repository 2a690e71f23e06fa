package peering

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/evacuation"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// The pause after a pass without progress is a multiple of its duration, within limits. A pass reads from the API
	// server, and a budget can hold pods for days.
	evacuationPauseFactor = 5
	minEvacuationPause    = time.Second
	maxEvacuationPause    = 30 * time.Second

	// maxListedHolds is how many causes the PodsRemoved condition names.
	maxListedHolds = 5
)

// evacuationPass is the last pass for a Peering.
type evacuationPass struct {
	options evacuation.Options
	result  evacuation.Result
	expires time.Time
}

// evacuate removes the pods that may leave p's peer now, unless the last pass is recent.
func (c *Controller) evacuate(ctx context.Context, p *v1alpha1.Peering, usable bool) (evacuationPass, error) {
	if p.Annotations[v1alpha1.AnnotationForceRemoval] == v1alpha1.ForceRemovalImmediate {
		return evacuationPass{}, nil // VirtualNodes.Remove deletes all pods
	}

	_, running := c.cfg.Nodes.State(p.Name) // only a running node stops twins
	options := evacuationOptions(p, usable && running)
	start := time.Now()
	if last := c.evacuations[p.Name]; last.options == options && start.Before(last.expires) {
		return last, nil
	}
	if !c.cfg.Policies.Synced() {
		return evacuationPass{}, fmt.Errorf("remove the pods of peer %s: the policy cache has not synced yet", p.Name)
	}

	evacuator := evacuation.Evacuator{Client: c.cfg.Client, Policies: c.cfg.Policies.Set, Namespace: c.cfg.Nodes.Namespace}
	result, err := evacuator.Pass(ctx, options, serverclock.Home.Now())
	if err != nil {
		return evacuationPass{}, err
	}

	pause := min(max(evacuationPauseFactor*time.Since(start), minEvacuationPause), maxEvacuationPause)
	if result.Progressed {
		pause = minEvacuationPause
	}

	c.evacuations[p.Name] = evacuationPass{options, result, time.Now().Add(pause)}
	return c.evacuations[p.Name], nil
}

func evacuationOptions(p *v1alpha1.Peering, reachable bool) evacuation.Options {
	forced := p.Annotations[v1alpha1.AnnotationForceRemoval] == "true"
	givenUp := !reachable && p.Annotations[v1alpha1.AnnotationAbandonVolumes] == "true"
	return evacuation.Options{Peer: p.Name, Unreachable: !reachable, Force: forced || givenUp}
}

// reportPods sets or removes the PodsRemoved condition. After a write, p is outdated.
func (c *Controller) reportPods(ctx context.Context, p *v1alpha1.Peering, pass evacuationPass) (written bool, err error) {
	abandonsTwins := pass.options.Unreachable && pass.result.Left > 0
	if len(pass.result.Held) == 0 && !abandonsTwins {
		return awaitsPods(p), c.clearRemovalCondition(ctx, p, v1alpha1.ConditionPodsRemoved)
	}

	status := p.Status.DeepCopy()
	if p.Spec.Borrow != nil {
		c.reportAccess(ctx, p, status, &observation{}) // the tunnel stays up for as long as this takes
	}

	blocked := podsRemovedCondition(pass)
	setCondition(&status.Conditions, v1alpha1.ConditionPodsRemoved, blocked, p.Generation)
	if p.DeletionTimestamp != nil && !awaitsVolumes(p) {
		setCondition(&status.Conditions, v1alpha1.ConditionReady, blocked, p.Generation)
	}
	return !equality.Semantic.DeepEqual(&p.Status, status), c.status.write(ctx, p, status)
}

// awaitsPods reports whether reportPods has found pods that may not leave yet.
func awaitsPods(p *v1alpha1.Peering) bool {
	return meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionPodsRemoved) != nil
}

// podsRemovedCondition says what holds the pods. It advises the annotation, because `unpeer --force` of 0.4 does not
// set it.
func podsRemovedCondition(pass evacuationPass) conditionState {
	parts := describeHolds(pass.result.Held)
	reason := v1alpha1.ReasonPodsInPeer
	effect := "to delete pods whose replacements cannot start, in spite of their budgets"
	if pass.options.Unreachable {
		parts = slices.Insert(parts, 0, "the peer does not respond or no longer shares with this cluster, so its pods cannot be stopped")
		reason = v1alpha1.ReasonPodsUnreachable
		effect = "to replace them all, although they may then run twice"
	}

	forceHelps := pass.result.IsStuck() || (pass.options.Unreachable && len(pass.result.Held) > 0)
	if forceHelps && !pass.options.Force {
		parts = append(parts, fmt.Sprintf("%s, run kubectl annotate peering %s %s=true", effect, pass.options.Peer, v1alpha1.AnnotationForceRemoval))
	}
	return conditionState{metav1.ConditionFalse, reason, strings.Join(parts, "; ")}
}

// describeHolds returns a clause for each of the first causes, such as "pod shop/web-1 waits for X (3 pods in all)".
func describeHolds(held map[string]string) (clauses []string) {
	byCause := map[string][]string{}
	for pod, cause := range held {
		byCause[cause] = append(byCause[cause], pod)
	}

	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		clause := fmt.Sprintf("pod %s waits for %s", slices.Min(byCause[cause]), cause)
		if count := len(byCause[cause]); count > 1 {
			clause += fmt.Sprintf(" (%d pods in all)", count)
		}
		clauses = append(clauses, clause)
	}

	if more := len(clauses) - maxListedHolds; more > 0 {
		return append(clauses[:maxListedHolds], fmt.Sprintf("and %d more", more))
	}
	return clauses
}
