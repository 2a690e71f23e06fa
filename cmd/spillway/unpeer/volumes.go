package unpeer

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const removalDeletesData = "Removing them deletes the data of the volumes that are still there."

// needsAbandon reports whether --force should abandon p's volumes now. It does not while the peer responds: the flag
// may have been set for Pending pods, and the annotation would outlast the command and apply to any later outage.
func needsAbandon(p *v1alpha1.Peering) bool {
	blocked := peerings.Condition(p, v1alpha1.ConditionVolumesRemoved)
	return blocked != nil && blocked.Reason == v1alpha1.ReasonVolumesUnreachable &&
		p.Annotations[v1alpha1.AnnotationAbandonVolumes] != "true"
}

// abandonVolumes lets the controller delete the PersistentVolumes whose data is in the peer.
func (u *Run) abandonVolumes(ctx context.Context, r removal) error {
	name := r.peering.Name
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:"true"}}}`, r.peering.UID, v1alpha1.AnnotationAbandonVolumes)
	if _, err := r.cluster.Peerings.Patch(ctx, name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: peerings.ManagerBorrow}); err != nil {
		return cluster.WrapError(r.cluster, "annotate Peering "+name, err)
	}
	u.Steps.Changed = true
	u.abandoned = append(u.abandoned, r.cluster)
	u.Steps.Note("The volumes in %s are abandoned: their PersistentVolumes are deleted here, and their data stays there.", name)
	return nil
}

// hasDataInProvider reports whether a consumer still has data in its provider after its own removal: it abandoned
// volumes, in this run or an earlier one, or no controller waited for them. The provider must then keep sharing,
// because its removal deletes the tenant namespaces with their PVCs. p is the consumer's Peering as this run found it.
func (u *Run) hasDataInProvider(ctx context.Context, consumer *cluster.Cluster, p *v1alpha1.Peering) bool {
	if slices.Contains(u.abandoned, consumer) || p.Annotations[v1alpha1.AnnotationAbandonVolumes] == "true" {
		return true
	}

	pvs, err := consumer.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + p.Name})
	if err != nil {
		// Without --force, the controller has waited for the volumes.
		if u.Options.Force {
			u.Steps.Note("Volumes may be left in the provider: %s", cluster.WrapError(consumer, "list PersistentVolumes", err))
		}
		return u.Options.Force
	}
	return slices.ContainsFunc(pvs.Items, func(pv corev1.PersistentVolume) bool { return pv.DeletionTimestamp == nil })
}

// previewPVCs names the tenant's PVCs that are deleted when the provider c stops sharing through p.
func (u *Run) previewPVCs(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) {
	whose := "that cluster"
	where := "here"
	if c != u.Home {
		whose = "this cluster"
		where = "in " + c.Context
	}

	pvcs, err := c.Kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin + "=" + p.Spec.ClusterID})
	if err != nil {
		u.Steps.Note("Any PVCs of %s will be deleted %s: %s", whose, where, cluster.WrapError(c, "list PersistentVolumeClaims", err))
		return
	}

	var names []string
	for _, pvc := range pvcs.Items {
		names = append(names, pvc.Namespace+"/"+pvc.Name)
	}

	if len(names) > 0 {
		u.Steps.Note("%s of %s will be deleted %s, with the data: %s", console.Plural(len(names), "PVC"), whose, where,
			console.JoinNames(names, 5))
	}
}
