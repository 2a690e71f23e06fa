package uninstall

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/unpeer"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// findHeldPods finds the budgets of the offloaded pods, and the pods that would run twice.
func (u *uninstallRun) findHeldPods(ctx context.Context, t *inventory) error {
	if len(t.Offloaded) == 0 {
		return nil
	}

	alive, _, err := cluster.ControllerAlive(ctx, u.home, true)
	if err != nil {
		return err
	}

	for _, peer := range t.offloadPeers {
		// checkSafe lets the transferred volumes pass only if they are discarded.
		stateful := unpeer.StatefulPods(t.pods[peer], t.Transferred)
		t.stateful = append(t.stateful, stateful...)

		nodes := slices.DeleteFunc(slices.Clone(t.nodes), func(node corev1.Node) bool { return node.Labels[v1alpha1.LabelPeer] != peer })
		if !alive || unpeer.IsUnreachable(peerings.Find(t.peerings, peer), nodes) {
			t.RunTwice = append(t.RunTwice, stateful...)
		}
		if alive {
			t.notes = append(t.notes, unpeer.BudgetNotes(ctx, u.home, peer, t.pods[peer])...)
		}
	}

	if !alive {
		t.notes = append(t.notes, "No controller is running, so the pods in peers are deleted at once, in spite of PodDisruptionBudgets.")
	}
	return nil
}

// directPodsHome makes home the only place for replacements: it cordons all virtual nodes, and changes when: Always to
// Allowed. Deleting the policies this early would close their namespaces to pods that still serve in a peer.
func (u *uninstallRun) directPodsHome(ctx context.Context) error {
	if len(u.found.Offloaded) == 0 {
		return nil
	}

	live := u.home.Read(ctx).Required()
	policies, _ := live.Policies(metav1.NamespaceAll)
	if err := live.Err(); err != nil {
		return err
	}

	u.steps.Changed = true
	patch := fmt.Appendf(nil, `{"spec":{"when":%q}}`, v1alpha1.OffloadAllowed)
	for _, p := range policies {
		if p.Spec.When != v1alpha1.OffloadAlways {
			continue
		}

		_, err := u.home.Policies(p.Namespace).Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: install.ManagerInstall})
		if err != nil && !apierrors.IsNotFound(err) {
			return cluster.WrapError(u.home, "change OffloadPolicy "+p.Namespace+"/"+p.Name, err)
		}
		u.steps.Note("OffloadPolicy %s/%s now has when: Allowed, so that its pods can come home.", p.Namespace, p.Name)
	}

	return unpeer.Cordon(ctx, u.home, u.found.nodes)
}

// deletePolicies deletes OffloadPolicies and Migrations while the controller can still remove its scheduling gate from
// pods.
func (u *uninstallRun) deletePolicies(ctx context.Context) error {
	live := u.home.Read(ctx).Required()
	policies, _ := live.Policies(metav1.NamespaceAll)
	migrations, _ := live.Migrations(metav1.NamespaceAll)
	if live.Err() != nil {
		return live.Err()
	}

	for _, p := range policies {
		if err := u.checkDelete("OffloadPolicy "+p.Name, u.home.Policies(p.Namespace).Delete(ctx, p.Name, metav1.DeleteOptions{})); err != nil {
			return err
		}
	}

	for _, m := range migrations {
		if err := u.checkDelete("Migration "+m.Name, u.home.Migrations(m.Namespace).Delete(ctx, m.Name, metav1.DeleteOptions{})); err != nil {
			return err
		}
	}

	total := len(policies) + len(migrations)
	if total == 0 {
		return nil
	}
	return u.steps.Run("policies and Migrations are gone", func() (string, error) { return fmt.Sprint(total), u.waitForUngatedPods(ctx) })
}

// waitForUngatedPods waits until no pod has Spillway's scheduling gate. Pods that keep it are recorded as leftovers,
// because nothing will remove it later.
func (u *uninstallRun) waitForUngatedPods(ctx context.Context) error {
	gateCtx, cancel := context.WithTimeout(ctx, ungateTimeout)
	defer cancel()

	var gated []string
	err := wait.PollUntilContextCancel(gateCtx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending"})
		if err != nil {
			return false, nil
		}

		gated = gated[:0]
		for i := range pods.Items {
			if slices.ContainsFunc(pods.Items[i].Spec.SchedulingGates,
				func(g corev1.PodSchedulingGate) bool { return g.Name == v1alpha1.GatePlacement }) {
				gated = append(gated, pods.Items[i].Namespace+"/"+pods.Items[i].Name)
			}
		}
		return len(gated) == 0, nil
	})
	if err != nil && ctx.Err() == nil && len(gated) > 0 {
		u.leftovers = append(u.leftovers,
			fmt.Sprintf("These pods still wait for Spillway; delete them, and their controllers create others: %s",
				console.JoinMessages(gated)))
	}

	return cluster.WrapError(u.home, "wait for pods to be placed", ctx.Err())
}

// recreatePendingPods deletes the Pending pods that Spillway directed to a peer, because their scheduling constraints
// are immutable. Their controllers create replacements that can run at home. Pods without a controller are recorded as
// leftovers.
func (u *uninstallRun) recreatePendingPods(ctx context.Context) (string, error) {
	pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{FieldSelector: "status.phase=Pending,spec.nodeName="})
	if err != nil {
		return "", cluster.WrapError(u.home, "list Pending pods", err)
	}

	deleted := 0
	bare := []string(nil)
	for i := range pods.Items {
		pod := &pods.Items[i]
		if pod.Annotations[v1alpha1.AnnotationPolicy] == "" && !migration.Placed(pod) {
			continue
		}
		if metav1.GetControllerOfNoCopy(pod) == nil {
			bare = append(bare, pod.Namespace+"/"+pod.Name)
			continue
		}

		err := eviction.Remove(ctx, u.home.Kube, removal.Step{Pod: pod, Method: removal.Delete})
		if err := u.checkDelete("pod "+pod.Namespace+"/"+pod.Name, err); err != nil {
			return "", err
		}
		deleted++
	}

	if len(bare) > 0 {
		u.leftovers = append(u.leftovers,
			"These pods wait for a peer and have no controller; create them again yourself: "+console.JoinMessages(bare))
	}
	if deleted == 0 {
		return "", nil
	}
	return console.Plural(deleted, "pod") + " recreated at home", nil
}
