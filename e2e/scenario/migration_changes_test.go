//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestMigrationWithWorkloadChanges changes workloads while they migrate. The expected number of pods must stay Ready.
func TestMigrationWithWorkloadChanges(t *testing.T) {
	s := newScenario(t)
	t.Run("SingleReplicaWithBudget", func(t *testing.T) { s.withT(t).testSingleReplicaWithBudget() })
	t.Run("ScaledToZero", func(t *testing.T) { s.withT(t).testScaledToZero() })
	t.Run("ScaledDown", func(t *testing.T) { s.withT(t).testScaledDown() })
	t.Run("BlockedInOtherNamespace", func(t *testing.T) { s.withT(t).testBlockedInOtherNamespace() })
	t.Run("RollbackOfBrokenRollout", func(t *testing.T) { s.withT(t).testRollbackOfBrokenRollout() })
}

// selectDeployment selects one Deployment by name.
func selectDeployment(name string) v1alpha1.WorkloadChoice {
	return v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: name}}}
}

// testSingleReplicaWithBudget verifies that a budget that protects the only pod does not block a Migration, because the
// replacement starts first.
func (s *scenario) testSingleReplicaWithBudget() {
	history := s.trackPods()
	s.runAtHome("one", 1, "10m")
	_, err := s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns).Create(s.ctx, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: "one"},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MinAvailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "one"}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	s.awaitPlacement(history, "one", 1, 0)
	history.TrackMinReady("one")
	s.migrateWorkloads("one", selectDeployment("one"), v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.awaitMigrationResult("one", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "one", 0, 1)
	if history.MinReady("one") < 1 {
		s.Error("no pod was Ready at some point during the Migration")
	}
}

// awaitMigrationMessage waits until the message of a Migration contains substring.
func (s *scenario) awaitMigrationMessage(migration, substring string) {
	s.Helper()
	s.eventually(shortTimeout, "Migration "+migration+" reports "+substring, func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, migration, getOptions())
		if err == nil && !strings.Contains(m.Status.Message, substring) {
			err = fmt.Errorf("phase is %s, message is %q", m.Status.Phase, m.Status.Message)
		}
		return err
	})
}

// testScaledToZero verifies that a step without pods does not pass, and waits until there are pods again.
func (s *scenario) testScaledToZero() {
	history := s.trackPods()
	s.runAtHome("night", 4, "10m")
	s.migrateWorkloads("night", selectDeployment("night"),
		v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}, Steps: []int32{25, 100}})
	s.setSoak("night", time.Hour) // hold the first step until the pods are gone
	s.awaitMigrationMessage("night", "step 1 of 2")
	s.must(s.scale("night", 0))
	s.awaitMigrationMessage("night", "no pods now")
	s.setSoak("night", time.Second)

	framework.Consistently(s, 3*time.Second, "the Migration waits", func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, "night", getOptions())
		if err == nil && m.Status.Phase == v1alpha1.MigrationCompleted {
			err = errors.New("it has completed without a pod")
		}
		return err
	})

	s.must(s.scale("night", 4))
	s.awaitMigrationResult("night", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "night", 0, 4)
}

// testScaledDown verifies that scaling down during a step removes pods in the peer first, so that the peer's share does
// not grow.
func (s *scenario) testScaledDown() {
	history := s.trackPods()
	s.runAtHome("canary", 8, "10m")
	_, err := s.migrations().Create(s.ctx,
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "canary", Namespace: s.ns}, Spec: v1alpha1.MigrationSpec{
			Workloads: selectDeployment("canary"), To: v1alpha1.Destination{Peer: west}, Steps: []int32{25, 100},
			Gate: v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: time.Hour}},
		}}, metav1.CreateOptions{})
	s.must(err)
	s.awaitPlacement(history, "canary", 6, 2)
	s.must(s.scale("canary", 4))
	s.awaitPlacement(history, "canary", 3, 1)
	s.must(s.migrations().Delete(s.ctx, "canary", metav1.DeleteOptions{}))
}

// testBlockedInOtherNamespace verifies that hanging evictions in one namespace do not block a Migration in another.
func (s *scenario) testBlockedInOtherNamespace() {
	other := *s
	other.ns = s.createNamespace(true)
	other.runAtHome("stuck", 4, "10m")
	s.runAtHome("free", 4, "10m")
	stop, err := framework.HangEvictions(s.ctx, s.consumer.Kube, other.ns)
	s.Cleanup(func() { s.must(stop()) })
	s.must(err)

	toWest := v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}}
	other.migrateWorkloads("stuck", selectDeployment("stuck"), toWest)
	other.awaitMigrationMessage("stuck", "1 of 4 pods are Ready in west") // the pod that it replaces cannot be evicted
	s.migrateWorkloads("free", selectDeployment("free"), toWest)
	s.awaitMigrationResult("free", v1alpha1.MigrationCompleted)
}

// testRollbackOfBrokenRollout rolls back a Migration during the rollout of a version that cannot start in the peer.
func (s *scenario) testRollbackOfBrokenRollout() {
	const replicas = 4
	history := s.trackPods()
	s.runAtHome("shop", replicas, "10m")
	s.migrateWorkloads("shop", selectDeployment("shop"), v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.awaitMigrationResult("shop", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "shop", 0, replicas)
	s.rejectPods("shop")
	history.TrackMinReady("shop")

	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, "shop", types.StrategicMergePatchType,
		[]byte(`{"spec":{"template":{"metadata":{"annotations":{"version":"2"}}}}}`), metav1.PatchOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the new version does not start", func(ctx context.Context) error {
		if _, remote, others := history.CurrentCounts("shop"); others == 0 || remote > replicas {
			return fmt.Errorf("%d pods are Ready in the peer, %d are not Ready", remote, others)
		}
		return nil
	})

	if r := s.spillway(s.ctx, "migrate", "rollback", "shop", "--context", east, "-n", s.ns); r.code != 0 {
		s.Fatalf("rollback: %s", r)
	}

	s.awaitMigrationPhase("shop", v1alpha1.MigrationRolledBack)
	s.awaitPlacement(history, "shop", replicas, 0)
	if minReady := history.MinReady("shop"); minReady < replicas-1 { // the rollout strategy allows one unavailable pod
		s.Errorf("only %d of %d pods were Ready at one point", minReady, replicas)
	}
}

// awaitMigrationPhase waits until a Migration is in the given phase. Unlike awaitMigrationResult, it keeps waiting in
// other final phases.
func (s *scenario) awaitMigrationPhase(name string, want v1alpha1.MigrationPhase) {
	s.Helper()
	s.eventually(longTimeout, fmt.Sprintf("Migration %s is %s", name, want), func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, name, getOptions())
		if err == nil && m.Status.Phase != want {
			err = fmt.Errorf("it is %s: %s", m.Status.Phase, m.Status.Message)
		}
		return err
	})
}
