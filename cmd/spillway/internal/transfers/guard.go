package transfers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// State is why a volume depends on a peering.
type State string

// Values of State.
const (
	OnlyCopy       State = "OnlyCopy"       // the provider has the only current copy
	InTransfer     State = "InTransfer"     // a transfer is in progress
	RetainedInPeer State = "RetainedInPeer" // the provider has a retained disk
)

// Blocker is a volume that keeps a peering from being removed, unless the user discards it.
type Blocker struct {
	// Name is namespace/name of the PVC, or of a mover's pod in a provider. A PersistentVolume without a PVC has its own.
	Name   string `json:"name"`
	State  State  `json:"state"`
	Detail string `json:"detail"`
	WayOut string `json:"wayOut"`
	Loss   string `json:"loss"` // the effect of --discard-volumes
}

// Refuse returns an error that lists blockers with the way out, or nil if there are none. override completes
// "--discard-volumes".
func Refuse(c *cluster.Cluster, blockers []Blocker, override string) error {
	if len(blockers) == 0 {
		return nil
	}
	var lines []string
	for _, b := range blockers {
		lines = append(lines, fmt.Sprintf("%s: %s. %s", b.Name, b.Detail, b.WayOut))
	}
	return console.Problemf("Or repeat the command with --discard-volumes, which "+override+".",
		"transferred volumes depend on a peering of %s:%s", c.Title(), console.BulletList(lines))
}

// PrintLosses says what --discard-volumes loses.
func PrintLosses(steps *console.Steps, blockers []Blocker) {
	for _, b := range blockers {
		steps.Note("Discarding %s: %s.", b.Name, b.Loss)
	}
}

// consumerState is what a consumer records about the volumes in a peer.
type consumerState struct {
	peer      string // empty for all peers
	transfers []v1alpha1.VolumeTransfer
	pvs       []corev1.PersistentVolume // those in the peer that are not given up
	pvsKnown  bool                      // false if the user may not list them
	// overwritten names the retained volumes that an aborted transfer has left inconsistent.
	overwritten []string
}

func readConsumer(ctx context.Context, c *cluster.Cluster, peer string) (s consumerState, err error) {
	s.peer = peer
	if s.transfers, err = List(ctx, c); err != nil {
		return s, err
	}

	s.transfers = slices.DeleteFunc(s.transfers, func(t v1alpha1.VolumeTransfer) bool { return !Involves(&t, peer) })
	pvs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer}))
	if pvs == nil {
		return s, cluster.WrapError(c, "list PersistentVolumes", err)
	}

	s.pvsKnown = true
	s.pvs = slices.DeleteFunc(pvs.Items, func(pv corev1.PersistentVolume) bool {
		at := pv.Labels[v1alpha1.LabelPeer]
		givenUp := pv.DeletionTimestamp != nil && !slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume)
		return at == "" || (peer != "" && at != peer) || givenUp
	})

	if len(s.transfers) == 0 {
		return s, nil
	}

	retained, err := c.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelVolumeTransfer})
	if err != nil {
		return s, cluster.WrapError(c, "list PersistentVolumes", err)
	}

	for _, pv := range cluster.Pointers(retained.Items) {
		if pv.Annotations[v1alpha1.AnnotationOverwrittenBy] != "" {
			s.overwritten = append(s.overwritten, pv.Name)
		}
	}
	return s, nil
}

// AtConsumer returns the volumes of c that depend on peer, or on any peer if that is empty.
func AtConsumer(ctx context.Context, c *cluster.Cluster, peer string) ([]Blocker, error) {
	s, err := readConsumer(ctx, c, peer)
	if err != nil {
		return nil, err
	}
	return s.blockers(c.Ref()), nil
}

