package status

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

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

// The dashboard shows the result of Problems.
func TestOverview_PrintsTheProblemsOfTheDashboard(t *testing.T) {
	now := metav1.NewTime(time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC))
	stalled := v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	stalled.Spec.When = v1alpha1.OffloadBurst
	stalled.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionPodsPlaced, Message: "3 pods cannot start"}}
	refused := clustertest.Migrated(func(m *v1alpha1.Migration) {
		m.Status.Phase = v1alpha1.MigrationRefused
		m.Status.Message = "the peer is cordoned"
		m.Status.CompletionTime = &now
	})

	aborted := v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "db-0"}}
	aborted.Status.Phase = v1alpha1.TransferAborted
	aborted.Status.ProgressTime = &now
	o := Summarize(Objects{Now: now.Time, Policies: []v1alpha1.OffloadPolicy{stalled}, Migrations: []v1alpha1.Migration{*refused},
		Transfers: []v1alpha1.VolumeTransfer{aborted}}, "")
	if len(o.Problems()) != 3 {
		t.Fatalf("want three problems, got %+v", o.Problems())
	}
	if data, err := json.Marshal(o); err != nil || !strings.Contains(string(data), `"stalled":true`) {
		t.Errorf("the JSON output does not report the stall: %s, %v", data, err)
	}

	for _, o.Namespace = range []string{"", "shop"} {
		var text strings.Builder
		if err := o.print(&text, false); err != nil {
			t.Fatal(err)
		}
		for _, p := range o.Problems() {
			if !strings.Contains(text.String(), p.Subject+": "+p.Message) || !strings.Contains(text.String(), p.Action) {
				t.Errorf("with namespace %q, the output lacks %+v:\n%s", o.Namespace, p, &text)
			}
		}
	}
}
