package uninstall

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// findVolumes finds the transferred volumes of this cluster and of its tenants, the retained disks, and the other PVCs
// that need Spillway.
func (u *uninstallRun) findVolumes(ctx context.Context, t *inventory) error {
	own, err := transfers.AtConsumer(ctx, u.home, "")
	if err != nil {
		return err
	}

	twins, err := transfers.AtProvider(ctx, u.home, "")
	if err != nil {
		return err
	}

	all, err := transfers.List(ctx, u.home)
	if err != nil {
		return err
	}

	t.Transferred = append(own, twins...)
	t.RetainedDisks = slices.DeleteFunc(transfers.Retained(u.home.Ref(), all), func(d transfers.RetainedDisk) bool { return d.Peer != "" })
	classes, err := u.home.Kube.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(u.home, "list StorageClasses", err)
	}

	pvcs, err := u.home.Kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(u.home, "list PersistentVolumeClaims", err)
	}

	pvs, err := u.home.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(u.home, "list PersistentVolumes", err)
	}

	t.PVCs = dependentPVCs(volumes.Snapshot{PVCs: cluster.Pointers(pvcs.Items), PVs: cluster.Pointers(pvs.Items),
		Classes: cluster.Pointers(classes.Items)}, all)
	return nil
}

// dependentPVCs returns the PVCs in Spillway's namespace, those whose volume Spillway serves, and those that wait for
// one. The volume decides, because a transfer does not change a PVC's class. It omits the PVCs that
// --discard-volumes covers: transferred ones, and those that a transfer has created.
func dependentPVCs(s volumes.Snapshot, all []v1alpha1.VolumeTransfer) []string {
	ourClasses := map[string]bool{}
	pvs := map[string]*corev1.PersistentVolume{}
	for _, class := range s.Classes {
		ourClasses[class.Name] = class.Provisioner == v1alpha1.VolumeProvisioner
	}

	for _, pv := range s.PVs {
		pvs[pv.Name] = pv
	}

	var names []string
	for _, pvc := range s.PVCs {
		depends := pvc.Spec.StorageClassName != nil && ourClasses[*pvc.Spec.StorageClassName]
		if pv := pvs[pvc.Spec.VolumeName]; pv != nil {
			peer, ours := pv.Labels[v1alpha1.LabelPeer]
			depends = ours && (peer == "" || pv.Annotations[v1alpha1.AnnotationTransferredBy] == "")
		}

		ofTransfer := slices.ContainsFunc(all, func(t v1alpha1.VolumeTransfer) bool {
			return t.Name == pvc.Labels[v1alpha1.LabelVolumeTransfer] && t.Spec.Namespace == pvc.Namespace
		})
		if (depends && !ofTransfer) || pvc.Namespace == v1alpha1.SystemNamespace {
			names = append(names, pvc.Namespace+"/"+pvc.Name)
		}
	}

	slices.Sort(names)
	return names
}

// forgetTransfers removes the finalizers of the VolumeTransfers, which would keep their CRD. The controller must be
// gone: it would abort or release them. What they leave behind is recorded as leftovers.
func (u *uninstallRun) forgetTransfers(ctx context.Context) error {
	if u.options.discardVolumes {
		if _, err := transfers.Discard(ctx, u.home, u.steps, "", false); err != nil { // for peers whose Peering was gone
			return err
		}
	}

	all, err := transfers.List(ctx, u.home)
	if err != nil {
		return err
	}

	u.leftovers = append(u.leftovers, transferLeftovers(u.home.Ref(), all)...)
	for _, t := range all {
		if len(t.Finalizers) == 0 {
			continue
		}
		_, err := u.home.VolumeTransfers.Patch(ctx, t.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`),
			metav1.PatchOptions{FieldManager: install.ManagerInstall})
		if err := u.checkDelete("the finalizers of VolumeTransfer "+t.Name, err); err != nil {
			return err
		}
	}

	return nil
}

// transferLeftovers describes the retained disks at home, and the transfers that no controller has ended.
func transferLeftovers(ref cluster.KubeconfigRef, all []v1alpha1.VolumeTransfer) []string {
	var lines []string
	for _, disk := range transfers.Retained(ref, all) {
		if disk.Peer == "" {
			lines = append(lines, fmt.Sprintf("The retained disk of %s has the data up to %s. To delete it: %s; %s", disk, disk.CommitTime(),
				ref.Kubectl("patch pv", disk.Volume, `-p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'`),
				ref.Kubectl("-n", disk.Namespace, "delete pvc -l", v1alpha1.LabelVolumeTransfer+"="+disk.Transfer)))
		}
	}

	for i := range all {
		if t := &all[i]; t.Status.Phase.IsInProgress() {
			lines = append(lines, fmt.Sprintf("The transfer of %s in namespace %s has not ended, so these PVCs may be Lost. "+
				"No disk at home was deleted. To list its objects: %s", console.JoinNames(transfers.Summary(t).PVCs, 5), t.Spec.Namespace,
				ref.Kubectl("-n", t.Spec.Namespace, "get pv,pvc -l", v1alpha1.LabelVolumeTransfer+"="+t.Name)))
		}
	}
	return lines
}
