package migration

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// selectPVCs returns the names of the bound PVCs that match.
func (c *checker) selectPVCs(plans []PVCPlan, match func(*corev1.PersistentVolume) bool) (names []string) {
	for _, p := range plans {
		if pvc := find(c.in.Storage.PVCs, p.Name); pvc != nil {
			if pv := find(c.in.Storage.PVs, pvc.Spec.VolumeName); pv != nil && match(pv) {
				names = append(names, p.Name)
			}
		}
	}
	return names
}

// warnOfOfflineCopies adds one warning for each cause of an offline copy.
func (c *checker) warnOfOfflineCopies(pvcs []PVCPlan) {
	byCause := map[string][]PVCPlan{}
	podBytes := map[string]int64{} // a pod's volumes are copied together
	for _, p := range pvcs {
		pvc := find(c.in.Storage.PVCs, p.Name)
		if pvc == nil || p.Pod == "" {
			continue
		}

		pv := find(c.in.Storage.PVs, pvc.Spec.VolumeName)
		if pv == nil {
			continue
		}

		podBytes[p.Pod] += pv.Spec.Capacity.Storage().Value()
		if cause := c.offlineCause(pvc, pv); cause != "" {
			byCause[cause] = append(byCause[cause], p)
		}
	}

	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		var names []string
		var largest int64
		for _, p := range byCause[cause] {
			names = append(names, p.Name)
			largest = max(largest, podBytes[p.Pod])
		}

		c.warn("%s cannot be read while the pod runs, because %s: everything is copied while it is stopped, and only then are the "+
			"target's space, the files and fsGroup checked. maxDowntime must be at least %s, which covers full volumes at %d MiB/s",
			listPVCs(names), cause, volumes.EstimateCopy(largest), volumes.AssumedCopyRate)
	}
}

// offlineCause returns why a PVC needs an offline copy, or "".
func (c *checker) offlineCause(pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) string {
	switch {
	case slices.Contains(pvc.Spec.AccessModes, corev1.ReadWriteOncePod):
		return "the access mode is ReadWriteOncePod"
	case volumes.MountsOnce(volumes.DriverOf(pv)):
		return "the driver cannot mount a disk twice"
	case c.in.Spec.Volumes.OfflineCopy:
		return "offlineCopy is set"
	}

	return ""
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
	if names := c.selectPVCs(pvcs, func(pv *corev1.PersistentVolume) bool {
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
