//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestMigrationWithHPAAndGitOps migrates a Deployment that a queue-based autoscaler (as with KEDA) scales and a GitOps
// tool keeps reapplying. The replicas must follow the queue and be split as the step specifies, without a rollout.
func TestMigrationWithHPAAndGitOps(t *testing.T) {
	s := newScenario(t)
	queue, err := framework.NewQueueMetricServer(s.ctx, s.consumer.Kube)
	s.must(err)
	s.Cleanup(func() { s.must(queue.Close(s.ctx)) })
	history := s.trackPods()
	s.runAtHome("worker", 4, "10m")
	queue.Set(4)
	s.createQueueHPA("worker")
	s.startGitOps("worker")

	s.migrateWorkloads("there", selectDeployment("worker"),
		v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}, Steps: []int32{25, 100}})
	s.setSoak("there", time.Hour)
	s.awaitPlacement(history, "worker", 3, 1)
	queue.Set(8)
	s.awaitPlacement(history, "worker", 6, 2)
	queue.Set(4)
	s.awaitPlacement(history, "worker", 3, 1)
	s.must(s.scale("worker", 0)) // as KEDA does for an empty queue; the HPA is inactive at zero replicas
	s.awaitMigrationMessage("there", "no pods now")
	s.must(s.scale("worker", 1))
	s.awaitPlacement(history, "worker", 3, 1)

	s.setSoak("there", time.Second)
	s.awaitMigrationResult("there", v1alpha1.MigrationCompleted)
	queue.Set(6)
	s.awaitPlacement(history, "worker", 0, 6)
	s.expectNoRollout("worker")
}

// setSoak sets the soak time of a Migration's steps.
func (s *scenario) setSoak(migration string, d time.Duration) {
	s.Helper()
	_, err := s.migrations().Patch(s.ctx, migration, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"gate":{"soak":%q}}}`, d), metav1.PatchOptions{})
	s.must(err)
}

// createQueueHPA scales a Deployment to one pod per queue item.
func (s *scenario) createQueueHPA(name string) {
	s.Helper()
	one := resource.MustParse("1")
	metric := autoscalingv2.MetricSpec{Type: autoscalingv2.ExternalMetricSourceType, External: &autoscalingv2.ExternalMetricSource{
		Metric: autoscalingv2.MetricIdentifier{Name: framework.QueueMetric},
		Target: autoscalingv2.MetricTarget{Type: autoscalingv2.AverageValueMetricType, AverageValue: &one},
	}}
	scalers := s.consumer.Kube.AutoscalingV2().HorizontalPodAutoscalers(s.ns)
	_, err := scalers.Create(s.ctx, &autoscalingv2.HorizontalPodAutoscaler{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: autoscalingv2.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv2.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: name},
			MinReplicas:    ptr.To[int32](1), MaxReplicas: 12, Metrics: []autoscalingv2.MetricSpec{metric},
			Behavior: &autoscalingv2.HorizontalPodAutoscalerBehavior{ScaleDown: &autoscalingv2.HPAScalingRules{StabilizationWindowSeconds: ptr.To[int32](0)}},
		},
	}, metav1.CreateOptions{})
	s.must(err)

	s.eventually(longTimeout, "the autoscaler reads the queue", func(ctx context.Context) error {
		h, err := scalers.Get(ctx, name, getOptions())
		if err == nil && !slices.ContainsFunc(h.Status.Conditions, func(c autoscalingv2.HorizontalPodAutoscalerCondition) bool {
			return c.Type == autoscalingv2.ScalingActive && c.Status == "True"
		}) {
			err = fmt.Errorf("its conditions are %+v", h.Status.Conditions)
		}
		return err
	})
}

// startGitOps applies a Deployment's current spec, without replicas, every second until the test ends.
func (s *scenario) startGitOps(name string) {
	s.Helper()
	deployments := s.consumer.Kube.AppsV1().Deployments(s.ns)
	d, err := deployments.Get(s.ctx, name, getOptions())
	s.must(err)
	manifest, err := json.Marshal(map[string]any{
		"apiVersion": "apps/v1", "kind": "Deployment", "metadata": map[string]any{"name": name, "labels": d.Labels},
		"spec": map[string]any{"selector": d.Spec.Selector, "template": d.Spec.Template},
	})
	s.must(err)

	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			_, err := deployments.Patch(ctx, name, types.ApplyPatchType, manifest,
				metav1.PatchOptions{FieldManager: "git", Force: ptr.To(true)})
			if err != nil && ctx.Err() == nil {
				s.Errorf("apply Deployment %s: %v", name, err)
			}
		}, time.Second)
	}()

	s.Cleanup(func() {
		cancel()
		<-done
	})
}

// expectNoRollout fails the test if a Deployment has more than one ReplicaSet, or any field managed by Spillway.
func (s *scenario) expectNoRollout(name string) {
	s.Helper()
	sets, err := s.consumer.Kube.AppsV1().ReplicaSets(s.ns).List(s.ctx, metav1.ListOptions{LabelSelector: "app=" + name})
	s.must(err)
	if len(sets.Items) != 1 {
		s.Errorf("%s has %d ReplicaSets, want 1", name, len(sets.Items))
	}

	var d *appsv1.Deployment
	d, err = s.consumer.Kube.AppsV1().Deployments(s.ns).Get(s.ctx, name, getOptions())
	s.must(err)
	for _, f := range d.ManagedFields {
		if strings.Contains(f.Manager, v1alpha1.FieldManager) {
			s.Errorf("%s has written fields of the Deployment: %s", f.Manager, f.FieldsV1)
		}
	}
}
