package uninstall

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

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

		err := u.home.Kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: uidPrecondition(pod.UID)})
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
