package status

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestOverview_PrintMoves compares with testdata/moves.txtar.
func TestOverview_PrintMoves(t *testing.T) {
	var text strings.Builder
	burst := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	burst.Status.RemotePods = 4
	burst.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionBursting, Message: "16 pods at home, 4 in peers (cloud 4)"},
		{Type: v1alpha1.ConditionComingHome, Message: "2 pods can come home"},
		{Type: v1alpha1.ConditionReachable, Message: "pods lose traffic in a peer"}}
	Overview{Migrations: []migrate.Row{migrate.NewRow(clustertest.Migrated(func(*v1alpha1.Migration) {}))},
		Bursts: []burstRow{newBurstRow(burst),
			newBurstRow(&v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "quiet"}})}}.printMoves(&text)
	golden.Compare(t, "moves", map[string]string{"overview": text.String()})
}
