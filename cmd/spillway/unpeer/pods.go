package unpeer

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	semver "k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	podremoval "github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// maxListedPods is how many pods or budgets a message names.
const maxListedPods = 20

// IsUnreachable reports whether a consumer cannot stop its twins, according to its Peering, which may be nil, and the
// virtual nodes of that peer. The CLI's own route to the peer says nothing about that.
func IsUnreachable(p *v1alpha1.Peering, nodes []corev1.Node) bool {
	if p == nil {
		return true
	}
	if blocked := peerings.Condition(p, v1alpha1.ConditionPodsRemoved); blocked != nil {
		return blocked.Reason == v1alpha1.ReasonPodsUnreachable
	}

	mayAnswer := func(node corev1.Node) bool {
		return !slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue
		})
	}
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, mayAnswer)
}

// StatefulPods returns the namespace/name of the pods that must not run twice. A pod whose volume is discarded has been
// given up with it.
func StatefulPods(pods []corev1.Pod, discarded []transfers.Blocker) []string {
	return unfinishedPods(slices.DeleteFunc(slices.Clone(pods), func(pod corev1.Pod) bool {
		return !podremoval.IsStatefulSetPod(&pod) || drain.UsesVolume(&pod, discarded)
	}))
}

// unfinishedPods returns the sorted namespace/name of the pods that are not terminal.
func unfinishedPods(pods []corev1.Pod) (names []string) {
	for _, pod := range cluster.Pointers(pods) {
		if !podstatus.IsTerminal(pod) {
			names = append(names, pod.Namespace+"/"+pod.Name)
		}
	}

	slices.Sort(names)
	return names
}

// BudgetNotes names the PodDisruptionBudgets of a peer's pods, as far as they can be read, and says whether the
// installed controller respects them.
func BudgetNotes(ctx context.Context, c *cluster.Cluster, peer string, pods []corev1.Pod) []string {
	live := c.Read(ctx)
	names := sets.New[string]()
	for _, pod := range cluster.Pointers(pods) {
		budgets, _ := state.List[policyv1.PodDisruptionBudget](live, "PodDisruptionBudgets", pod.Namespace,
			c.Kube.PolicyV1().PodDisruptionBudgets(pod.Namespace).List, metav1.ListOptions{})
		for _, name := range placement.MatchingPDBs(state.Values(budgets), pod.Labels) {
			names.Insert(pod.Namespace + "/" + name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	list := console.JoinNames(sets.List(names), maxListedPods)
	installed, err := semver.ParseGeneric(cluster.InstalledVersion(ctx, c))
	if err == nil && installed.LessThan(semver.MajorMinor(0, 5)) {
		return []string{fmt.Sprintf("Spillway %s deletes all pods at once, in spite of the PodDisruptionBudgets %s. To respect them, first run: %s",
			installed, list, c.Ref().Spillway("drain", peer))}
	}
	return []string{"These PodDisruptionBudgets can delay the removal: " + list}
}

// podsOn returns the pods on virtual nodes, except guards and pods of DaemonSets.
func podsOn(ctx context.Context, c *cluster.Cluster, nodes []corev1.Node) (bound []corev1.Pod, err error) {
	for _, node := range nodes {
		pods, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OffloadedTo(node.Name))
		if err != nil {
			return nil, cluster.WrapError(c, "list the pods on node "+node.Name, err)
		}
		bound = append(bound, slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool { return cluster.IsDaemonSetPod(&pod) })...)
	}
	return bound, nil
}

// offloaded returns the virtual nodes that r removes, and their pods.
func (r removal) offloaded(ctx context.Context) ([]corev1.Node, []corev1.Pod, error) {
	nodes, err := cluster.VirtualNodes(ctx, r.cluster, r.peering.Name)
	if err != nil {
		return nil, nil, err
	}

	pods, err := podsOn(ctx, r.cluster, nodes)
	return nodes, pods, err
}

// recordUnstoppedPods records the pods of a removal without a controller, which stops no twin.
func (u *Run) recordUnstoppedPods(ctx context.Context, r removal) error {
	if !r.borrow || r.cluster != u.Home {
		return nil
	}

	_, pods, err := r.offloaded(ctx)
	u.podImpact.KeepRunning = unfinishedPods(pods)
	return err
}

// releasePods lifts the holds on pods that the user has given up. The removal must have started, because the controller
// takes the annotation off a Peering that borrows.
func (u *Run) releasePods(ctx context.Context, r removal) error {
	forced := u.Options.Force || u.Options.ForcePods
	switch {
	case !r.borrow, r.peering.Annotations[v1alpha1.AnnotationForceRemoval] == v1alpha1.ForceRemovalImmediate:
		return nil
	case r.cluster != u.Home: // a provider does not wait for the budgets of its tenant
		return annotateForce(ctx, r, v1alpha1.ForceRemovalImmediate)
	case forced:
		if err := annotateForce(ctx, r, "true"); err != nil {
			return err
		}
	}
	return u.deletePodsOfDiscardedVolumes(ctx, r)
}

func annotateForce(ctx context.Context, r removal, value string) error {
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:%q}}}`, r.peering.UID, v1alpha1.AnnotationForceRemoval, value)
	_, err := r.cluster.Peerings.Patch(ctx, r.peering.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cluster.WrapError(r.cluster, "annotate Peering "+r.peering.Name, err)
}

// discardedVolumes returns the volumes in p's peer that --discard-volumes gives up.
func (u *Run) discardedVolumes(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) ([]transfers.Blocker, error) {
	if !u.Options.DiscardVolumes {
		return nil, nil
	}
	return transfers.AtConsumer(ctx, c, p.Name)
}

// deletePodsOfDiscardedVolumes deletes pods for which the controller would wait forever, because they can run nowhere
// else. Movers end with their transfers.
func (u *Run) deletePodsOfDiscardedVolumes(ctx context.Context, r removal) error {
	discarded, err := u.discardedVolumes(ctx, r.cluster, r.peering)
	if err != nil || len(discarded) == 0 {
		return err
	}

	nodes, pods, err := r.offloaded(ctx)
	if err != nil {
		return err
	}
	if err := Cordon(ctx, r.cluster, nodes); err != nil {
		return err
	}

	method := podremoval.Delete
	if IsUnreachable(r.peering, nodes) {
		method = podremoval.ForceDelete
	}

	for _, pod := range cluster.Pointers(pods) {
		if pod.Labels[v1alpha1.LabelVolumeTransfer] != "" || !drain.UsesVolume(pod, discarded) {
			continue
		}
		if err := removePod(ctx, r.cluster, pod, method); err != nil {
			return err
		}
	}
	return nil
}
