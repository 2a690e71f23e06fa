package controller

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/internal/transfer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxTwinPods limits how many pods of a peer one pass keeps in memory.
const maxTwinPods = 100

// plan returns the next step of a transfer that is not a query.
func (c *Controller) plan(ctx context.Context, t *v1alpha1.VolumeTransfer) (transfer.Step, error) {
	f := &transfer.Facts{
		Now: serverclock.Home.Now(), Nonce: rand.Text(),
		ListTwinPVCs: map[string]transfer.Result[[]*corev1.PersistentVolumeClaim]{},
	}

	readers := []func(context.Context, *v1alpha1.VolumeTransfer, *transfer.Facts) error{c.readVolumes, c.readPods, c.readWorkload}
	switch phase := t.Status.Phase; {
	case transfer.IsFinished(t):
		readers = append(readers[:0], c.readMigration)
	case phase == v1alpha1.TransferCompleted && !t.Spec.Release:
		readers = readers[:1]
	case phase == "":
		readers = append(readers, c.readPeer, c.readClasses)
		if metav1.HasAnnotation(t.ObjectMeta, v1alpha1.AnnotationFinalStatus) {
			readers = append(readers, c.readMigration)
		}
	case !phase.IsCommitted() && phase != v1alpha1.TransferAborting:
		readers = append(readers, c.readPeer)
	}

	for _, read := range readers {
		if err := read(ctx, t, f); err != nil {
			return transfer.Step{}, err
		}
	}

	for {
		step := transfer.Plan(t, f)
		if !step.Kind.IsQuery() {
			return step, nil
		}
		c.answer(ctx, t, step, f)
	}
}

// orNil turns NotFound into a nil object.
func orNil[T any](o *T, err error) (*T, error) {
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return o, err
}

// getAll returns those of the named objects that exist.
func getAll[T any](ctx context.Context, kind string, get func(context.Context, string, metav1.GetOptions) (*T, error),
	names []string) (map[string]*T, error) {
	objects := map[string]*T{}
	for _, name := range names {
		o, err := orNil(get(ctx, name, metav1.GetOptions{}))
		if err != nil {
			return nil, fmt.Errorf("get %s %s: %w", kind, name, err)
		}
		if o != nil {
			objects[name] = o
		}
	}

	return objects, nil
}

// listAll returns copies of the matching objects, so that the pages of the list can be freed. matches may be nil.
func listAll[T informer.Object, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error),
	matches func(T) bool) (objects []T, err error) {
	err = informer.Each(ctx, list, metav1.ListOptions{}, func(o T) bool {
		if matches == nil || matches(o) {
			objects = append(objects, o.DeepCopyObject().(T))
		}
		return true
	})
	return objects, err
}

func (c *Controller) readVolumes(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts) (err error) {
	core := c.cfg.Client.CoreV1()
	if f.PVCs, err = getAll(ctx, "PVC", core.PersistentVolumeClaims(t.Spec.Namespace).Get, transfer.PVCNames(t)); err != nil {
		return err
	}
	f.Volumes, err = getAll(ctx, "PersistentVolume", core.PersistentVolumes().Get, transfer.VolumeNames(t, f.PVCs))
	return err
}

func (c *Controller) readWorkload(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts) error {
	apps := c.cfg.Client.AppsV1()
	name := t.Spec.Workload.Name
	if t.Spec.Workload.Kind == v1alpha1.WorkloadDeployment {
		found, err := getAll(ctx, "Deployment", apps.Deployments(t.Spec.Namespace).Get, []string{name})
		if found[name] != nil {
			f.Workload = transfer.FromDeployment(found[name])
		}
		return err
	}

	found, err := getAll(ctx, "StatefulSet", apps.StatefulSets(t.Spec.Namespace).Get, []string{name})
	if found[name] != nil {
		f.Workload = transfer.FromStatefulSet(found[name])
	}
	return err
}

func (c *Controller) readClasses(ctx context.Context, _ *v1alpha1.VolumeTransfer, f *transfer.Facts) (err error) {
	if f.Classes, err = listAll[*storagev1.StorageClass](ctx, c.cfg.Client.StorageV1().StorageClasses().List, nil); err != nil {
		return fmt.Errorf("list StorageClasses: %w", err)
	}
	return nil
}

func (c *Controller) readPeer(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts) error {
	name := t.Spec.From + t.Spec.To // one is empty
	peering, err := orNil(c.cfg.Peerings.Get(ctx, name, metav1.GetOptions{}))
	if err != nil {
		return fmt.Errorf("get Peering %s: %w", name, err)
	}

	if peering == nil || peering.Spec.Borrow == nil || peering.DeletionTimestamp != nil {
		// The virtual nodes stay until their pods and volumes have been removed or given up.
		nodes, err := c.cfg.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + name, Limit: 1})
		if err != nil {
			return fmt.Errorf("list nodes of peer %s: %w", name, err)
		}
		f.Peer = transfer.Peer{Gone: len(nodes.Items) == 0,
			Refusal: "this cluster does not borrow from peer " + name + ": run spillway peer"}
		return nil
	}

	if t.Spec.To == "" {
		return nil
	}

	namespaces, err := getAll(ctx, "namespace", c.cfg.Client.CoreV1().Namespaces().Get, []string{t.Spec.Namespace})
	if ns := namespaces[t.Spec.Namespace]; ns != nil {
		f.Peer.Refusal = residency.Check(ns, peering).Message
	}
	return err
}

