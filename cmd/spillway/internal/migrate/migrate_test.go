package migrate

import (
	"bytes"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// renderStatus returns the output of migrate status for a Migration, followed by the error that migrate returns for it.
func renderStatus(t *testing.T, mutate func(*v1alpha1.Migration)) string {
	var text bytes.Buffer
	m := clustertest.Migrated(mutate)
	if err := printMigration(&text, cluster.KubeconfigRef{}, m, clustertest.Ago(0).Time); err != nil {
		t.Fatal(err)
	}
	if err := statusError(cluster.KubeconfigRef{}, m); err != nil {
		text.WriteString("error: " + err.Error() + "\n")
	}
	return text.String()
}

// TestStatus compares the output of migrate status with testdata/status.txtar.
func TestStatus(t *testing.T) {
	golden.Compare(t, "status", map[string]string{
		"status, gating": renderStatus(t, func(*v1alpha1.Migration) {}),
		"status, moving": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationMoving
			m.Status.Message = "step 2 of 3 (50%): 6 of 7 pods are there"
			m.Status.Detail = "6 of 7 pods are there"
		}),
		"status, new": renderStatus(t, func(m *v1alpha1.Migration) { m.Status = v1alpha1.MigrationStatus{} }),
		"status, paused": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationPaused
			m.Status.Message = "paused: step 2 of 3 (50%): 12 % of the requests failed"
			m.Status.Detail = "12 % of the requests failed"
		}),
		"status, paused, older controller": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationPaused
			m.Status.Message = "step 2 of 3 (50%): 12 % of the requests failed"
			m.Status.Detail = ""
		}),
		"status, rolling back": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationRollingBack
			m.Status.Message = "rolls back: 3 of 13 pods are Ready where they were"
			m.Status.Detail = "3 of 13 pods are Ready where they were"
		}),
		"status, rolled back": renderStatus(t,
			func(m *v1alpha1.Migration) {
				m.Status.Phase = v1alpha1.MigrationRolledBack
				m.Status.Message = ""
			}),
		"status, refused": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status = v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationRefused, Message: "no capacity"}
		}),
		"status, completed": renderStatus(t, func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationCompleted
			m.Status.Step = 3
			m.Status.Workloads[0].Moved = 10
		}),
		"status, rollback requested": renderStatus(t,
			func(m *v1alpha1.Migration) {
				m.Status.Phase = v1alpha1.MigrationCompleted
				m.Generation = 2
			}),
	})
}

func TestGenerateName(t *testing.T) {
	named := func(names ...string) (c v1alpha1.WorkloadChoice) {
		for _, name := range names {
			c.Names = append(c.Names, v1alpha1.WorkloadName{Name: name})
		}
		return c
	}

	for want, row := range map[string]struct {
		choice v1alpha1.WorkloadChoice
		peer   string
	}{
		"web-to-cloud":             {named("web"), "cloud"},
		"web-and-2-more-to-home":   {named("web", "b", "c"), ""},
		"shop-to-cloud":            {v1alpha1.WorkloadChoice{All: true}, "cloud"},
		"selection-to-cloud":       {v1alpha1.WorkloadChoice{Selector: &metav1.LabelSelector{}}, "cloud"},
		"taken-to-cloud-3":         {named("taken"), "cloud"},
		"www-example-org-to-cloud": {named("www.example.org"), "cloud"},
	} {
		t.Run(want, func(t *testing.T) {
			taken := func(name string) bool { return name == "taken-to-cloud" || name == "taken-to-cloud-2" }
			if got := generateName(row.choice, "shop", destination{peer: row.peer}, taken); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestPrintProgress_SkipsTheStatusFromBeforeARollback(t *testing.T) {
	m := clustertest.Migrated(func(m *v1alpha1.Migration) {
		m.Spec.Rollback = true
		m.Status.Phase = v1alpha1.MigrationCompleted
		m.Generation = m.Status.ObservedGeneration + 1
	})

	var out bytes.Buffer
	w := &progressWatcher{steps: &console.Steps{W: &out}, home: &cluster.Cluster{}, migration: m}
	w.printProgress(m)
	if out.Len() > 0 {
		t.Errorf("it prints the progress of the move:\n%s", &out)
	}

	m.Status.Phase = v1alpha1.MigrationRollingBack
	m.Status.ObservedGeneration = m.Generation
	w.printProgress(m)
	if out.Len() == 0 {
		t.Error("it does not print the progress of the rollback")
	}
}

func TestAcceptsPods(t *testing.T) {
	for name, row := range map[string]struct {
		condition metav1.ConditionStatus
		edited    bool
		node      corev1.ConditionStatus
		want      bool
	}{
		"ready":                        {metav1.ConditionTrue, false, corev1.ConditionTrue, true},
		"another pool is registered":   {metav1.ConditionUnknown, false, corev1.ConditionTrue, true},
		"the Peering was just edited":  {metav1.ConditionTrue, true, corev1.ConditionTrue, true},
		"the first node is registered": {metav1.ConditionUnknown, false, corev1.ConditionUnknown, false},
		"unreachable":                  {metav1.ConditionFalse, false, corev1.ConditionTrue, false},
		"unreachable, and edited":      {metav1.ConditionFalse, true, corev1.ConditionTrue, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{}
			p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionNodeReady, Status: row.condition}}
			if row.edited {
				p.Generation++
			}
			node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: row.node}}}}
			if got := acceptsPods(p, []*corev1.Node{node}); got != row.want {
				t.Errorf("%s: got %t, want %t", name, got, row.want)
			}
		})
	}
}
