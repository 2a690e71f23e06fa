package rehearse

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const avoidExistingVolume = "Rehearse with a larger --size, or with another StorageClass of the same driver."

// connect opens the cluster, and checks that the user and the controller can do their parts.
func (r *rehearsal) connect(ctx context.Context) (err error) {
	if r.home, err = cluster.Open(r.opts.local, "cluster"); err != nil {
		return err
	}
	if err := cluster.CheckPermissions(ctx, r.home, r.permissions()); err != nil {
		return err
	}
	if _, err := peerings.List(ctx, r.home, r.opts.peer); err != nil {
		return err
	}
	return cluster.RequireControllerIfVisible(ctx, r.home)
}

// permissions lists what the command writes, so that it does not fail at the end, or leave objects behind.
func (r *rehearsal) permissions() (out []cluster.Permission) {
	add := func(group, resource, namespace string, verbs ...string) {
		for _, verb := range verbs {
			out = append(out, cluster.Permission{Verb: verb, Group: group, Resource: resource, Namespace: namespace})
		}
	}

	add(v1alpha1.GroupName, v1alpha1.VolumeTransferResource.Resource, "", "create", "patch", "delete")
	add("storage.k8s.io", "storageclasses", "", "patch")
	add("", "persistentvolumes", "", "patch")
	add("", "persistentvolumeclaims", r.opts.namespace, "create", "delete")
	add("", "pods", r.opts.namespace, "create", "delete")
	add("apps", "deployments", r.opts.namespace, "create", "delete")
	if r.opts.namespace == "" {
		add("", "namespaces", "", "create", "delete")
	}
	return out
}

// prepare reads what the rehearsal needs, and refuses one that cannot work. It writes nothing.
func (r *rehearsal) prepare(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	r.class, err = r.home.Kube.StorageV1().StorageClasses().Get(ctx, r.opts.class, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return console.Problemf("To list them: "+r.home.Flags.Kubectl("get storageclasses"), "there is no StorageClass %s", r.opts.class)
	case err != nil:
		return cluster.WrapError(r.home, "get StorageClass "+r.opts.class, err)
	case volumes.UntransferableDriver(r.class.Provisioner) != "":
		return console.Problemf("Name another class.", "StorageClass %s: %s", r.class.Name, volumes.UntransferableDriver(r.class.Provisioner))
	case r.class.Provisioner == v1alpha1.VolumeProvisioner:
		return console.Problemf("Name a class whose driver provisions disks at home.",
			"StorageClass %s has the provisioner %s, which creates no disks", r.class.Name, r.class.Provisioner)
	}

	if err := r.checkExistingVolumes(ctx); err != nil {
		return err
	}
	if r.nodes, err = cluster.VirtualNodes(ctx, r.home, r.opts.peer); err != nil {
		return err
	}
	if len(r.nodes) == 0 {
		return console.Problemf("See "+r.home.Flags.Spillway("status")+".", "this cluster borrows no capacity from %s", r.opts.peer)
	}

	_, err = r.home.VolumeTransfers.List(ctx, metav1.ListOptions{Limit: 1})
	if apierrors.IsNotFound(err) {
		return console.Problemf("Upgrade it: "+r.home.Flags.Spillway("install"), "Spillway in %s cannot transfer volumes", r.home.Title())
	}
	if err != nil {
		return cluster.WrapError(r.home, "list VolumeTransfers", err)
	}

	controller, err := r.home.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(ctx, cluster.ControllerName, metav1.GetOptions{})
	if err != nil {
		return cluster.WrapError(r.home, "read the image of Spillway's controller", err)
	}

	_, err = r.home.Kube.Discovery().ServerResourcesForGroupVersion("security.openshift.io/v1")
	r.objects = newObjects(r.opts, &controller.Spec.Template.Spec, err == nil)
	return nil
}

// checkExistingVolumes refuses to create a PVC that could bind to an available PersistentVolume, which may hold data.
func (r *rehearsal) checkExistingVolumes(ctx context.Context) error {
	list, err := r.home.Kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(r.home, "list PersistentVolumes", err)
	}

	for i := range list.Items {
		pv := &list.Items[i]
		if pv.Spec.StorageClassName == r.class.Name && pv.Spec.ClaimRef == nil && r.opts.size.Cmp(pv.Spec.Capacity[corev1.ResourceStorage]) <= 0 {
			return console.Problemf(avoidExistingVolume, "the scratch PVC could bind to the available PersistentVolume %s", pv.Name)
		}
	}
	return nil
}
