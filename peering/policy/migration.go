package policy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fullShare is the percentage at which the whole workload belongs at the destination.
const fullShare = 100

// MigrationPlacement is where a Migration sends the pods of a workload. The Migration is shared and must not be
// modified.
type MigrationPlacement struct {
	Migration *v1alpha1.Migration
	Workload  v1alpha1.MigratedWorkload
	// Place is the peer for new pods, or empty for home. It is meaningless if Divided is true.
	Place string
	// Divided is true if the pods are split between source and destination. Each pod is then gated until it is
	// assigned.
	Divided bool

	excluded bool // the namespace's data residency rule excludes Place
}

// WorkloadOf derives a pod's workload from the pod's own metadata, even after the pod was released from its ReplicaSet.
// It returns false if the pod belongs to no workload that can be migrated.
func WorkloadOf(pod metav1.Object) (v1alpha1.WorkloadName, bool) {
	if pod.GetLabels()[v1alpha1.LabelMoving] != "" {
		return releasedPodWorkload(pod)
	}

	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return v1alpha1.WorkloadName{}, false
	}

	kind := schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind)
	switch kind.GroupKind() {
	case appsv1.SchemeGroupVersion.WithKind("ReplicaSet").GroupKind():
		return deploymentOf(owner.Name, pod.GetLabels()[appsv1.DefaultDeploymentUniqueLabelKey])
	case appsv1.SchemeGroupVersion.WithKind("StatefulSet").GroupKind():
		return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: owner.Name}, true
	case batchv1.SchemeGroupVersion.WithKind("Job").GroupKind():
		// A CronJob's Jobs are named CRONJOB-SCHEDULEDMINUTE.
		dash := strings.LastIndexByte(owner.Name, '-')
		if dash < 1 || dash == len(owner.Name)-1 || strings.Trim(owner.Name[dash+1:], "0123456789") != "" {
			return v1alpha1.WorkloadName{}, false
		}
		return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: owner.Name[:dash]}, true
	}

	return v1alpha1.WorkloadName{}, false
}

// releasedPodWorkload returns the Deployment of a pod that was released from its ReplicaSet, whose labels no longer
// identify it.
func releasedPodWorkload(pod metav1.Object) (v1alpha1.WorkloadName, bool) {
	var original struct{ Controller, Hash string }
	if json.Unmarshal([]byte(pod.GetAnnotations()[v1alpha1.AnnotationMoving]), &original) != nil {
		return v1alpha1.WorkloadName{}, false
	}
	return deploymentOf(original.Controller, original.Hash)
}

// deploymentOf derives a Deployment's name from its ReplicaSet's name and pod template hash.
func deploymentOf(replicaSet, hash string) (v1alpha1.WorkloadName, bool) {
	name, ok := strings.CutSuffix(replicaSet, "-"+hash)
	if !ok || hash == "" || name == "" {
		return v1alpha1.WorkloadName{}, false
	}
	return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: name}, true
}

