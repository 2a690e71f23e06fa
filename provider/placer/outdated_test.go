package placer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Each row starts the loop after the rules have changed, as a new leader does.
func TestReplaceOutdated(t *testing.T) {
	withPolicy := func(when v1alpha1.OffloadWhen) policy.Set {
		p := burstPolicy()
		p.Spec.When = when
		return policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil)
	}
	always := withPolicy(v1alpha1.OffloadAlways)

	m := &v1alpha1.Migration{Spec: v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "west"}}}
	m.Status.Phase = v1alpha1.MigrationCompleted
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "web"}}}
	migrated := policy.NewSet(nil, []*v1alpha1.Migration{m})
	placedByMigration := func(pod *corev1.Pod) {
		steered, _ := migrated.Steer(pod)
		pod.Annotations = steered.Annotations
		pod.Spec.Affinity = steered.Affinity
	}

	unchanged := func(*corev1.Pod) {}
	for name, row := range map[string]struct {
		set    policy.Set
		change func(*corev1.Pod)
		writes int
	}{
		"no policy":                 {policy.Set{}, unchanged, 0},
		"a first policy, Always":    {always, unchanged, 1},
		"a first policy, Allowed":   {withPolicy(v1alpha1.OffloadAllowed), unchanged, 1},
		"a first policy, Burst":     {withPolicy(v1alpha1.OffloadBurst), unchanged, 0},
		"a first policy, Never":     {withPolicy(v1alpha1.OffloadNever), unchanged, 0},
		"a Job's pod":               {always, controlledBy("Job"), 2}, // its finalizer goes first
		"a workflow's pod":          {always, controlledBy("Workflow"), 0},
		"no scheduler has tried it": {always, func(pod *corev1.Pod) { pod.Status.Conditions = nil }, 0},
		"its Migration exists":      {migrated, placedByMigration, 0},
		"its Migration was deleted": {policy.Set{}, placedByMigration, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := informertest.NewClientset(webPod("web-0", controlledBy("StatefulSet"), markUnschedulable, row.change))
				writes := recordPodWrites(client, nil)
				policies := &fakePolicies{sets: map[string]policy.Set{"shop": row.set}}
				p, err := New(Config{Client: client, REST: &rest.Config{}, Policies: policies, Log: zap.NewNop()})
				if err != nil {
					t.Fatal(err)
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()

				p.replaceOutdated(ctx)
				if len(*writes) != row.writes || len(client.Actions()) != 1+row.writes {
					t.Errorf("%d requests with the writes %q, want one list and %d writes", len(client.Actions()), *writes, row.writes)
				}
			})
		})
	}
}
