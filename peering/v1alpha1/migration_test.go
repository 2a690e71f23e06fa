package v1alpha1

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// validMigration returns a Migration of one Deployment to a peer, after applying change.
func validMigration(change func(*MigrationSpec)) *Migration {
	m := &Migration{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop"}, Spec: MigrationSpec{
		Workloads: WorkloadChoice{Names: []WorkloadName{{Kind: WorkloadDeployment, Name: "web"}}}, To: Destination{Peer: "cloud"},
	}}
	change(&m.Spec)
	return m
}

// TestMigration has one case per validation rule. Cases with before are updates.
func TestMigration(t *testing.T) {
	schema := newSchema(t, migrationCRD)
	steps := func(s ...int32) func(*MigrationSpec) { return func(m *MigrationSpec) { m.Steps = s } }
	notIncreasing := []string{"spec.steps: steps must increase and end at 100, for example [10, 50, 100]"}
	for name, row := range map[string]struct {
		before, after func(*MigrationSpec)
		want          []string
	}{
		"one Deployment is accepted":           {nil, steps(), nil},
		"increasing steps are accepted":        {nil, steps(10, 50, 100), nil},
		"steps that end early are rejected":    {nil, steps(10, 50), notIncreasing},
		"decreasing steps are rejected":        {nil, steps(50, 10, 100), notIncreasing},
		"a repeated step is rejected":          {nil, steps(10, 10, 100), notIncreasing},
		"no destination is rejected":           {nil, func(m *MigrationSpec) { m.To = Destination{} }, []string{"spec.to: set exactly one of peer and home"}},
		"two destinations are rejected":        {nil, func(m *MigrationSpec) { m.To.Home = true }, []string{"spec.to: set exactly one of peer and home"}},
		"all together with names is rejected":  {nil, func(m *MigrationSpec) { m.Workloads.All = true }, []string{"spec.workloads: set exactly one of names, selector and all"}},
		"no workloads are rejected":            {nil, func(m *MigrationSpec) { m.Workloads = WorkloadChoice{} }, []string{"spec.workloads: set exactly one of names, selector and all"}},
		"a pause is accepted":                  {steps(), func(m *MigrationSpec) { m.Paused = true }, nil},
		"a rollback is accepted":               {steps(), func(m *MigrationSpec) { m.Rollback = true }, nil},
		"unsetting rollback is rejected":       {func(m *MigrationSpec) { m.Rollback = true }, steps(), []string{"spec: rollback cannot be unset: create another Migration"}},
		"changing the destination is rejected": {steps(), func(m *MigrationSpec) { m.To.Peer = "other" }, []string{"spec: workloads and to are immutable: create another Migration"}},
	} {
		t.Run(name, func(t *testing.T) {
			var before map[string]any
			if row.before != nil {
				before = schema.defaulted(t, validMigration(row.before))
			}
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, validMigration(row.after)), before)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}
