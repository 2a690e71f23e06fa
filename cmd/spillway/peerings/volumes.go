package peerings

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/volumes"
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
