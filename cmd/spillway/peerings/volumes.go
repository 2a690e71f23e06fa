package peerings

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ReadVolumes reads the objects that volumes.Check needs for the pods of a namespace. It returns nil if none of specs
// has a PVC, or if the user may not list all of these objects.
func ReadVolumes(ctx context.Context, c *cluster.Cluster, namespace string, specs ...*corev1.PodSpec) (*volumes.Snapshot, error) {
	if !slices.ContainsFunc(specs, volumes.HasPVC) {
		return nil, nil
	}
	classes, err := cluster.IgnoreForbidden(c.Kube.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{}))
	if classes == nil {
		return nil, cluster.WrapError(c, "list StorageClasses", err)
	}
	pvcs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumeClaims(namespace).List(ctx, metav1.ListOptions{}))
	if pvcs == nil {
		return nil, cluster.WrapError(c, "list the PersistentVolumeClaims of namespace "+namespace, err)
	}
	pvs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{}))
	if pvs == nil {
		return nil, cluster.WrapError(c, "list PersistentVolumes", err)
	}
	return &volumes.Snapshot{PVCs: cluster.Pointers(pvcs.Items), PVs: cluster.Pointers(pvs.Items),
		Classes: cluster.Pointers(classes.Items)}, nil
}

// transferIndex has, by namespace, the VolumeTransfers and the peers that have transferred volumes.
type transferIndex struct {
	transfers map[string][]*v1alpha1.VolumeTransfer
	peers     map[string][]string
}

// readTransfers omits what the user may not list.
func readTransfers(ctx context.Context, c *cluster.Cluster) (transferIndex, error) {
	index := transferIndex{transfers: map[string][]*v1alpha1.VolumeTransfer{}, peers: map[string][]string{}}
	list, err := cluster.IgnoreForbidden(c.VolumeTransfers.List(ctx, metav1.ListOptions{}))
	if err != nil && !apierrors.IsNotFound(err) { // NotFound: the CRD is not installed
		return index, cluster.WrapError(c, "list VolumeTransfers", err)
	}
	for i := 0; list != nil && i < len(list.Items); i++ {
		t := &list.Items[i]
		index.transfers[t.Spec.Namespace] = append(index.transfers[t.Spec.Namespace], t)
	}
	pvs, err := cluster.IgnoreForbidden(c.Kube.CoreV1().PersistentVolumes().List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer}))
	if pvs == nil {
		return index, cluster.WrapError(c, "list PersistentVolumes", err)
	}
	for _, pv := range cluster.Pointers(pvs.Items) {
		if peer, namespace := volumes.TransferredTo(pv); peer != "" {
			index.peers[namespace] = append(index.peers[namespace], peer)
		}
	}
	return index, nil
}

func (x transferIndex) addTo(set policy.Set, namespace string) policy.Set {
	return set.WithTransfers(x.transfers[namespace], x.peers[namespace])
}
