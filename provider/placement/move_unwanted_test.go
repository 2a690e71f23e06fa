package placement

import (
	"fmt"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A budget must not keep a released pod that its ReplicaSet would have deleted.
func TestCleanupMoves_UnwantedPod(t *testing.T) {
	for name, row := range map[string]struct {
		replicas int32
		hash     string // of the owned pods
		want     bool
	}{
		"an ordinary move": {2, "1a", false},
		"scaled up":        {3, "1a", false},
		"scaled down":      {1, "1a", true},
		"scaled to zero":   {0, "1a", true},
		"rolled out":       {2, "2b", true},
	} {
		t.Run(name, func(t *testing.T) {
			released := newPod("web-old", on("spillway-cloud"), releasedAgo(time.Minute))
			released.Annotations[v1alpha1.AnnotationMoving] = `{"hash": "1a", "replicas": 2}`
			w := Workload{Kind: "Deployment", Replicas: row.replicas, Members: []Member{{Pod: released.Pod, Place: "cloud"}}}
			for i := range row.replicas {
				pod := newPod(fmt.Sprint("web-", i), on("home"))
				pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = row.hash
				w.Members = append(w.Members, Member{Pod: pod.Pod})
			}

			if moves := CleanupMoves(w, noon()); len(moves) != 1 || moves[0].Unwanted != row.want {
				t.Errorf("got %+v, want one move with Unwanted: %t", moves, row.want)
			}
		})
	}
}
