//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (f *fixture) disks(cluster string) []string {
	f.Helper()
	disks, err := f.Disks(cluster, f.namespace)
	f.check(err)
	return disks
}

// expectOnlyVolumes waits until the namespace has that many ordinary volumes in each cluster, and transfers have left
// nothing else: no retained disk, no twin, no mover, no hold, no changed reclaim policy.
func (f *fixture) expectOnlyVolumes(atHome, inPeer int) {
	f.Helper()
	f.eventually(fmt.Sprintf("only %d volumes at home and %d in the peer are left", atHome, inPeer), func(ctx context.Context) error {
		return errors.Join(
			f.checkVolumes(ctx, home, atHome+inPeer, atHome), f.checkVolumes(ctx, peer, inPeer, inPeer),
			f.checkNoMoverObjects(ctx, home), f.checkNoMoverObjects(ctx, peer),
		)
	})
}

// checkVolumes checks the numbers of bound PVCs and PersistentVolumes, and of disks, in a cluster.
func (f *fixture) checkVolumes(ctx context.Context, cluster string, volumes, disks int) error {
	var errs []error
	count := func(what string, want int, names []string) {
		if len(names) != want {
			errs = append(errs, fmt.Errorf("%s has the %s %v, want %d", cluster, what, names, want))
		}
	}

	handles, err := f.Disks(cluster, f.namespace)
	if err != nil {
		return err
	}

	count("disks", disks, handles)
	pvs, err := f.Kube(cluster).CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var pvNames, pvcNames []string
	for _, pv := range f.VolumesOf(cluster, f.namespace, pvs.Items) {
		pvNames = append(pvNames, pv.Name)
		if policy := pv.Spec.PersistentVolumeReclaimPolicy; policy != corev1.PersistentVolumeReclaimDelete {
			errs = append(errs, fmt.Errorf("PersistentVolume %s has the reclaim policy %s", pv.Name, policy))
		}
	}

	count("PersistentVolumes", volumes, pvNames)
	if namespace := f.NamespaceIn(cluster, f.namespace); namespace != "" {
		pvcs, err := f.Kube(cluster).CoreV1().PersistentVolumeClaims(namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, pvc := range pvcs.Items {
			pvcNames = append(pvcNames, pvc.Name)
			if hold := pvc.Annotations[v1alpha1.AnnotationTransferHold]; hold != "" || pvc.Status.Phase != corev1.ClaimBound {
				errs = append(errs, fmt.Errorf("PVC %s is %s, and held by %q", pvc.Name, pvc.Status.Phase, hold))
			}
		}
	}

	count("PVCs", volumes, pvcNames)
	return errors.Join(errs...)
}

// checkNoMoverObjects checks the namespace for objects of movers. In Spillway's own namespace it tolerates those of
// other tests' transfers.
func (f *fixture) checkNoMoverObjects(ctx context.Context, cluster string) error {
	client, err := metadata.NewForConfig(f.Lab.Cluster(cluster).Config())
	if err != nil {
		return err
	}

	var errs []error
	for _, resource := range []schema.GroupVersionResource{
		{Version: "v1", Resource: "pods"}, {Version: "v1", Resource: "secrets"}, {Group: "batch", Version: "v1", Resource: "jobs"},
		{Group: "networking.k8s.io", Version: "v1", Resource: "networkpolicies"},
	} {
		list, err := client.Resource(resource).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, o := range list.Items {
			transfer := o.Labels[v1alpha1.LabelVolumeTransfer]
			if (o.Namespace == f.NamespaceIn(cluster, f.namespace) && (transfer != "" || testbed.IsMoverName(o.Name))) ||
				(o.Namespace == lab.SpillwayNamespace && transfer != "" && !f.isOfAnotherTest(ctx, transfer)) {
				errs = append(errs, fmt.Errorf("%s has %s %s/%s", cluster, resource.Resource, o.Namespace, o.Name))
			}
		}
	}

	return errors.Join(errs...)
}

func (f *fixture) isOfAnotherTest(ctx context.Context, transfer string) bool {
	t, err := f.Transfers.Get(ctx, transfer, metav1.GetOptions{})
	return err == nil && t.Spec.Namespace != f.namespace
}

// expectDeletionLeavesNothing deletes the namespace, and waits until its disks, twins and transfers are gone.
func (f *fixture) expectDeletionLeavesNothing() {
	f.Helper()
	f.check(f.Home.CoreV1().Namespaces().Delete(f.Context(), f.namespace, metav1.DeleteOptions{}))
	f.expectOnlyVolumes(0, 0)
	f.expectNoTransfers()

	f.eventually("the namespace is gone in both clusters", func(ctx context.Context) error {
		for _, cluster := range []string{home, peer} {
			name := f.NamespaceIn(cluster, f.namespace)
			if _, err := f.Kube(cluster).CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return errors.Join(fmt.Errorf("%s has the namespace %s", cluster, name), err)
			}
		}
		return nil
	})
}

func (f *fixture) expectNoTransfers() {
	f.Helper()
	f.eventually("the VolumeTransfers are gone", func(ctx context.Context) error {
		transfers, err := f.TransfersOf(ctx, f.namespace)
		if len(transfers) > 0 {
			err = fmt.Errorf("%s is %s: %s", transfers[0].Name, transfers[0].Status.Phase, transfers[0].Status.Message)
		}
		return err
	})
}

// expectDisks checks that a cluster has exactly these disks of the namespace.
func (f *fixture) expectDisks(cluster string, want []string) {
	f.Helper()
	if got := f.disks(cluster); !slices.Equal(got, want) {
		f.Errorf("%s has the disks %v, want %v", cluster, got, want)
	}
}
