package uninstall

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// dropPolicies deletes policies and Migrations while the controller can still let go of the pods that wait for it.
func (u *uninstallRun) dropPolicies(ctx context.Context) error {
	policies, err := u.home.Policies(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(u.home, "list OffloadPolicies", err)
	}
	migrations, errMigrations := u.home.Migrations(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if errMigrations != nil && !apierrors.IsNotFound(errMigrations) {
		return cluster.WrapError(u.home, "list Migrations", errMigrations)
	}
	total := 0
	if err == nil {
		for i := range policies.Items {
			p := &policies.Items[i]
			total++
			if err := u.deleted("OffloadPolicy "+p.Name, u.home.Policies(p.Namespace).Delete(ctx, p.Name, metav1.DeleteOptions{})); err != nil {
				return err
			}
		}
	}
	if errMigrations == nil {
		for i := range migrations.Items {
			m := &migrations.Items[i]
			total++
			if err := u.deleted("Migration "+m.Name, u.home.Migrations(m.Namespace).Delete(ctx, m.Name, metav1.DeleteOptions{})); err != nil {
				return err
			}
		}
	}
	if total == 0 {
		return nil
	}
	return u.steps.Run("policies and Migrations are gone", func() (string, error) { return fmt.Sprint(total), u.awaitNoGates(ctx) })
}

// awaitNoGates waits until no pod waits for the controller to place it; what still does is told, since nobody will.
func (u *uninstallRun) awaitNoGates(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, letGo)
	defer cancel()
	var held []string
	err := wait.PollUntilContextCancel(short, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending"})
		if err != nil {
			return false, nil
		}
		held = held[:0]
		for i := range pods.Items {
			if slices.ContainsFunc(pods.Items[i].Spec.SchedulingGates, func(g corev1.PodSchedulingGate) bool { return g.Name == v1alpha1.GatePlacement }) {
				held = append(held, pods.Items[i].Namespace+"/"+pods.Items[i].Name)
			}
		}
		return len(held) == 0, nil
	})
	if err != nil && ctx.Err() == nil && len(held) > 0 {
		u.remains = append(u.remains, fmt.Sprintf("These pods still wait for Spillway; delete them, and their controllers create others: %s", console.JoinMessages(held)))
	}
	return cluster.WrapError(u.home, "wait for pods to be placed", ctx.Err())
}

// renewSteered has the controllers of pods that Spillway sent to a peer, and that wait for one, make others, which go where home has room: what
// it wrote into a pod nobody can take out again. Those without a controller are told.
func (u *uninstallRun) renewSteered(ctx context.Context) (string, error) {
	pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending,spec.nodeName="})
	if err != nil {
		return "", cluster.WrapError(u.home, "list pods that wait", err)
	}
	renewed, bare := 0, []string(nil)
	for i := range pods.Items {
		pod := &pods.Items[i]
		if pod.Annotations[v1alpha1.AnnotationPolicy] == "" && !migration.Placed(pod) {
			continue
		}
		if metav1.GetControllerOfNoCopy(pod) == nil {
			bare = append(bare, pod.Namespace+"/"+pod.Name)
			continue
		}
		err := u.home.Kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: uidOf(pod.UID)})
		if err := u.deleted("pod "+pod.Namespace+"/"+pod.Name, err); err != nil {
			return "", err
		}
		renewed++
	}
	if len(bare) > 0 {
		u.remains = append(u.remains, "These pods wait for a peer and have no controller; create them again yourself: "+console.JoinMessages(bare))
	}
	if renewed == 0 {
		return "", nil
	}
	return console.Plural(renewed, "pod") + " made anew at home", nil
}
