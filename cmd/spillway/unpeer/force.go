package unpeer

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	podremoval "github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// forceRemove performs r without a controller.
func (u *Run) forceRemove(ctx context.Context, r removal) error {
	u.Steps.Changed = true
	if r.borrow {
		nodes, err := cluster.VirtualNodes(ctx, r.cluster, r.peering.Name)
		if err != nil {
			return err
		}
		if err := ForceDeleteNodes(ctx, r.cluster, nodes); err != nil {
			return err
		}
	}

	if r.share {
		if err := forceDeleteShare(ctx, r.cluster, r.peering); err != nil {
			return err
		}
	}
	if _, err := u.startRemoval(ctx, r); err != nil {
		return err
	}
	if err := removeFinalizers(ctx, r); err != nil {
		return err
	}
	if r.borrow {
		return removeSecrets(ctx, r)
	}

	return nil
}

// ForceDeleteNodes deletes virtual nodes and their pods. It cordons all of them first, so that no replacement is bound
// to the next one.
func ForceDeleteNodes(ctx context.Context, c *cluster.Cluster, nodes []corev1.Node) error {
	if err := Cordon(ctx, c, nodes); err != nil {
		return err
	}

	for i := range nodes {
		if err := forceDeleteNode(ctx, c, &nodes[i]); err != nil {
			return err
		}
	}
	return nil
}

