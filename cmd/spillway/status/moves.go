package status

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// burstRow summarizes an OffloadPolicy with when: Burst.
type burstRow struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Remote    int32  `json:"remotePods"`
	Bursting  string `json:"bursting,omitempty"`   // message of the Bursting condition
	Returning string `json:"comingHome,omitempty"` // message of the ComingHome condition
	Stalled   bool   `json:"stalled,omitempty"`    // pods cannot start at home or in a peer

	Unreachable string `json:"unreachable,omitempty"` // message of the Reachable condition

	stalledMessage string // message of the PodsPlaced condition
}

// addMoves adds the active Migrations and the OffloadPolicies, filtered by peer unless it is empty.
func (o *Overview) addMoves(migrations []v1alpha1.Migration, policies []v1alpha1.OffloadPolicy, peer string) {
	for _, m := range cluster.Pointers(migrations) {
		o.addUnreadable(v1alpha1.MigrationKind, m)
		if peer != "" && !involvesPeer(m, peer) {
			continue
		}
		o.addMigrationFailure(m)
		if !migrate.IsFinished(m) {
			o.Migrations = append(o.Migrations, migrate.NewRow(m))
		}
	}

	for _, p := range cluster.Pointers(policies) {
		if peer == "" || mayUsePeer(p, peer) {
			o.addPolicy(p)
		}
		o.addUnreadable(v1alpha1.OffloadPolicyKind, p)
		if p.Spec.When == v1alpha1.OffloadBurst &&
			v1alpha1.Unreadable(p, "") == "" && (peer == "" || mayUsePeer(p, peer)) {
			o.Bursts = append(o.Bursts, newBurstRow(p))
		}
	}

	slices.SortFunc(o.Migrations, func(a, b migrate.Row) int { return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name) })
	slices.SortFunc(o.Bursts, func(a, b burstRow) int { return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name) })
}

// addMigrationFailure records m if it has failed, or waits for the user to allow a longer downtime.
func (o *Overview) addMigrationFailure(m *v1alpha1.Migration) {
	severity := SeverityError
	action := migrate.NextAction(o.flags, m)
	switch failed := migrate.HasFailed(m); {
	case migrate.IsFinished(m):
		if !failed || !o.isRecent(m.Status.CompletionTime) {
			return
		}
		severity = SeverityWarning
	case failed:
	case action == "" || m.Spec.Paused || (m.Spec.Rollback && m.Status.Phase != v1alpha1.MigrationRollingBack):
		return
	default:
		severity = SeverityWarning
	}

	o.Failures = append(o.Failures, newProblem(severity, "Migration "+m.Namespace+"/"+m.Name,
		console.Sentence(cmp.Or(m.Status.Message, string(m.Status.Phase))), action))
}

// involvesPeer reports whether m moves a workload to or from peer.
func involvesPeer(m *v1alpha1.Migration, peer string) bool {
	return m.Spec.To.Peer == peer ||
		slices.ContainsFunc(m.Status.Workloads, func(w v1alpha1.MigratedWorkload) bool { return w.From == peer })
}

// mayUsePeer reports whether p may send pods to peer. It compares names only, so an entry with a selector always
// matches.
func mayUsePeer(p *v1alpha1.OffloadPolicy, peer string) bool {
	return len(p.Spec.Peers) == 0 ||
		slices.ContainsFunc(p.Spec.Peers, func(c v1alpha1.PeerChoice) bool { return c.Name == peer || c.Name == "" })
}

func newBurstRow(p *v1alpha1.OffloadPolicy) burstRow {
	r := burstRow{Namespace: p.Namespace, Name: p.Name, Remote: p.Status.RemotePods}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionBursting); c != nil {
		r.Bursting = c.Message
	}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionPodsPlaced); c != nil {
		r.Stalled = true
		r.stalledMessage = c.Message
	}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionComingHome); c != nil {
		r.Returning = c.Message
	}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReachable); c != nil {
		r.Unreachable = c.Message
	}

	return r
}

// printMoves prints the active Migrations and the bursting policies.
func (o Overview) printMoves(w io.Writer) {
	for _, m := range o.Migrations {
		fmt.Fprintf(w, "\nMigration %s/%s to %s: %s\n", m.Namespace, m.Name, m.To, m.Progress)
	}

	for _, b := range o.Bursts {
		text := console.Plural(int(b.Remote), "pod") + " in peers"
		for _, message := range []string{b.Bursting, b.Returning, b.Unreachable} {
			if message != "" {
				text += "; " + message
			}
		}
		fmt.Fprintf(w, "\nOffloadPolicy %s/%s bursts: %s\n", b.Namespace, b.Name, console.Sentence(text))
	}
}
