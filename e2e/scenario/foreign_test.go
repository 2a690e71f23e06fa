//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestForeignPod verifies that a pod of the same name in the tenant namespace that Spillway did not create is reported
// and left alone, and that the local pod starts once that pod is deleted.
func TestForeignPod(t *testing.T) {
	s := newScenario(t)
	pods := s.provider.Kube.CoreV1().Pods(s.awaitTenantNamespace(s.ns))
	foreign := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.PodSpec{
		// required of every pod in a tenant namespace
		Containers: remoteSpec().Containers, PriorityClassName: v1alpha1.TenantPriorityClass,
		AutomountServiceAccountToken: new(false),
	}}
	_, err := pods.Create(s.ctx, foreign, metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the foreign pod runs", func(ctx context.Context) error {
		if foreign, err = pods.Get(ctx, "web", getOptions()); err != nil {
			return err
		}
		return checkReady(foreign)
	})

	s.createPod(s.remotePod("web"))
	s.eventually(shortTimeout, "the conflict is reported", func(ctx context.Context) error {
		if err := s.checkNotOffloaded(ctx, "web", "NameTakenAtProvider"); err != nil {
			return err
		}
		return s.checkHasEvent(ctx, "web", "NameTakenAtProvider")
	})
	local, err := s.getPod(s.ctx, "web")
	s.must(err)
	if local.Status.Phase != corev1.PodPending {
		t.Errorf("the local pod is %s, want Pending", local.Status.Phase)
	}
	framework.Consistently(s, 2*time.Second, "the foreign pod is left alone", func(ctx context.Context) error {
		current, err := pods.Get(ctx, "web", getOptions())
		if err == nil && current.ResourceVersion != foreign.ResourceVersion {
			return fmt.Errorf("it was modified: resourceVersion %s, was %s", current.ResourceVersion, foreign.ResourceVersion)
		}
		return err
	})

	s.must(pods.Delete(s.ctx, "web", forceDeleteOptions()))
	s.eventually(longTimeout, "the local pod starts without intervention", func(ctx context.Context) error {
		if local, err = s.getPod(ctx, "web"); err != nil {
			return err
		}
		return checkReady(local)
	})
	if c := findCondition(local, "spillway.dev/Offloaded"); c != nil {
		t.Errorf("a running pod still reports %s: %s", c.Reason, c.Message)
	}
	s.awaitRunning("web")
}
