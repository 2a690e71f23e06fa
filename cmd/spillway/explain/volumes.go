package explain

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// gatherPVCWarnings reads the Warning Events of the PVCs of a pod that has not started.
func (f *podFacts) gatherPVCWarnings(ctx context.Context, c *cluster.Cluster) error {
	if hasRun(f.pod) {
		return nil
	}

	for _, name := range slices.Concat(translate.Claims(&f.pod.Spec), translate.EphemeralClaims(f.pod)) {
		events, err := listPVCWarnings(ctx, c, f.pod.Namespace, name)
		if err != nil {
			return cluster.WrapError(c, "read the Events of PVC "+name, err)
		}
		f.pvcWarnings = append(f.pvcWarnings, events...)
	}
	return nil
}

// listPVCWarnings lists the Warning Events of a PVC, excluding those of an earlier PVC of that name. It returns none if
// that is forbidden.
func listPVCWarnings(ctx context.Context, c *cluster.Cluster, namespace, name string) ([]corev1.Event, error) {
	pvcs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumeClaims(namespace).List(ctx, cluster.ByName(name)))
	if pvcs == nil || len(pvcs.Items) == 0 {
		return nil, err
	}

	selector := fields.Set{"involvedObject.uid": string(pvcs.Items[0].UID), "type": corev1.EventTypeWarning}
	events, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Events(namespace).List(ctx,
		metav1.ListOptions{FieldSelector: selector.String()}))
	if events == nil {
		return nil, err
	}
	return events.Items, nil
}

// pvcAdvice quotes the latest Warning of each PVC of a pod that has not started.
func (f podFacts) pvcAdvice() []string {
	latest := map[string]timelineEntry{}
	var names []string
	for i, s := range eventEntries(f.pvcWarnings, "") {
		name := f.pvcWarnings[i].InvolvedObject.Name
		last, seen := latest[name]
		if !seen {
			names = append(names, name)
		}
		if !seen || (s.At != nil && (last.At == nil || s.At.After(*last.At))) {
			latest[name] = s
		}
	}

	var out []string
	for _, name := range names {
		out = append(out, fmt.Sprintf("The latest Warning of PVC %s is %s: %s", name, latest[name].Reason, latest[name].Message))
	}
	return out
}

// volumeVerdict returns the verdict for a pod that is blocked by a PVC.
func (f podFacts) volumeVerdict(text string) *verdict {
	next := []string{"To fix this, " + console.Sentence(f.volumes.Advice)}
	if f.volumes.HomeOnly() && f.policies.PeersOnly(f.pod) {
		next = append(next, "To run it at home, set when: Allowed or exclude it from the podSelector, and create the pod again: "+
			f.kubectl("edit", "offloadpolicy "+f.policies.For(f.pod.Labels).Name))
	}
	return &verdict{text: text + f.volumes.Message, advice: next}
}

// diagnoseVolumes applies if a PVC keeps the pod from being scheduled or from starting in its peer.
func diagnoseVolumes(f podFacts) *verdict {
	v := f.volumes
	peer := f.peerName()
	switch {
	case hasRun(f.pod) || f.pod.DeletionTimestamp != nil:
	case v.Constraint == volumes.Held:
		return f.heldVerdict()
	case peer != "":
		if v.ExcludesPeers() || (v.Peer != "" && v.Peer != peer) {
			return f.volumeVerdict(fmt.Sprintf("cannot start in the peer %s: ", peer))
		}
	case f.pod.Spec.NodeName != "":
		if v.Migrated && v.Peer != "" && f.node != nil {
			return &verdict{text: "cannot start at home: " + v.Message,
				advice: []string{"Its replacement follows the volume: " + f.kubectl("delete pod", f.pod.Name)}}
		}
	case v.HomeOnly() && f.policies.PeersOnly(f.pod):
		return f.volumeVerdict(fmt.Sprintf("may run in peers only (OffloadPolicy %s), but ", f.policies.For(f.pod.Labels).Name))
	case v.Constraint == volumes.Unknown:
		return f.volumeVerdict("waits for a volume: ")
	}

	return nil
}

// heldVerdict returns the verdict for a pod that waits for a VolumeTransfer.
func (f podFacts) heldVerdict() *verdict {
	v := &verdict{text: "waits for its volume: " + f.volumes.Message, advice: []string{
		"It starts at the destination after the final copy, or at the source if the transfer is aborted. To see the progress: " +
			f.ref().Kubectl("get volumetransfer", f.volumes.Transfer, "-o wide")}}
	if f.controllerDown != "" {
		v.text += ", but no spillwayd controller is running here: " + f.controllerDown
		v.advice = []string{f.controllerAdvice()}
	}
	return v
}

// transferMessage describes the part of a VolumeTransfer in the pod's placement, or returns "" if it has none.
func (f podFacts) transferMessage() string {
	if f.volumes.Migrated {
		return f.volumes.Message + "; the pod follows it, whatever its policy"
	}
	if f.volumes.Constraint == volumes.Held {
		return f.volumes.Message
	}
	return ""
}

// keptByVolume returns a message that names the PVC that keeps the pod at home although a policy or Migration selects
// it, or because a transfer brought it there. It returns "" if none does.
func (f podFacts) keptByVolume() string {
	if f.volumes.Migrated && f.volumes.Peer == "" {
		return f.volumes.Message
	}
	if _, migrates := f.migrationPlacement(); !f.volumes.HomeOnly() || f.keptByPolicy() != "" ||
		(!migrates && f.policies.For(f.pod.Labels) == nil) {
		return ""
	}
	return f.volumes.Message
}

// constraintAdvice describes how PVCs and required pod affinity restrict the peers of an unscheduled pod.
func (f podFacts) constraintAdvice() (next []string) {
	if f.volumes.Peer != "" {
		next = append(next, console.Sentence(f.volumes.String()))
	}
	if p := f.policies.For(f.pod.Labels); p != nil && f.keptByPolicy() == "" && podaffinity.NeedsBinding(f.pod) {
		next = append(next, "It has a required pod affinity: it goes to a peer only if the pods that it selects run there.")
	}
	return next
}
