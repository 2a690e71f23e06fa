package migration

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// selectPVCs returns the names of the bound PVCs that match.
func (c *checker) selectPVCs(plans []PVCPlan, match func(PVCPlan, *corev1.PersistentVolume) bool) (names []string) {
	for _, p := range plans {
		if pvc := find(c.in.Storage.PVCs, p.Name); pvc != nil {
			if pv := find(c.in.Storage.PVs, pvc.Spec.VolumeName); pv != nil && match(p, pv) {
				names = append(names, p.Name)
			}
		}
	}
	return names
}

func (c *checker) warnOfOfflineCopies(pvcs []PVCPlan) {
	const consequence = "allows no copy while the pod runs: everything is copied while it is stopped, so set maxDowntime accordingly"
	if names := c.selectPVCs(pvcs, func(p PVCPlan, _ *corev1.PersistentVolume) bool {
		return p.Pod != "" && slices.Contains(find(c.in.Storage.PVCs, p.Name).Spec.AccessModes, corev1.ReadWriteOncePod)
	}); len(names) > 0 {
		c.warn("the access mode ReadWriteOncePod of %s %s", listPVCs(names), consequence)
	}
	if names := c.selectPVCs(pvcs, func(p PVCPlan, pv *corev1.PersistentVolume) bool {
		return p.Pod != "" && volumes.MountsOnce(volumes.DriverOf(pv))
	}); len(names) > 0 {
		c.warn("the driver of %s cannot mount a disk twice, which %s", listPVCs(names), consequence)
	}
}

func (c *checker) warnOfLeavingHome(pvcs []PVCPlan) {
	if c.to == placement.Home {
		return
	}
	var all []string
	unproved := map[string]bool{}
	for _, p := range pvcs {
		all = append(all, p.Name)
		if p.Refusal != "" || unproved[p.TargetClass] || c.in.Storage.isWayBackRehearsed(c.to, p.TargetClass) {
			continue
		}
		unproved[p.TargetClass] = true
		c.warn("no rehearsal has copied a volume home from %s of %s, so a rollback is unproved: run spillway migrate rehearse "+
			"--storage-class %s --to %[2]s", cmp.Or(p.TargetClass, "the default class"), c.to,
			strings.TrimSuffix(p.StorageClass+"="+p.TargetClass, "="))
	}
	c.warn("backups and snapshots of home's disks no longer cover %s after the move: back up the data in %s", listPVCs(all), c.to)
	if names := c.selectPVCs(pvcs, func(_ PVCPlan, pv *corev1.PersistentVolume) bool {
		policy := cmp.Or(pv.Annotations[v1alpha1.AnnotationReclaimPolicy], string(pv.Spec.PersistentVolumeReclaimPolicy))
		return policy == string(corev1.PersistentVolumeReclaimRetain)
	}); len(names) > 0 {
		c.warn("the reclaim policy Retain of %s does not protect the new disk from a deletion of its PVC in %s, named transfer-…-target, "+
			"if the class there has the policy Delete: choose one that retains with --storage-class", listPVCs(names), c.to)
	}
}

// isWayBackRehearsed reports whether a rehearsal has copied from a class of a peer.
func (s *Storage) isWayBackRehearsed(peer, class string) bool {
	return s.findClass(func(c *storagev1.StorageClass) bool {
		return slices.Contains(strings.Split(c.Annotations[v1alpha1.AnnotationRehearsedPeers], ","), peer+"/"+class)
	}) != nil
}
