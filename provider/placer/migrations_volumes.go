package placer

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// PVCs, PersistentVolumes and transfers have separate caches, which lag independently. The Migration controller
// therefore repeats a decision with live reads if it cannot be taken back: creating a transfer, finishing a Migration,
// and ungating a pod with PVCs.

// Mounts returns the PVCs that the pods of a Deployment or StatefulSet mount.
func (c *Caches) Mounts(namespace string, name v1alpha1.WorkloadName) migration.Mounts {
	if d, ok := c.deployments.Get(namespace, name.Name); ok && name.Kind == v1alpha1.WorkloadDeployment {
		return migration.MountsOf(&d.Spec.Template)
	}
	if set, ok := c.statefulSets.Get(namespace, name.Name); ok && name.Kind == v1alpha1.WorkloadStatefulSet {
		return migration.MountsOfStatefulSet(set)
	}
	return migration.Mounts{}
}

// pvcsByNamespace returns the cached PVCs of the namespaces that have a Migration with spec.volumes.
func (m *migrationController) pvcsByNamespace(all []*v1alpha1.Migration) map[string][]*corev1.PersistentVolumeClaim {
	out := map[string][]*corev1.PersistentVolumeClaim{}
	for _, mg := range all {
		if mg.Spec.Volumes != nil {
			out[mg.Namespace] = nil
		}
	}

	if len(out) == 0 || m.cfg.Storage == nil {
		return nil
	}

	for _, pvc := range m.cfg.Storage.AllPVCs() {
		if list, needed := out[pvc.Namespace]; needed {
			out[pvc.Namespace] = append(list, pvc)
		}
	}
	return out
}

// volumeView collects the state of a Migration's volumes from the caches.
func (m *migrationController) volumeView(mg *v1alpha1.Migration, pass migrationPass) migration.VolumeView {
	nodes := m.caches.Nodes()
	v := migration.VolumeView{
		Mounts: map[v1alpha1.WorkloadName]migration.Mounts{}, PVCs: migration.Locate(pass.pvcs[mg.Namespace], m.cfg.Storage),
		Transfers: transfersOf(mg, pass.transfers), ReadyPeers: migration.ReadyPeers(nodes), Nodes: nodes, Refused: map[string]string{},
	}
	for _, w := range mg.Status.Workloads {
		v.Mounts[w.WorkloadName] = m.caches.Mounts(mg.Namespace, w.WorkloadName)
	}

	for name, r := range m.transfers.refusals {
		v.Refused[name] = r.why
	}
	return v
}

// advance is migration.Advance, except that a Migration with volumes finishes only if live reads agree. It updates view
// with them.
func (m *migrationController) advance(ctx context.Context, mg *v1alpha1.Migration,
	view *migration.View) (v1alpha1.MigrationStatus, []migration.WorkloadPlacement) {
	now := m.cfg.Clock.Now()
	status, placements := migration.Advance(mg, *view, now)
	finishes := status.Phase != mg.Status.Phase &&
		(status.Phase == v1alpha1.MigrationCompleted || status.Phase == v1alpha1.MigrationRolledBack)
	if !finishes || mg.Spec.Volumes == nil || status.StartTime == nil {
		return status, placements
	}
	if at, ok := m.checkFailedAt[mg.UID]; ok && now.Sub(at) < checkRetryDelay {
		return *mg.Status.DeepCopy(), nil
	}
	if err := m.refreshVolumes(ctx, mg, &view.Volumes); err != nil {
		m.checkFailed(ctx, mg, err)
		return *mg.Status.DeepCopy(), nil
	}

	return migration.Advance(mg, *view, now)
}

// refreshVolumes replaces the transfers and PVCs of a view with live reads. It reads the transfers first, so that the
// volumes are at least as new as a transfer that has ended.
func (m *migrationController) refreshVolumes(ctx context.Context, mg *v1alpha1.Migration, v *migration.VolumeView) error {
	var transfers []v1alpha1.VolumeTransfer
	if m.cfg.Transfers {
		list, err := m.transfers.client.List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelMigration})
		if err == nil {
			transfers = list.Items
		} else if !apierrors.IsNotFound(err) {
			return fmt.Errorf("list volumetransfers: %w", err)
		}
	}

	pvcs, err := m.cfg.Client.CoreV1().PersistentVolumeClaims(mg.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list PVCs of %s: %w", mg.Namespace, err)
	}

	pvs, err := m.readPVs(ctx, pvcs.Items)
	if err != nil {
		return err
	}

	v.Transfers = transfersOf(mg, byMigration(pointers(transfers)))
	v.PVCs = migration.Locate(pointers(pvcs.Items), &volumes.Snapshot{PVs: pointers(pvs)})
	return nil
}

