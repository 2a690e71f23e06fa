package tunnelkeys

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestResult_Pending(t *testing.T) {
	const (
		acknowledged = v1alpha1.PeerKeysAcknowledged
		pending      = v1alpha1.PeerKeysPending
	)
	down := func(p *v1alpha1.Peering) {
		p.Status.Conditions[0].Status = metav1.ConditionFalse
		p.Status.Conditions[0].Reason = v1alpha1.ReasonProbesLost
	}
	for name, row := range map[string]struct {
		status  *v1alpha1.KeyRotation
		edit    func(*v1alpha1.Peering)
		wasDown bool
		forced  bool
		want    string // substring of what is pending; empty if nothing is
	}{
		"the controller has not started": {want: "the controller to announce"},
		"only an earlier request is reported": {status: &v1alpha1.KeyRotation{Request: "old", Switched: true, Peer: acknowledged},
			want: "the controller to announce"},
		"the peer has not acknowledged": {status: state(false, pending), want: "peer cloud (it has not acknowledged"},
		"the peer is unreachable":       {status: state(false, pending), edit: down, want: "peer cloud (its tunnel is down: ProbesLost"},
		"the peer is too old":           {status: state(false, v1alpha1.PeerKeysUnsupported), want: "peer cloud (its version"},
		"the Peering is being deleted": {status: state(false, pending), want: "being deleted",
			edit: func(p *v1alpha1.Peering) { p.DeletionTimestamp = &metav1.Time{} }},
		"all peers have acknowledged":          {status: state(false, acknowledged), want: "the controller to switch"},
		"switched, the peer has the old keys":  {status: state(true, pending), want: "peer cloud"},
		"switched, the tunnel is not back yet": {status: state(true, acknowledged), edit: down, want: "its tunnel is down"},
		"switched, the tunnel was down before": {status: state(true, acknowledged), edit: down, wasDown: true},
		"switched without the peer":            {status: state(true, pending), edit: down, forced: true},
		"switched, the peer has no network":    {status: state(true, v1alpha1.PeerKeysNoTunnel), edit: down},
		"switched and confirmed":               {status: state(true, acknowledged)},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}}
			p.Spec.Tunnel = &v1alpha1.Tunnel{}
			p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{}, KeyRotation: row.status}
			p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionTrue}}
			if row.edit != nil {
				row.edit(p)
			}

			result := summarize([]*v1alpha1.Peering{p, {ObjectMeta: metav1.ObjectMeta{Name: "without-tunnel"}}}, "new")
			result.Peers[0].Forced = row.forced
			wasUp := []string{"cloud"}
			if row.wasDown {
				wasUp = nil
			}

			got := join(result.pendingBeforeSwitch())
			if result.Switched {
				got += join(result.pendingAfterSwitch(wasUp))
			}
			if len(result.Peers) != 1 || (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
				t.Errorf("peers %+v, waiting for %q, want %q", result.Peers, got, row.want)
			}
		})
	}
}

func state(switched bool, peer v1alpha1.PeerKeyState) *v1alpha1.KeyRotation {
	return &v1alpha1.KeyRotation{Request: "new", Switched: switched, Peer: peer}
}
