package dashboard

import (
	"cmp"
	"net/url"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	rules "github.com/spillway-dev/spillway/provider/placement/migration"
)

const maxFinishedMigrations = 10

// buildMigrations returns the active Migrations, followed by those that finished last.
func buildMigrations(migrations []v1alpha1.Migration) (all []migration) {
	var finished []*v1alpha1.Migration
	for _, m := range cluster.Pointers(migrations) {
		if migrate.IsFinished(m) {
			finished = append(finished, m)
		} else {
			all = append(all, buildMigration(m))
		}
	}

	slices.SortStableFunc(finished, func(a, b *v1alpha1.Migration) int {
		return cmp.Or(b.Status.CompletionTime, &b.CreationTimestamp).Compare(cmp.Or(a.Status.CompletionTime, &a.CreationTimestamp).Time)
	})
	for _, m := range finished[:min(len(finished), maxFinishedMigrations)] {
		all = append(all, buildMigration(m))
	}
	return all
}

func buildMigration(m *v1alpha1.Migration) migration {
	row := migrate.NewRow(m)
	out := migration{Namespace: row.Namespace, Name: row.Name, To: row.To, Phase: row.Phase, Finished: migrate.IsFinished(m),
		Message: cmp.Or(m.Status.Detail, row.Message), Moved: row.Moved, Pods: row.Pods, Gates: buildGates(m)}
	for i, percent := range row.Steps {
		out.Steps = append(out.Steps, step{percent, stepState(m, int32(i+1))})
	}

	for _, t := range row.Transfers {
		progress := cmp.Or(t.Progress, &v1alpha1.TransferProgress{})
		if t.Reason == "" {
			t.Message = "" // it only repeats the phase
		}
		out.Transfers = append(out.Transfers, transfer{Name: t.Name, PVCs: t.PVCs, Phase: cmp.Or(string(t.Phase), "Pending"),
			CopiedBytes: progress.CopiedBytes, TotalBytes: progress.TotalBytes, Message: t.Message})
	}

	return out
}

// stepState returns the state of the step with the given number. A rollback that the user requested undoes all steps.
func stepState(m *v1alpha1.Migration, number int32) string {
	switch phase := m.Status.Phase; {
	case phase == v1alpha1.MigrationCompleted:
		return "done"
	case number > m.Status.Step, m.Spec.Rollback && (phase == v1alpha1.MigrationRollingBack || phase == v1alpha1.MigrationRolledBack):
		return "pending"
	case number < m.Status.Step:
		return "done"
	case migrate.HasFailed(m):
		return "failed"
	}

	return "current"
}

// buildGates returns the checks of m's gate. The status has one result for all, so a failure is attributed only if
// there is a single check besides the soak.
func buildGates(m *v1alpha1.Migration) []gate {
	spec := m.Spec.Gate
	gates := []gate{{Kind: "Soak", Check: "Ready for " + rules.Soak(&m.Spec).String()}}
	if spec.HTTP != nil {
		check := spec.HTTP.URL
		if u, err := url.Parse(check); err == nil {
			check = u.Redacted()
		}
		gates = append(gates, gate{Kind: "HTTP", Check: check})
	}

	if spec.Prometheus != nil {
		gates = append(gates, gate{Kind: "Prometheus", Check: spec.Prometheus.Query})
	}
	if spec.Job != nil {
		gates = append(gates, gate{Kind: "Job", Check: "from CronJob " + spec.Job.FromCronJob})
	}

	for i := range gates {
		switch {
		case m.Status.Phase == v1alpha1.MigrationCompleted:
			gates[i].State = "passed"
		case m.Status.Phase == v1alpha1.MigrationGating:
			gates[i].State = "checking"
		case meta.IsStatusConditionFalse(m.Status.Conditions, v1alpha1.ConditionGateHolds) && len(gates) <= 2 && i == len(gates)-1:
			gates[i].State = "failed"
		}
	}

	return gates
}
