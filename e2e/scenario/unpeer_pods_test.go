//go:build linux

package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/podhistory"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUnpeerWithBudget verifies that a budget holds the pods of a deleted Peering, even with --force, but not the removal
// of its tenant. Once the budget allows it, the pods come home one at a time.
func TestUnpeerWithBudget(t *testing.T) {
	s := newScenario(t)
	history := s.migrateDatabase()
	budgets := s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns)
	_, err := budgets.Create(s.ctx, &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Name: "quorum"},
		Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}, MaxUnavailable: new(intstr.FromInt32(0))}}, metav1.CreateOptions{})
	s.must(err)
	if r := s.spillway(s.ctx, "peer", "--context", west, "--remote-context", east); r.code != 0 {
		t.Fatalf("peer in the other direction: %s", r)
	}

	history.TrackMinReady("db")
	s.must(s.consumer.Peerings.Delete(s.ctx, west, metav1.DeleteOptions{}))
	s.awaitBlockedOnPods(v1alpha1.ReasonPodsInPeer, "PodDisruptionBudget quorum")
	s.eventually(longTimeout, "unpeer --force names the budget", func(context.Context) error {
		r := s.spillway(s.ctx, "unpeer", "--context", east, west, "--force", "--timeout", "5s")
		if r.code == 0 || !strings.Contains(r.stderr, "waits for PodDisruptionBudget quorum") {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	s.awaitNoTenant()
	s.must(checkPlacement(history, "db", 0, 3))

	_, err = budgets.Patch(s.ctx, "quorum", types.MergePatchType, []byte(`{"spec":{"maxUnavailable":3}}`), metav1.PatchOptions{})
	s.must(err)
	s.awaitPlacement(history, "db", 3, 0)
	if ready := history.MinReady("db"); ready < 2 {
		t.Errorf("Ready pods dropped to %d, want at least 2", ready)
	}

	s.eventually(longTimeout, "the consumer is clean", s.consumer.checkClean)
	if r := s.spillway(s.ctx, "unpeer", "--context", west, east); r.code != 0 {
		t.Errorf("unpeer at the provider: %s", r)
	}
}

// TestUnpeerUnreachableStatefulSet verifies that only --force replaces pods of a StatefulSet whose twins may still run.
func TestUnpeerUnreachableStatefulSet(t *testing.T) {
	s := newScenario(t)
	history := s.migrateDatabase()
	s.Cleanup(func() { s.restoreProvider() })
	s.must(s.provider.Link().Cut(lab.Refuse))
	s.must(s.consumer.Peerings.Delete(s.ctx, west, metav1.DeleteOptions{}))
	s.awaitBlockedOnPods(v1alpha1.ReasonPodsUnreachable, "3 pods in all")
	s.eventually(longTimeout, "the virtual node is NotReady", func(ctx context.Context) error { return s.checkNodeReady(ctx, corev1.ConditionFalse) })

	if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code == 0 || !strings.Contains(r.stderr, "3 pods of StatefulSets would run twice") {
		t.Errorf("unpeer does not refuse: %s", r)
	}

	s.invariants.Waive(invariants.Waiver{Period: invariants.Period{From: time.Now()}, Namespace: s.ns, Peer: west})
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west, "--force"); r.code != 0 || !strings.Contains(r.stdout+r.stderr, "keep running") {
		t.Fatalf("unpeer --force: %s", r)
	}
	s.awaitPlacement(history, "db", 3, 0)
	s.must(s.provider.checkClean(s.ctx)) // the command has reached it through the context that bypasses the link
}

// migrateDatabase runs the three pods of the StatefulSet db in the peer. They may also run at home.
func (s *scenario) migrateDatabase() *podhistory.Recorder {
	s.Helper()
	history := s.trackPods()
	s.createStatefulSet("db", func(spec *appsv1.StatefulSetSpec) { spec.Replicas = new(int32(3)) })
	s.awaitPlacement(history, "db", 3, 0)

	s.migrateWorkloads("there", v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}},
		v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}})
	s.awaitMigrationResult("there", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "db", 0, 3)
	return history
}

// awaitBlockedOnPods waits until the Ready condition of the consumer's Peering has a reason and contains text.
func (s *scenario) awaitBlockedOnPods(reason, text string) {
	s.Helper()
	s.eventually(longTimeout, "the Peering reports "+reason, func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, west, getOptions())
		if err != nil {
			return err
		}

		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
		if c == nil || c.Reason != reason || !strings.Contains(c.Message, text) {
			return fmt.Errorf("its Ready condition is %+v", c)
		}
		return nil
	})
}
