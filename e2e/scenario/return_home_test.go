//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBurstAfterMigration verifies that a workload still bursts after migrating to a peer and back, and that a pod that
// the peer rejects is recreated at home as soon as there is capacity.
func TestBurstAfterMigration(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.createBurstPolicy()
	s.runAtHome("peak", 2, "1")
	choice := v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "peak"}}}
	s.migrateWorkloads("there", choice, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.awaitMigrationResult("there", v1alpha1.MigrationCompleted)
	s.migrateWorkloads("back", choice, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}})
	s.awaitMigrationResult("back", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "peak", 2, 0)

	s.createBallast()
	s.must(s.scale("peak", homeCapacity+1))
	s.awaitPlacement(history, "peak", homeCapacity, 1)

	s.rejectPods("peak")
	s.must(s.scale("peak", homeCapacity+2))
	s.eventually(shortTimeout, "the peer rejects the next pod", func(ctx context.Context) error {
		pods, err := s.listPods(ctx)
		if err != nil {
			return err
		}
		for i := range pods {
			if c := findCondition(&pods[i], "spillway.dev/Offloaded"); c != nil && c.Reason == "RefusedByProvider" {
				return nil
			}
		}
		return fmt.Errorf("none of %d pods reports a rejection", len(pods))
	})
	s.must(s.scale("ballast", 0))
	s.eventually(longTimeout, "all run at home", func(context.Context) error { return checkPlacement(history, "peak", homeCapacity+2, 0) })
}

// TestUnpeerAfterMigration verifies that a migrated workload returns home after unpeering, and that its new pods also
// run at home.
func TestUnpeerAfterMigration(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.runAtHome("guest", 2, "100m")
	s.migrateWorkloads("there", v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "guest"}}},
		v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.awaitMigrationResult("there", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "guest", 0, 2)
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code != 0 || !strings.Contains(r.stdout+r.stderr, s.ns+"/there") {
		t.Fatalf("unpeer does not name the Migration: %s", r)
	}

	s.awaitPlacement(history, "guest", 2, 0)
	s.must(s.scale("guest", 3))
	s.awaitPlacement(history, "guest", 3, 0)
}

// TestFullQuotaBlocksReturn verifies that the pods of a workload with a full quota stay in the peer until the quota
// allows one more pod, and that the policy reports this.
func TestFullQuotaBlocksReturn(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.createBurstPolicy()
	s.createBallast()
	const remote = 2
	s.createSizedDeployment("peak", homeCapacity+remote, "1")
	s.awaitPlacement(history, "peak", homeCapacity, remote)
	quotas := s.consumer.Kube.CoreV1().ResourceQuotas(s.ns)
	quota, err := quotas.Create(s.ctx, &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Name: "small"},
		Spec: corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(homeCapacity+
			remote, resource.DecimalSI)}},
	}, metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the quota counts the pods", func(ctx context.Context) error {
		q, err := quotas.Get(ctx, quota.Name, getOptions())
		if used := q.Status.Used[corev1.ResourcePods]; err == nil && used.Value() < homeCapacity+remote {
			err = fmt.Errorf("it counts %s", used.String())
		}
		return err
	})
	history.TrackMinReady("peak")
	s.must(s.scale("ballast", 0))
	s.eventually(shortTimeout, "the policy names the quota", func(ctx context.Context) error {
		p, err := s.policies().Get(ctx, "peak", getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionComingHome); c == nil ||
			!strings.Contains(c.Message, "ResourceQuota small") {
			return fmt.Errorf("its condition is %v", c)
		}
		return nil
	})
	s.must(checkPlacement(history, "peak", homeCapacity, remote))

	_, err = quotas.Patch(s.ctx, quota.Name, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"hard":{"pods":"%d"}}}`, homeCapacity+remote+1), metav1.PatchOptions{})
	s.must(err)
	s.awaitPlacement(history, "peak", homeCapacity+remote, 0)
	if minReady := history.MinReady("peak"); minReady < homeCapacity+remote {
		s.Errorf("only %d pods were Ready at one point, want at least %d", minReady, homeCapacity+remote)
	}
}

// rejectPods makes the provider's admission reject new pods of an app.
func (s *scenario) rejectPods(app string) {
	s.Helper()
	match := &admissionv1.MatchResources{ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}
	s.validatePods("no-"+app, admissionv1.Create, match, admissionv1.Validation{Expression: "false", Message: "none of these here"})
	s.eventually(shortTimeout, "the admission policy takes effect", func(ctx context.Context) error {
		pod := s.remotePod(app)
		pod.Namespace = metav1.NamespaceDefault
		_, err := s.provider.Kube.CoreV1().Pods(pod.Namespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil {
			return errors.New("a pod is still admitted")
		}
		return nil
	})
}
