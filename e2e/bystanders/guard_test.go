//go:build linux

package bystanders

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

//go:embed testdata/registries.yaml
var registryPolicy []byte

// peerWithDeniedGuard peers while an admission policy denies the guard, and then removes the policy.
func (f *fixture) peerWithDeniedGuard(t *testing.T) {
	const denial = "unknown registry"
	home := f.clusters[1]
	if err := home.Apply(t.Context(), registryPolicy); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, stallTimeout, "the policy is enforced", func(ctx context.Context) error {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "probe"},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}}}
		_, err := home.Kube.CoreV1().Pods(lab.SpillwayNamespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if !strings.Contains(fmt.Sprint(err), denial) {
			return fmt.Errorf("creating a pod gives %v", err)
		}
		return nil
	})

	out := f.spillway(t, "peer", "--context", consumerName, "--remote-context", providerName, "--timeout", timeout.String())
	if !strings.Contains(out, denial) || !strings.Contains(out, v1alpha1.LabelGuard) {
		t.Errorf("peer does not report the denial and what to exempt:\n%s", out)
	}
	if err := home.Kube.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(t.Context(), "registries",
		metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	home.awaitGuard(t, corev1.LabelInstanceTypeStable)
	framework.Eventually(t, stallTimeout, "the condition is removed", func(ctx context.Context) error {
		p, err := home.Peerings.Get(ctx, providerName, metav1.GetOptions{})
		if err == nil && meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNodeGuarded) != nil {
			err = fmt.Errorf("the conditions are %v", p.Status.Conditions)
		}
		return err
	})
}

// upgradeGuards runs the controller of version 0.2 at home until its guard is in place, and then the current
// one.
func (f *fixture) upgradeGuards(t *testing.T) {
	ctx := t.Context()
	home := f.clusters[1]
	folder, err := lab.SecondRelease().Build(ctx)
	if errors.Is(err, lab.ErrNoHistory) {
		t.Skip(err)
	}

	kubeconfig, kubeconfigErr := home.SpillwaydKubeconfig(ctx)
	if err := errors.Join(err, kubeconfigErr, home.Component(lab.Spillwayd).Stop(ctx)); err != nil {
		t.Fatal(err)
	}

	previous, err := f.lab.Start(ctx, lab.Process{
		Name: "previous-spillwayd", Path: filepath.Join(folder, lab.Spillwayd),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", consumerName},
	})
	if err != nil {
		t.Fatal(err)
	}

	home.awaitGuard(t, v1alpha1.LabelPeer)
	if err := errors.Join(previous.Stop(ctx), home.Restart(ctx, lab.Spillwayd)); err != nil {
		t.Fatal(err)
	}
	home.awaitGuard(t, corev1.LabelInstanceTypeStable)
}

// awaitGuard waits until there is exactly one guard, with this topology key.
func (c *cluster) awaitGuard(t *testing.T, key string) {
	t.Helper()
	framework.Eventually(t, 2*stallTimeout, "the guard has the topology key "+key, func(ctx context.Context) error {
		guards, err := c.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelGuard})
		if err != nil {
			return err
		}

		var keys []string
		for _, guard := range guards.Items {
			keys = append(keys, guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].TopologyKey)
		}

		if !slices.Equal(keys, []string{key}) {
			return fmt.Errorf("the guards have the keys %v", keys)
		}
		return nil
	})
}
