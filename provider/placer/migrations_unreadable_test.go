package placer

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// A Migration with an unreadable field pauses without moving pods, and resumes when the field is fixed.
func TestPauseIfUnreadable(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	started := metav1.NewTime(now.Add(-time.Minute))
	for name, row := range map[string]struct {
		status v1alpha1.MigrationStatus
		fixed  v1alpha1.MigrationPhase
	}{
		"new": {v1alpha1.MigrationStatus{}, v1alpha1.MigrationPending},
		"in progress": {v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationMoving, StartTime: &started,
			StepTime: &started, Step: 1, Share: 50}, v1alpha1.MigrationMoving},
	} {
		t.Run(name, func(t *testing.T) {
			mg := &v1alpha1.Migration{Spec: v1alpha1.MigrationSpec{Steps: []int32{50, 100}}, Status: row.status}
			if err := v1alpha1.SetUnreadable(mg, map[string]string{"spec.gate.soak": "is wrong"}); err != nil {
				t.Fatal(err)
			}

			var placements []migration.WorkloadPlacement
			mg.Status, placements = migration.Advance(pauseIfUnreadable(mg), migration.View{}, now)
			if mg.Status.Phase != v1alpha1.MigrationPaused || len(placements) > 0 || mg.Status.Share != row.status.Share || mg.Spec.Paused {
				t.Errorf("it does not pause: %+v, %d desired placements", mg.Status, len(placements))
			}

			mg.Annotations = nil
			if fixed, _ := migration.Advance(pauseIfUnreadable(mg), migration.View{}, now); fixed.Phase != row.fixed {
				t.Errorf("phase after the fix = %s", fixed.Phase)
			}
		})
	}
}
