package policy

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestMigrationPlacement_ExcludedPeers(t *testing.T) {
	peerings := []*v1alpha1.Peering{peeringInRegion("eu", "eu"), peeringInRegion("us", "us")}
	for name, row := range map[string]struct {
		selector, from, to string
		phase              v1alpha1.MigrationPhase
		share              int32
		want               string
	}{
		"both are allowed":                     {"region", "us", "eu", v1alpha1.MigrationMoving, 50, "divided"},
		"the destination, during a step":       {"region=eu", "", "us", v1alpha1.MigrationMoving, 50, "to "},
		"the destination, in the last step":    {"region=eu", "eu", "us", v1alpha1.MigrationPaused, 100, "to eu"},
		"the destination, after completion":    {"region=eu", "eu", "us", v1alpha1.MigrationCompleted, 100, "over"},
		"the source, during a step":            {"region=eu", "us", "eu", v1alpha1.MigrationMoving, 10, "to eu"},
		"the source, during a rollback":        {"region=eu", "us", "eu", v1alpha1.MigrationRollingBack, 0, "to eu"},
		"the source, after a rollback":         {"region=eu", "us", "eu", v1alpha1.MigrationRolledBack, 0, "over"},
		"an invalid selector excludes both":    {"region=", "us", "eu", v1alpha1.MigrationMoving, 50, "over"},
		"an invalid selector leaves home open": {"region=", "us", "", v1alpha1.MigrationMoving, 50, "to "},
	} {
		t.Run(name, func(t *testing.T) {
			m := &v1alpha1.Migration{Spec: v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: row.to, Home: row.to == ""}}}
			m.Status = v1alpha1.MigrationStatus{Phase: row.phase, Share: row.share, Workloads: []v1alpha1.MigratedWorkload{
				{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}, From: row.from}}}
			pod := webPod()

			c, _ := NewSet(nil, []*v1alpha1.Migration{m}).Restrict(shopNamespace("", row.selector), peerings, nil).MigrationPlacement(&pod)
			got := "to " + c.Place
			switch {
			case c.YieldsToPolicy():
				got = "over"
			case c.Divided:
				got = "divided"
			}

			if got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestPartitions_RestrictedNamespace(t *testing.T) {
	set := setOf().Restrict(shopNamespace(v1alpha1.OffloadEnabled, "region=eu"), []*v1alpha1.Peering{peeringInRegion("us", "us")}, nil)
	if partitions := set.Partitions(false); len(partitions) != 1 || len(partitions[0].Pods) > 0 || partitions[0].Strict {
		t.Errorf("partitions %+v, want one for all pods", partitions)
	}
}
