package nodegroups

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestLimits(t *testing.T) {
	for name, row := range map[string]struct {
		args          string
		real, virtual int
		want          string
	}{
		"three virtual nodes":     {real: 1, virtual: 3},
		"four of seven":           {real: 3, virtual: 4, want: "halts while its peers are unreachable, because 4 of its 7 nodes"},
		"four of nine":            {real: 5, virtual: 4},
		"the count was raised":    {args: "--v=4 --ok-total-unready-count 7", real: 3, virtual: 4},
		"a limit on all nodes":    {args: "--cloud-provider aws --max-nodes-total=3", real: 2, virtual: 1, want: "which leaves 2 for real nodes"},
		"a limit, but no peering": {args: "--max-nodes-total=3", real: 2},
	} {
		t.Run(name, func(t *testing.T) {
			var deployment appsv1.Deployment
			deployment.Spec.Template.Spec.Containers = []corev1.Container{
				{Image: "autoscaling/cluster-autoscaler:v1", Command: []string{"./cluster-autoscaler"}, Args: strings.Fields(row.args)},
				{Image: "other", Args: []string{"--max-nodes-total=1"}},
			}
			findings := parseLimits([]appsv1.Deployment{deployment}).Check("home", row.real, row.virtual)
			if (len(findings) == 0) != (row.want == "") || !strings.Contains(fmt.Sprint(findings), row.want) {
				t.Errorf("%s: %v, want %q", name, findings, row.want)
			}
		})
	}
}
