package handover

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// checkPVCs adds the disks to the Record.
func (c *checker) checkPVCs() {
	for _, pvc := range List[corev1.PersistentVolumeClaim](c.Home.Objects, c.Namespace) {
		if isEphemeral(pvc) || pvc.DeletionTimestamp != nil {
			continue
		}

		users, moves, stays := c.usersOf(pvc.Name)
		name := NameOf(pvc)
		pv := Get[corev1.PersistentVolume](c.Home.Objects, "", pvc.Spec.VolumeName)
		pods := podsMounting(c.Home.Objects, c.Namespace, pvc.Name)
		switch {
		case c.leaves(pvc) && moves:
			c.refuse(CauseOptions, name, remedyLeave, "%s stays at home, but its workload does not", name)
		case c.leaves(pvc) || (stays && !moves):
		case !moves && isGenerated(pvc): // checkMoves refuses the VolumeTransfer that it belongs to
		case stays || len(users) > 1:
			c.refuse(CauseVolume, name, "Keep its workloads at home with --leave, and copy its data by other means.",
				"%s is shared, but a disk passes to one workload or ordinal at a time", name)
		case !moves && len(pods) > 0:
			owner := ownerName(pods[0])
			c.refuse(CauseVolume, name, "Keep both at home with --leave "+owner+".", "%s is mounted by %s, which cannot be handed over", name, owner)
		case pv == nil:
			c.refuse(CauseVolume, name, "See its events, or keep it and its workload at home with --leave.", "%s is not bound", name)
		default:
			c.checkDisk(pvc, pv, strings.Join(users, ""))
		}
	}
}

// ownerName returns the controller of a pod, or the pod itself, as --leave names it.
func ownerName(pod *corev1.Pod) string {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return strings.ToLower(owner.Kind) + "/" + owner.Name
	}
	return NameOf(pod)
}

// usersOf returns the users of a PVC that move, in the format of Disk.User. moves is true if a workload that is handed
// over refers to the PVC, and stays if a workload or pod that remains at home does.
func (c *checker) usersOf(pvc string) (users []string, moves, stays bool) {
	for _, o := range c.Home.list(c.Namespace, workloadKinds()...) {
		names := []string{NameOf(o)}
		refers := slices.Contains(translate.Claims(&TemplateOf(o).Spec), pvc)
		if set, ok := o.(*appsv1.StatefulSet); ok {
			names, refers = ordinalUsers(set, pvc, refers)
		}

		switch {
		case !refers:
		case c.leaves(o):
			stays = true
		default:
			users = append(users, names...)
			moves = true
		}
	}

	for _, pod := range List[corev1.Pod](c.Home.Objects, c.Namespace) {
		left := slices.ContainsFunc(pod.OwnerReferences, func(o metav1.OwnerReference) bool {
			return slices.Contains(c.record.Leave, strings.ToLower(o.Kind)+"/"+o.Name)
		})
		podStays := (left || c.leaves(pod)) && !podstatus.IsTerminal(pod)
		if podStays && slices.Contains(translate.Claims(&pod.Spec), pvc) {
			stays = true
		}
	}

	return users, moves, stays
}

// ordinalUsers returns the pods of a StatefulSet that mount a PVC, and whether the StatefulSet refers to the PVC at
// all. It can do so without a pod, if the PVC's ordinal was scaled down.
func ordinalUsers(set *appsv1.StatefulSet, pvc string, inTemplate bool) (pods []string, refers bool) {
	start, end := ordinalsOf(set)
	for n := start; n < end && inTemplate; n++ {
		pods = append(pods, "pod/"+set.Name+"-"+strconv.Itoa(int(n)))
	}

	for _, t := range set.Spec.VolumeClaimTemplates {
		suffix, found := strings.CutPrefix(pvc, t.Name+"-"+set.Name+"-")
		if n, err := strconv.ParseUint(suffix, 10, 31); found && err == nil {
			if start <= int32(n) && int32(n) < end {
				pods = []string{"pod/" + set.Name + "-" + suffix}
			}
			return pods, true
		}
	}

	return pods, inTemplate
}

func (c *checker) checkDisk(pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume, user string) {
	name := NameOf(pvc)
	if pv.Labels[v1alpha1.LabelPeer] != c.record.Peering {
		cause := CauseNotMigrated
		remedy := "Move its workload with spillway migrate --volumes, and release the old disk."
		if user == "" && !slices.ContainsFunc(List[appsv1.StatefulSet](c.Home.Objects, c.Namespace), func(set *appsv1.StatefulSet) bool {
			_, refers := ordinalUsers(set, pvc.Name, false)
			return refers
		}) {
			cause = CauseVolume
			remedy = "No pod mounts it. Keep it at home with --leave " + name + "."
		}

		c.refuse(cause, name, remedy, "the data of %s is not in %s", name, c.record.Peering)
		return
	}

	if c.Cloud.Objects == nil {
		return
	}

	d := Disk{PVC: pvc.Name, User: user, HomeVolume: pv.Name, Twin: cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], pvc.Name),
		TwinNamespace: TenantNamespace(c.Cloud.Peering, cmp.Or(pv.Annotations[v1alpha1.AnnotationOriginNamespace], c.Namespace))}
	if twin := c.pvc(Home, d); twin != nil {
		d.Volume = twin.Spec.VolumeName
	}
	if c.isRestoring(d) {
		c.refuse(CauseVolume, name, "Follow the advice of spillway status.", "the twin of %s was deleted in the cloud, and is not restored yet", name)
		return
	}
	if !c.owns(Home, d) {
		c.refuse(CauseVolume, name, "See its events.", "the twin of %s is not bound in the cloud", name)
		return
	}

	d.ReclaimPolicy = c.volume(d).Spec.PersistentVolumeReclaimPolicy
	d.Retained = pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain
	c.record.Disks = append(c.record.Disks, d)
}