// Cordon marks nodes unschedulable.
func Cordon(ctx context.Context, c *cluster.Cluster, nodes []corev1.Node) error {
	for i := range nodes {
		_, err := c.Kube.CoreV1().Nodes().Patch(ctx, nodes[i].Name, types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`),
			metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
		if err != nil && !apierrors.IsNotFound(err) {
			return cluster.WrapError(c, "cordon node "+nodes[i].Name, err)
		}
	}
	return nil
}

func removePod(ctx context.Context, c *cluster.Cluster, pod *corev1.Pod, method podremoval.Method) error {
	err := eviction.Remove(ctx, c.Kube, podremoval.Step{Pod: pod, Method: method})
	if eviction.IsObsolete(err) {
		return nil
	}
	return cluster.WrapError(c, fmt.Sprintf("delete pod %s/%s", pod.Namespace, pod.Name), err)
}

// forceDeleteNode deletes the pods of node without a grace period, and then the node and its Lease.
func forceDeleteNode(ctx context.Context, c *cluster.Cluster, node *corev1.Node) error {
	pods, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OnNode(node.Name))
	if err != nil {
		return cluster.WrapError(c, "list the pods on node "+node.Name, err)
	}

	for i := range pods.Items {
		if err := removePod(ctx, c, &pods.Items[i], podremoval.ForceDelete); err != nil {
			return err
		}
	}

	err = c.Kube.CoreV1().Nodes().Delete(ctx, node.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(node.UID))})
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "delete node "+node.Name, err)
	}

	err = c.Kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Delete(ctx, node.Name, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "delete the Lease of node "+node.Name, err)
	}
	return nil
}

// forceDeleteShare deletes the tenant of p. Until a cluster joins, there is only the identity namespace, whose label has
// a placeholder instead of a cluster ID. If other namespaces have that value too, they are another tenant's.
func forceDeleteShare(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) error {
	if p.Spec.ClusterID != "" {
		if err := ForceDeleteTenant(ctx, c, p.Spec.ClusterID); err != nil {
			return err
		}
	}

	namespaces, err := c.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
	if err != nil {
		return cluster.WrapError(c, "list the namespaces of tenants", err)
	}

	byTenant := map[string][]string{}
	for _, namespace := range namespaces.Items {
		id := namespace.Labels[v1alpha1.LabelTenant]
		byTenant[id] = append(byTenant[id], namespace.Name)
	}

	for id, names := range byTenant {
		if id != p.Spec.ClusterID && slices.Equal(names, []string{v1alpha1.TenantNamespacePrefix + p.Name}) {
			return ForceDeleteTenant(ctx, c, id)
		}
	}
	return nil
}

// ForceDeleteTenant deletes the namespaces and RBAC objects that are labelled with the tenant's cluster ID,
// cluster-wide and in Spillway's namespace.
func ForceDeleteTenant(ctx context.Context, c *cluster.Cluster, id string) error {
	ofTenant := metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant + "=" + id}
	namespaces, err := c.Kube.CoreV1().Namespaces().List(ctx, ofTenant)
	if err != nil {
		return cluster.WrapError(c, "list the namespaces of the tenant", err)
	}
	for i := range namespaces.Items {
		namespace := &namespaces.Items[i]
		if err := giveUpDisks(ctx, c, namespace.Name); err != nil {
			return err
		}

		err := c.Kube.CoreV1().Namespaces().Delete(ctx, namespace.Name,
			metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(namespace.UID))})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			return cluster.WrapError(c, "delete namespace "+namespace.Name, err)
		}
	}
	rbac := c.Kube.RbacV1()
	if err := rbac.ClusterRoleBindings().DeleteCollection(ctx, metav1.DeleteOptions{}, ofTenant); err != nil {
		return cluster.WrapError(c, "delete the ClusterRoleBindings of the tenant", err)
	}
	if err := rbac.RoleBindings(v1alpha1.SystemNamespace).DeleteCollection(ctx, metav1.DeleteOptions{}, ofTenant); err != nil {
		return cluster.WrapError(c, "delete the RoleBindings of the tenant", err)
	}
	return cluster.WrapError(c, "delete the ClusterRoles of the tenant",
		rbac.ClusterRoles().DeleteCollection(ctx, metav1.DeleteOptions{}, ofTenant))
}

// giveUpDisks ends the protection of the twin PVCs in a tenant namespace. Without a controller, their finalizers would
// keep the namespace forever.
func giveUpDisks(ctx context.Context, c *cluster.Cluster, namespace string) error {
	client := c.Kube.CoreV1().PersistentVolumeClaims(namespace)
	twins, err := client.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(c, "list the PVCs in namespace "+namespace, err)
	}

	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null},"$deleteFromPrimitiveList/finalizers":[%q]}}`,
		v1alpha1.AnnotationRetainDisk, v1alpha1.FinalizerRetainDisk)
	for _, twin := range cluster.Pointers(twins.Items) {
		if !slices.Contains(twin.Finalizers, v1alpha1.FinalizerRetainDisk) {
			continue
		}

		_, err := client.Patch(ctx, twin.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
		if err != nil && !apierrors.IsNotFound(err) {
			return cluster.WrapError(c, "remove the finalizer of PVC "+namespace+"/"+twin.Name, err)
		}
	}
	return nil
}

// removeFinalizers removes Spillway's finalizers for the parts that r removes.
func removeFinalizers(ctx context.Context, r removal) error {
	latest, err := r.cluster.Peerings.Get(ctx, r.peering.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && latest.UID != r.peering.UID) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(r.cluster, "read Peering "+r.peering.Name, err)
	}

	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"finalizers": r.keptFinalizers(latest.Finalizers), "resourceVersion": latest.ResourceVersion,
	}})
	if err != nil {
		return fmt.Errorf("encode finalizers of Peering %s: %w", latest.Name, err)
	}

	_, err = r.cluster.Peerings.Patch(ctx, latest.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cluster.WrapError(r.cluster, "remove the finalizers of Peering "+latest.Name, err)
}

// keptFinalizers returns the finalizers that remain after r: those of other controllers, and those of a part that
// stays.
func (r removal) keptFinalizers(finalizers []string) []string {
	kept := []string{}
	for _, finalizer := range finalizers {
		stillBorrows := !r.borrow && r.peering.Spec.Borrow != nil
		stillShares := !r.share && r.peering.Spec.Share != nil
		stays := (finalizer == peerings.FinalizerConsumer && stillBorrows) || (finalizer == peerings.FinalizerProvider && stillShares)
		if stays || !strings.HasPrefix(finalizer, peerings.FinalizerPrefix) {
			kept = append(kept, finalizer)
		}
	}
	return kept
}