// activeMigrations returns the active Migrations, newest first, with ties broken by name.
func activeMigrations(migrations []*v1alpha1.Migration) []*v1alpha1.Migration {
	out := slices.DeleteFunc(slices.Clone(migrations), func(m *v1alpha1.Migration) bool { return !isActive(m) })
	slices.SortFunc(out, func(a, b *v1alpha1.Migration) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// placementsOf returns the placement of each workload. The first Migration that names a workload wins.
func (r restrictions) placementsOf(migrations []*v1alpha1.Migration) map[v1alpha1.WorkloadName]MigrationPlacement {
	out := map[v1alpha1.WorkloadName]MigrationPlacement{}
	for _, m := range migrations {
		if m.Status.Phase == "" {
			continue // not reconciled yet
		}
		for _, w := range m.Status.Workloads {
			if _, taken := out[w.WorkloadName]; !taken {
				out[w.WorkloadName] = r.placement(m, w)
			}
		}
	}

	return out
}

// isActive reports whether a Migration can affect placement: it is neither refused nor being deleted, and its
// destination is readable. A finished Migration is still active.
func isActive(m *v1alpha1.Migration) bool {
	return m.DeletionTimestamp == nil && m.Status.Phase != v1alpha1.MigrationRefused && v1alpha1.Unreadable(m, "spec.to") == ""
}

// placement returns the placement of one workload. It sends no pod to an excluded peer: until the Migration has
// finished, those pods go to its other end if they may run there.
func (r restrictions) placement(m *v1alpha1.Migration, w v1alpha1.MigratedWorkload) MigrationPlacement {
	unavailable := func(place string) bool { return isUnpeered(m, place) || r.excludes(place) }
	c := MigrationPlacement{Migration: m, Workload: w, Place: w.From}
	switch share := destinationShare(m); {
	case share >= fullShare || w.From == m.Spec.To.Peer:
		c.Place = m.Spec.To.Peer
	case share > 0 && w.Kind != v1alpha1.WorkloadCronJob: // a run has few pods, so CronJobs move in the last step
		switch {
		case unavailable(w.From):
			c.Place = m.Spec.To.Peer
		case !unavailable(m.Spec.To.Peer):
			c.Divided = true
		}
	}

	other := w.From
	if c.Place == w.From {
		other = m.Spec.To.Peer
	}
	if r.excludes(c.Place) && !isFinished(m) && !unavailable(other) {
		c.Place = other
	}

	c.excluded = r.excludes(c.Place)
	return c
}

// isUnpeered reports whether a Migration's source or destination is a peer from which this cluster no longer borrows.
func isUnpeered(m *v1alpha1.Migration, place string) bool {
	return place != "" && slices.Contains(m.Status.Unpeered, place)
}

// destinationShare returns the percentage of pods that belong at the destination. Completion or rollback overrides
// status.share.
func destinationShare(m *v1alpha1.Migration) int32 {
	switch m.Status.Phase {
	case v1alpha1.MigrationCompleted:
		return fullShare
	case v1alpha1.MigrationRollingBack, v1alpha1.MigrationRolledBack:
		return 0
	}
	return m.Status.Share
}

// SameMigrationPlacement reports whether two versions of a Migration place pods in the same way, regardless of their
// progress.
func SameMigrationPlacement(a, b *v1alpha1.Migration) bool {
	sameStage := isActive(a) == isActive(b) && (a.Status.Phase == "") == (b.Status.Phase == "") && isFinished(a) == isFinished(b)
	sameDestination := destinationShare(a) == destinationShare(b) && a.Spec.To == b.Spec.To
	return sameStage && sameDestination && a.CreationTimestamp.Equal(&b.CreationTimestamp) &&
		slices.Equal(a.Status.Unpeered, b.Status.Unpeered) &&
		slices.EqualFunc(a.Status.Workloads, b.Status.Workloads, func(v, w v1alpha1.MigratedWorkload) bool {
			return v.WorkloadName == w.WorkloadName && v.From == w.From
		})
}

// Migrations returns the active Migrations, including those that are not reconciled yet, newest first. Their progress
// may be stale. They must not be modified.
func (s Set) Migrations() []*v1alpha1.Migration { return s.migrations }

// MigrationPlacement returns where a Migration sends new pods of the pod's workload, or false if no Migration governs
// the pod.
func (s Set) MigrationPlacement(pod metav1.Object) (MigrationPlacement, bool) {
	if len(s.placements) == 0 {
		return MigrationPlacement{}, false
	}
	w, ok := WorkloadOf(pod)
	if !ok {
		return MigrationPlacement{}, false
	}
	c, ok := s.placements[w]
	return c, ok
}

// Migration returns the Migration that governs a pod, or nil. Its progress may be stale. It must not be modified.
func (s Set) Migration(pod metav1.Object) *v1alpha1.Migration {
	c, _ := s.MigrationPlacement(pod)
	return c.Migration
}

// allowsPeer reports whether a peer is the workload's source or destination.
func (c MigrationPlacement) allowsPeer(peer string) bool {
	return peer != "" && (peer == c.Migration.Spec.To.Peer || peer == c.Workload.From)
}

// YieldsToPolicy reports whether new pods of the workload follow their OffloadPolicy instead of the Migration. That is
// the case if the Migration has finished with the pods at home, or if they would go to a peer that is unpeered or that
// a data residency rule excludes.
func (c MigrationPlacement) YieldsToPolicy() bool {
	if !c.Divided && (c.excluded || isUnpeered(c.Migration, c.Place)) {
		return true
	}
	return isFinished(c.Migration) && !c.Divided && c.Place == ""
}

func isFinished(m *v1alpha1.Migration) bool {
	return m.Status.Phase == v1alpha1.MigrationCompleted || m.Status.Phase == v1alpha1.MigrationRolledBack
}

// involvesPeer reports whether pods of the workload are or will be in a peer.
func (c MigrationPlacement) involvesPeer() bool {
	return c.Migration.Spec.To.Peer != "" || c.Workload.From != ""
}

// steer returns the changes for a new pod of the workload. A pod of a divided workload is only gated; it is placed
// later.
func (c MigrationPlacement) steer(pod *corev1.Pod) Steered {
	out := unsteered(pod)
	out.Annotations = map[string]string{v1alpha1.AnnotationPlacement: c.message()}
	switch {
	case c.Divided:
		out.Gates = withPlacementGate(pod)
	case c.Place == "":
		out.Affinity = HomeAffinity(pod)
	default:
		out.sendTo(pod, c.Place)
	}

	return out
}

// sendTo restricts a pod to the virtual nodes of a peer that are large enough for it.
func (s *Steered) sendTo(pod *corev1.Pod, peer string) {
	s.Tolerations = TolerateAllPools(ToleratePeer(s.Tolerations, peer))
	onPeer := peerLabelRequirement(corev1.NodeSelectorOpIn)
	onPeer[0].Values = []string{peer}
	s.Affinity = requireAnyOf(s.Affinity, []corev1.NodeSelectorTerm{{MatchExpressions: onPeer}})
	requireSize(s.Affinity, sizeRequirements(pod))
}

// message returns the value of v1alpha1.AnnotationPlacement for pods that the Migration places.
func (c MigrationPlacement) message() string {
	name := c.Migration.Name
	to := c.Migration.Spec.To.Peer
	switch {
	case c.Divided && to == "":
		return fmt.Sprintf("Migration %s brings %d%% of %s %s home: this pod is waiting for placement", name, destinationShare(c.Migration),
			strings.ToLower(string(c.Workload.Kind)), c.Workload.Name)
	case c.Divided:
		return fmt.Sprintf("Migration %s sends %d%% of %s %s to %s: this pod is waiting for placement", name, destinationShare(c.Migration),
			strings.ToLower(string(c.Workload.Kind)), c.Workload.Name, to)
	case c.Place != to && c.Place == "":
		return fmt.Sprintf("Migration %s leaves it at home", name)
	case c.Place != to:
		return fmt.Sprintf("Migration %s leaves it in %s", name, c.Place)
	case to == "":
		return fmt.Sprintf("Migration %s sends it home", name)
	}

	return fmt.Sprintf("Migration %s sends it to %s", name, to)
}
