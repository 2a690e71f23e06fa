package status

import (
	"fmt"
	"io"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// transferRow summarizes a VolumeTransfer in progress.
type transferRow struct {
	Namespace string `json:"namespace"` // of the PVCs
	From      string `json:"from,omitempty"`
	v1alpha1.MigratedVolumes
}

// addTransfers adds the transfers in progress and the retained disks, filtered by peer unless it is empty.
func (o *Overview) addTransfers(all []v1alpha1.VolumeTransfer, pvs []*corev1.PersistentVolume, peer string) {
	all = slices.DeleteFunc(slices.Clone(all), func(t v1alpha1.VolumeTransfer) bool { return !transfers.Involves(&t, peer) })
	for _, t := range cluster.Pointers(all) {
		if t.Status.Phase.IsInProgress() {
			o.Transfers = append(o.Transfers, transferRow{t.Spec.Namespace, t.Spec.From, transfers.Summary(t)})
		}
		// a Migration reports the failures of its own transfers
		if t.Labels[v1alpha1.LabelMigration] == "" && (t.Status.Phase == v1alpha1.TransferAborting ||
			(t.Status.Phase == v1alpha1.TransferAborted && o.isRecent(t.Status.ProgressTime))) {
			o.Failures = append(o.Failures, newProblem(SeverityWarning, "VolumeTransfer "+t.Name,
				console.Sentence(transfers.Describe(transfers.Summary(t))), "For details: "+o.flags.Kubectl("describe volumetransfer", t.Name)))
		}
	}
	o.RetainedDisks = append(transfers.Retained(o.flags, all), transfers.Orphaned(o.flags, all, pvs)...)
}

// startupGrace is how long a migrated pod may be not Ready before it is a Problem.
const startupGrace = 30 * time.Second

// migratedPVC returns the PVC of a volume that is in a peer because of a Migration, or nil.
func migratedPVC(pv *corev1.PersistentVolume) *corev1.ObjectReference {
	if peer, _ := volumes.TransferredTo(pv); peer == "" && !volumes.IsNewOrdinal(pv) {
		return nil
	}
	return pv.Spec.ClaimRef
}

// addMigratedPods reports the pods that are down and, because of their volumes, can run only in a peer.
func (o *Overview) addMigratedPods(objects Objects, peer string) {
	peers := map[string]string{} // by PVC
	for _, pv := range objects.PVs {
		if claim := migratedPVC(pv); claim != nil {
			peers[claim.Namespace+"/"+claim.Name] = pv.Labels[v1alpha1.LabelPeer]
		}
	}

	for _, pod := range objects.Pods {
		since, cause := downtimeOf(pod)
		if placement.IsInactive(pod) || podstatus.IsReady(pod) || o.now.Sub(since) < startupGrace {
			continue
		}
		location := peerWithData(pod, peers, peer)
		if location == "" {
			continue
		}

		o.DownPods = append(o.DownPods, newProblem(SeverityError, "Pod "+pod.Namespace+"/"+pod.Name,
			fmt.Sprintf("It has migrated to %s with its data, and has been down for %s: %s", location,
				duration.HumanDuration(o.now.Sub(since)), console.Sentence(cause)),
			"For details: "+o.flags.Spillway("explain", "pod/"+pod.Name, "-n", pod.Namespace)))
	}
}

// downtimeOf returns since when, and why, a pod that is not Ready has been down.
func downtimeOf(pod *corev1.Pod) (since time.Time, cause string) {
	since = pod.CreationTimestamp.Time
	if c := podstatus.Condition(pod, corev1.PodReady); c != nil {
		since = c.LastTransitionTime.Time
	}

	// The conditions are in the order of a pod's start, because the first one that fails explains the later ones.
	for _, conditionType := range []corev1.PodConditionType{corev1.PodScheduled, v1alpha1.PodConditionOffloaded, corev1.PodReady} {
		c := podstatus.Condition(pod, conditionType)
		if c != nil && c.Status == corev1.ConditionFalse && c.Message != "" {
			return since, c.Message
		}
	}
	return since, string(pod.Status.Phase)
}

// peerWithData returns the first peer that holds a PVC of the pod, or "". If onlyPeer is set, other peers do not count.
func peerWithData(pod *corev1.Pod, peersByPVC map[string]string, onlyPeer string) string {
	for _, pvc := range translate.Claims(&pod.Spec) {
		peer := peersByPVC[pod.Namespace+"/"+pvc]
		if peer != "" && (onlyPeer == "" || onlyPeer == peer) {
			return peer
		}
	}
	return ""
}

func (o Overview) printTransfers(w io.Writer, now time.Time) {
	for _, t := range o.Transfers {
		fmt.Fprintf(w, "\nVolumeTransfer %s in namespace %s: %s\n", t.Name, t.Namespace, transfers.Describe(t.MigratedVolumes))
	}

	for _, disk := range o.RetainedDisks {
		age := ""
		if disk.Since != nil {
			age = ", retained for " + duration.HumanDuration(now.Sub(*disk.Since))
		}

		fmt.Fprintf(w, "\nRetained disk of %s%s\n", disk, age)
		if disk.HeldBack != "" {
			fmt.Fprintf(w, "  Its release is held back: %s\n", disk.HeldBack)
		} else {
			fmt.Fprintf(w, "  → To release it: %s\n", disk.Release)
		}
	}
}