func pointers[T any](list []T) []*T {
	out := make([]*T, len(list))
	for i := range list {
		out[i] = &list[i]
	}
	return out
}

// readVolumes reads the named PVCs, and then their PersistentVolumes. It omits those that do not exist.
func (m *migrationController) readVolumes(ctx context.Context, namespace string, names []string) (*migration.Storage, error) {
	s := &migration.Storage{}
	for _, name := range names {
		pvc, err := m.cfg.Client.CoreV1().PersistentVolumeClaims(namespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			s.PVCs = append(s.PVCs, *pvc)
		} else if !apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("get PVC %s/%s: %w", namespace, name, err)
		}
	}

	var err error
	s.PVs, err = m.readPVs(ctx, s.PVCs)
	return s, err
}

func (m *migrationController) readPVs(ctx context.Context, pvcs []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolume, error) {
	var out []corev1.PersistentVolume
	for i := range pvcs {
		name := pvcs[i].Spec.VolumeName
		if name == "" {
			continue
		}

		pv, err := m.cfg.Client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			out = append(out, *pv)
		} else if !apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("get PersistentVolume %s: %w", name, err)
		}
	}

	return out, nil
}

// readRoutes adds what every transfer depends on: the StorageClasses, the Peerings and the other transfers.
func (m *migrationController) readRoutes(ctx context.Context, s *migration.Storage) error {
	classes, err := m.cfg.Client.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list storageclasses: %w", err)
	}

	peerings, err := m.peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list peerings: %w", err)
	}

	s.Classes = classes.Items
	s.Peerings = peerings.Items
	s.Disabled = !m.cfg.Transfers
	if s.Disabled {
		return nil
	}

	transfers, err := m.transfers.client.List(ctx, metav1.ListOptions{})
	s.Disabled = isUnavailable(err)
	if s.Disabled {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list volumetransfers: %w", err)
	}

	s.Transfers = transfers.Items
	return nil
}

// assignments returns the places of a Migration's gated pods. A pod with PVCs gets one only if live reads agree.
func (m *migrationController) assignments(ctx context.Context, mg *v1alpha1.Migration, workloads []placement.Workload) []migration.Assignment {
	set := m.cfg.Policies.Set(mg.Namespace)
	live := map[types.UID]volumes.Verdict{}
	cached := migration.AssignWithVolumes(mg, workloads, set, set.Volumes)
	for _, a := range cached {
		if m.cfg.Transfers && len(translate.Claims(&a.Pod.Spec)) > 0 {
			live[a.Pod.UID] = m.liveVerdict(ctx, a.Pod)
		}
	}

	if len(live) == 0 {
		return cached
	}

	return migration.AssignWithVolumes(mg, workloads, set, func(pod *corev1.Pod) volumes.Verdict {
		if v, read := live[pod.UID]; read {
			return v
		}
		return volumes.Verdict{Constraint: volumes.Unknown} // the cache has held it back
	})
}

// liveVerdict returns where a pod's PVCs allow it to run now. That is unknown if they cannot be read.
func (m *migrationController) liveVerdict(ctx context.Context, pod *corev1.Pod) volumes.Verdict {
	s, err := m.readVolumes(ctx, pod.Namespace, translate.Claims(&pod.Spec))
	if err != nil {
		if ctx.Err() == nil {
			m.cfg.Log.Warn("cannot locate the volumes of a pod", zap.String("namespace", pod.Namespace), zap.String("name", pod.Name),
				zap.Error(err))
		}
		return volumes.Verdict{Constraint: volumes.Unknown}
	}
	return volumes.Check(liveLister{Lister: m.cfg.Storage, live: volumes.Snapshot{PVCs: pointers(s.PVCs), PVs: pointers(s.PVs)}}, pod)
}

// liveLister is a cache in which live reads replace some PVCs and their PersistentVolumes.
type liveLister struct {
	volumes.Lister
	live volumes.Snapshot
}

func (l liveLister) PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool) {
	if pvc, found := l.live.PVC(namespace, name); found {
		return pvc, true
	}
	return l.Lister.PVC(namespace, name)
}

func (l liveLister) PV(name string) (metav1.Object, bool) {
	if slices.ContainsFunc(l.live.PVCs, func(pvc *corev1.PersistentVolumeClaim) bool { return pvc.Spec.VolumeName == name }) {
		return l.live.PV(name)
	}
	return l.Lister.PV(name)
}
