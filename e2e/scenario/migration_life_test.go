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

// TestMigrationsMeetLife: what people do with a workload while it moves. Its pods are Ready all the time, as many as there should be.
func TestMigrationsMeetLife(t *testing.T) {
	s := begin(t)
	t.Run("OnlyPodWithBudget", func(t *testing.T) { s.at(t).onlyPodWithBudget() })
	t.Run("ScaledToNothing", func(t *testing.T) { s.at(t).scaledToNothing() })
	t.Run("ScaledDown", func(t *testing.T) { s.at(t).scaledDown() })
	t.Run("HeldUpElsewhere", func(t *testing.T) { s.at(t).heldUpElsewhere() })
	t.Run("BrokenThere", func(t *testing.T) { s.at(t).brokenThere() })
}

// only is the choice of one Deployment.
func only(name string) v1alpha1.WorkloadChoice {
	return v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: name}}}
}

// onlyPodWithBudget: a budget that never lets the only pod go is no obstacle, since there are two while it moves.
func (s *scenario) onlyPodWithBudget() {
	seen := s.trail()
	s.atHome("one", 1, "10m")
	_, err := s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns).Create(s.ctx, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: "one"},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MinAvailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "one"}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	s.placed(seen, "one", 1, 0)
	seen.Mark("one")
	s.migrateThese("one", only("one"), v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.phase("one", v1alpha1.MigrationCompleted)
	s.placed(seen, "one", 0, 1)
	if seen.Least("one") < 1 {
		s.Error("the only pod was away while it moved")
	}
}

// says waits until the message of a Migration has some words.
func (s *scenario) says(migration, words string) {
	s.Helper()
	s.eventually(soon, "Migration "+migration+" says "+words, func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, migration, getOptions())
		if err == nil && !strings.Contains(m.Status.Message, words) {
			err = fmt.Errorf("it is %s and says %q", m.Status.Phase, m.Status.Message)
		}
		return err
	})
}

// scaledToNothing: a step in which there are no pods proves nothing, and waits until there are some.
func (s *scenario) scaledToNothing() {
	seen := s.trail()
	s.atHome("night", 4, "10m")
	s.migrateThese("night", only("night"), v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}, Steps: []int32{25, 100}})
	s.soak("night", time.Hour) // the first step lasts until the pods are gone
	s.says("night", "step 1 of 2")
	s.check(s.scale("night", 0))
	s.says("night", "no pods now")
	s.soak("night", time.Second)
	framework.Always(s, 3*time.Second, "it waits", func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, "night", getOptions())
		if err == nil && m.Status.Phase == v1alpha1.MigrationCompleted {
			err = errors.New("it has completed without a pod")
		}
		return err
	})
	s.check(s.scale("night", 4))
	s.phase("night", v1alpha1.MigrationCompleted)
	s.placed(seen, "night", 0, 4)
}

// scaledDown: who scales down in a step takes pods of the peer first, so that its share does not grow.
func (s *scenario) scaledDown() {
	seen := s.trail()
	s.atHome("canary", 8, "10m")
	_, err := s.migrations().Create(s.ctx, &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "canary", Namespace: s.ns}, Spec: v1alpha1.MigrationSpec{
		Workloads: only("canary"), To: v1alpha1.Destination{Peer: west}, Steps: []int32{25, 100}, Gate: v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: time.Hour}},
	}}, metav1.CreateOptions{})
	s.check(err)
	s.placed(seen, "canary", 6, 2)
	s.check(s.scale("canary", 4))
	s.placed(seen, "canary", 3, 1)
	s.check(s.migrations().Delete(s.ctx, "canary", metav1.DeleteOptions{}))
}

// heldUpElsewhere: evictions that hang in one namespace do not hold up what moves in another.
func (s *scenario) heldUpElsewhere() {
	other := *s
	other.ns = s.namespace(true)
	other.atHome("stuck", 4, "10m")
	s.atHome("free", 4, "10m")
	stop, err := framework.HangEvictions(s.ctx, s.consumer.Kube, other.ns)
	s.Cleanup(func() { s.check(stop()) })
	s.check(err)
	there := v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}}
	other.migrateThese("stuck", only("stuck"), there)
	other.says("stuck", "1 of 4 pods are Ready in west") // the one instead of which it runs cannot be evicted
	s.migrateThese("free", only("free"), there)
	s.phase("free", v1alpha1.MigrationCompleted)
}

// brokenThere: the way back works with a new version that does not start in the peer, in the middle of its rollout.
func (s *scenario) brokenThere() {
	const replicas = 4
	seen := s.trail()
	s.atHome("shop", replicas, "10m")
	s.migrateThese("shop", only("shop"), v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.phase("shop", v1alpha1.MigrationCompleted)
	s.placed(seen, "shop", 0, replicas)
	s.refusePods("shop")
	seen.Mark("shop")
	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, "shop", types.StrategicMergePatchType,
		[]byte(`{"spec":{"template":{"metadata":{"annotations":{"version":"2"}}}}}`), metav1.PatchOptions{})
	s.check(err)
	s.eventually(soon, "the new version does not start", func(ctx context.Context) error {
		if _, away, others := seen.Now("shop"); others == 0 || away > replicas {
			return fmt.Errorf("%d are Ready there, %d are not", away, others)
		}
		return nil
	})
	if r := s.spillway(s.ctx, "migrate", "rollback", "shop", "--context", east, "-n", s.ns); r.code != 0 {
		s.Fatalf("rollback: %s", r)
	}
	s.phaseAgain("shop", v1alpha1.MigrationRolledBack)
	s.placed(seen, "shop", replicas, 0)
	if least := seen.Least("shop"); least < replicas-1 { // as its strategy allows
		s.Errorf("%d pods were Ready at the least, of %d", least, replicas)
	}
}

// phaseAgain waits until a Migration that had ended ends another way.
func (s *scenario) phaseAgain(name string, want v1alpha1.MigrationPhase) {
	s.Helper()
	s.eventually(slow, fmt.Sprintf("Migration %s is %s", name, want), func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, name, getOptions())
		if err == nil && m.Status.Phase != want {
			err = fmt.Errorf("it is %s: %s", m.Status.Phase, m.Status.Message)
		}
		return err
	})
}