// blockers returns the PVCs whose data depends on a peer, sorted by name. It finds moved data by its
// PersistentVolume, because a released transfer leaves no other record.
func (s consumerState) blockers(ref cluster.KubeconfigRef) []Blocker {
	out := s.transferBlockers(ref)

	for _, pv := range s.pvs {
		name := pv.Name
		if claim := pv.Spec.ClaimRef; claim != nil {
			name = claim.Namespace + "/" + claim.Name
		}
		transfer := pv.Annotations[v1alpha1.AnnotationTransferredBy]
		listed := slices.ContainsFunc(out, func(b Blocker) bool { return b.Name == name })
		deleted := pv.Status.Phase == corev1.VolumeReleased && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
		migrated := transfer != "" || volumes.IsNewOrdinal(&pv)
		if migrated && !listed && !deleted && !isFenced(&pv) {
			out = append(out, s.onlyCopy(ref, name, pv.Labels[v1alpha1.LabelPeer], transfer))
		}
	}

	out = append(out, s.retainedBlockers(ref)...)
	slices.SortStableFunc(out, func(a, b Blocker) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// transferBlockers returns the PVCs whose transfer is in progress. If the PersistentVolumes are unknown, it also returns
// the PVCs that a committed transfer has moved to a peer.
func (s consumerState) transferBlockers(ref cluster.KubeconfigRef) []Blocker {
	var out []Blocker
	for i := range s.transfers {
		t := &s.transfers[i]
		for _, pvc := range t.Spec.PVCs {
			name := t.Spec.Namespace + "/" + pvc.Name
			switch {
			case t.Status.Phase.IsInProgress():
				out = append(out, s.inTransfer(ref, t, name))
			case !s.pvsKnown && t.Spec.To != "" && t.Status.Phase.IsCommitted():
				out = append(out, s.onlyCopy(ref, name, t.Spec.To, t.Name))
			}
		}
	}

	return out
}

// retainedBlockers returns the PVCs that still have a retained disk in a peer.
func (s consumerState) retainedBlockers(ref cluster.KubeconfigRef) []Blocker {
	var out []Blocker
	for _, disk := range Retained(ref, s.transfers) {
		exists := !s.pvsKnown || slices.ContainsFunc(s.pvs, func(pv corev1.PersistentVolume) bool { return pv.Name == disk.Volume })
		if disk.Peer != "" && exists {
			out = append(out, Blocker{Name: disk.Namespace + "/" + disk.PVC, State: RetainedInPeer,
				Detail: "a retained disk is in " + disk.Peer, WayOut: "Release it: " + disk.Release,
				Loss: "its retained disk in " + disk.Peer + " is lost"})
		}
	}
	return out
}

// isFenced reports whether a transfer in progress has unbound pv from its PVC.
func isFenced(pv *corev1.PersistentVolume) bool {
	return pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.Namespace == v1alpha1.SystemNamespace && pv.Spec.ClaimRef.UID == ""
}

func (s consumerState) inTransfer(ref cluster.KubeconfigRef, t *v1alpha1.VolumeTransfer, name string) Blocker {
	b := Blocker{Name: name, State: InTransfer, Detail: "its transfer to " + cmp.Or(t.Spec.To, "home") + " is in progress",
		WayOut: "Wait until it has finished: " + ref.Kubectl("get volumetransfer", t.Name, "--watch"),
		Loss:   "its transfer is aborted, and its disk at home stays"}
	if t.Spec.From != "" {
		b.Loss = "its transfer is aborted unless it is committed, and the data in " + t.Spec.From + " is lost"
	}
	return b
}

func (s consumerState) onlyCopy(ref cluster.KubeconfigRef, name, peer, transfer string) Blocker {
	b := Blocker{Name: name, State: OnlyCopy, Detail: peer + " has the only current copy", Loss: "all of its data is lost"}
	namespace, pvc, bound := strings.Cut(name, "/")
	if !bound {
		b.WayOut = "No PVC uses it; delete it: " + ref.Kubectl("delete pv", name)
		return b
	}

	workload := "KIND/NAME"
	migration := ""
	if i := slices.IndexFunc(s.transfers, func(t v1alpha1.VolumeTransfer) bool { return t.Name == transfer }); i >= 0 {
		w := s.transfers[i].Spec.Workload
		workload = strings.ToLower(string(w.Kind)) + "/" + w.Name
		migration = s.transfers[i].Annotations[v1alpha1.AnnotationMigration]
	}

	b.WayOut = "Move it home: " + ref.Spillway("migrate", workload, "-n", namespace, "--to home --volumes")
	for _, disk := range Retained(ref, s.transfers) {
		if disk.Transfer != transfer || disk.PVC != pvc {
			continue
		}
		if slices.Contains(s.overwritten, disk.Volume) {
			b.Loss += ", because an aborted rollback has partly overwritten its retained disk"
			break
		}

		b.Loss = fmt.Sprintf("all writes since %s are lost; its retained disk at home stays (PersistentVolume %s)",
			disk.CommitTime(), disk.Volume)
		if migration != "" {
			b.WayOut += fmt.Sprintf("; if %s is permanently gone, first run %s, then return to the retained disk: %s", peer,
				ref.Spillway("unpeer", peer, "--discard-volumes"),
				ref.Spillway("migrate rollback", migration, "-n", namespace, "--discard-writes"))
		}
	}

	return b
}

// AtProvider returns the volumes in c of the consumer with this cluster ID, or of any consumer if that is empty. It
// relies on what consumers write into their twins.
func AtProvider(ctx context.Context, c *cluster.Cluster, clusterID string) ([]Blocker, error) {
	twins := v1alpha1.LabelOrigin
	if clusterID != "" {
		twins += "=" + clusterID
	}

	pvcs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: twins}))
	if err != nil {
		return nil, cluster.WrapError(c, "list the PVCs of tenants", err)
	}

	var out []Blocker
	for i := 0; pvcs != nil && i < len(pvcs.Items); i++ {
		if pvc := &pvcs.Items[i]; volumes.HasOnlyCopy(pvc) {
			out = append(out, twinBlocker(pvc))
		}
	}

	pods, err := cluster.ListPods(ctx, c, metav1.ListOptions{LabelSelector: twins + "," + batchv1.JobNameLabel})
	for _, pod := range cluster.Pointers(pods) {
		if isMover(pod) && pod.DeletionTimestamp == nil && !podstatus.IsTerminal(pod) {
			out = append(out, Blocker{Name: pod.Namespace + "/" + pod.Name, State: InTransfer,
				Detail: "this pod is transferring a consumer's volumes", WayOut: "Wait until it has finished",
				Loss: "the consumer's transfer fails"})
		}
	}
	return out, err
}

// isMover reports whether a twin runs `spillwayd mover`. Twins do not get Spillway's labels.
func isMover(twin *corev1.Pod) bool {
	const mover = "mover"
	return slices.ContainsFunc(twin.Spec.Containers, func(c corev1.Container) bool {
		return c.Name == mover && len(c.Args) > 0 && c.Args[0] == mover
	})
}

// twinBlocker names the original of a twin PVC too, because the consumer does not know the twin's name. It quotes what
// the consumer has written.
func twinBlocker(twin *corev1.PersistentVolumeClaim) Blocker {
	original := cmp.Or(twin.Annotations[v1alpha1.AnnotationOriginNamespace], twin.Namespace) + "/" +
		cmp.Or(twin.Annotations[v1alpha1.AnnotationOriginName], twin.Name)
	return Blocker{Name: twin.Namespace + "/" + twin.Name, State: OnlyCopy,
		Detail: fmt.Sprintf("this has the only current copy of a consumer's PVC %.320q", original),
		WayOut: "Ask the consumer to move it home: spillway migrate KIND/NAME --to home --volumes",
		Loss:   "the consumer's only current copy is deleted"}
}
