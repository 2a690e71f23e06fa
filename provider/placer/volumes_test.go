package placer

import (
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func withOrdinaryEphemeralVolume(pod *corev1.Pod) {
	pod.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{
		Ephemeral: &corev1.EphemeralVolumeSource{VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{}}}}}
}

func TestPlacer_StartsForPendingPods(t *testing.T) {
	affinity := func(pod *corev1.Pod) {
		pod.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname}}}}
	}
	for name, row := range map[string]struct {
		when   v1alpha1.OffloadWhen
		pod    *corev1.Pod
		starts bool
	}{
		"an unschedulable pod":              {v1alpha1.OffloadAllowed, webPod("web", markUnschedulable), false},
		"a new pod with affinity":           {v1alpha1.OffloadAllowed, webPod("web", affinity), false},
		"an unschedulable one":              {v1alpha1.OffloadAllowed, webPod("web", affinity, markUnschedulable), true},
		"one that may not leave":            {v1alpha1.OffloadNever, webPod("web", affinity, markUnschedulable), false},
		"a gated pod":                       {v1alpha1.OffloadAlways, webPod("web", withGate), true},
		"a volume that may keep it pending": {v1alpha1.OffloadAlways, webPod("web", withOrdinaryEphemeralVolume), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := burstPolicy()
				client := informertest.NewClientset()
				rule.Spec.When = row.when
				set := policy.NewSet([]*v1alpha1.OffloadPolicy{rule}, nil).WithVolumes(&volumes.Snapshot{})

				p, err := New(Config{Client: client, REST: &rest.Config{},
					Policies: &fakePolicies{sets: map[string]policy.Set{"shop": set}}, Log: zap.NewNop()})
				if err != nil {
					t.Fatal(err)
				}

				started := make(chan bool, 1)
				go func() { started <- p.waitUntilNeeded(t.Context(), newNotifier()) }()
				synctest.Wait()
				if _, err := client.CoreV1().Pods("shop").Create(t.Context(), row.pod, metav1.CreateOptions{}); err != nil {
					t.Fatal(err)
				}

				synctest.Wait()
				if (len(started) == 1) != row.starts {
					t.Errorf("started: %t", !row.starts)
				}
			})
		})
	}
}

func TestMigrations_PauseForPVCThatCannotFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 4, toWest(50, 100))
		c.until(v1alpha1.MigrationGating)
		for _, pod := range c.pods {
			pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "uploads"}}}}
		}

		snapshot := &volumes.Snapshot{PVCs: []*corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Namespace: "shop",
			Name: "uploads"}}}}
		c.rules = func(m *v1alpha1.Migration) policy.Set {
			return policy.NewSet(nil, []*v1alpha1.Migration{m}).WithVolumes(snapshot)
		}
		c.expectStalled(v1alpha1.MigrationPaused, "PVC uploads cannot follow")
	})
}