func (c *Controller) readMigration(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts) error {
	name := t.Annotations[v1alpha1.AnnotationMigration]
	uid := t.Labels[v1alpha1.LabelMigration]
	if name == "" {
		f.MigrationGone = uid == ""
		return nil
	}

	found, err := getAll(ctx, "Migration", c.cfg.Migrations(t.Spec.Namespace).Get, []string{name})
	if found[name] != nil {
		f.MigrationUID = found[name].UID
	}

	f.MigrationGone = found[name] == nil || string(f.MigrationUID) != uid
	return err
}

// answer sets the fact that a query asks for. An error is a fact too: the transfer may have to abort despite it.
func (c *Controller) answer(ctx context.Context, t *v1alpha1.VolumeTransfer, query transfer.Step, f *transfer.Facts) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	switch query.Kind {
	case transfer.SyncMovers:
		f.SyncMovers = transfer.ResultOf(c.cfg.Movers.Sync(ctx, query.Movers))
	case transfer.StopMovers:
		f.StopMovers = transfer.ResultOf(c.cfg.Movers.Stop(ctx, t, query.Keep...))
	case transfer.RunAudit:
		f.RunAudit = transfer.ResultOf(c.cfg.Movers.Audit(ctx, query.Movers))
	case transfer.ListAttachments:
		f.ListAttachments = transfer.ResultOf(listAll(ctx, c.cfg.Client.StorageV1().VolumeAttachments().List,
			func(a *storagev1.VolumeAttachment) bool {
				return f.Volumes[ptr.Deref(a.Spec.Source.PersistentVolumeName, "")] != nil
			}))
	case transfer.ListTransfers:
		f.ListTransfers = transfer.ResultOf(listAll(ctx, c.cfg.Transfers.List, func(other *v1alpha1.VolumeTransfer) bool {
			return other.Spec.Namespace == t.Spec.Namespace
		}))
	case transfer.ListVolumes:
		own := slices.Collect(maps.Values(f.Volumes))
		f.ListVolumes = transfer.ResultOf(listAll(ctx, c.cfg.Client.CoreV1().PersistentVolumes().List,
			func(pv *corev1.PersistentVolume) bool {
				return slices.ContainsFunc(own, func(own *corev1.PersistentVolume) bool { return transfer.SameDisk(pv, own) })
			}))
	case transfer.ListTwinPods:
		f.ListTwinPods = transfer.ResultOf(c.listTwinPods(ctx, query.Peer, t))
	case transfer.ListTwinPVCs:
		f.ListTwinPVCs[query.Peer] = transfer.ResultOf(c.listTwinPVCs(ctx, query.Peer, t.Spec.Namespace, f.Volumes))
	}
}

// listTwinPods returns the pods in a peer that mount the source or the target, regardless of their owner.
func (c *Controller) listTwinPods(ctx context.Context, peer string, t *v1alpha1.VolumeTransfer) ([]*corev1.Pod, error) {
	remote, tenant, err := c.cfg.Tenant(peer, t.Spec.Namespace)
	if err != nil {
		return nil, err
	}

	var pvcs []string
	for i := range t.Status.Volumes {
		pvcs = append(pvcs, t.Status.Volumes[i].SourceTwin, t.Status.Volumes[i].TargetTwin)
	}

	found := 0
	pods, err := listAll(ctx, remote.CoreV1().Pods(tenant).List, func(pod *corev1.Pod) bool {
		if !transfer.Mounts(&pod.Spec, pvcs...) {
			return false
		}
		found++
		return found <= maxTwinPods
	})

	if found > maxTwinPods {
		return nil, fmt.Errorf("more than %d pods mount the volumes", maxTwinPods)
	}
	return pods, err
}

// listTwinPVCs returns the twins of those volumes that are in a peer.
func (c *Controller) listTwinPVCs(ctx context.Context, peer, namespace string, volumes map[string]*corev1.PersistentVolume) (
	[]*corev1.PersistentVolumeClaim, error,
) {
	remote, tenant, err := c.cfg.Tenant(peer, namespace)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, pv := range volumes {
		if name := pv.Annotations[v1alpha1.AnnotationTwinName]; name != "" && pv.Labels[v1alpha1.LabelPeer] == peer {
			names = append(names, name)
		}
	}

	twins, err := getAll(ctx, "PVC", remote.CoreV1().PersistentVolumeClaims(tenant).Get, names)
	return slices.Collect(maps.Values(twins)), err
}
