package placer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// transferFixture is a migrationFixture whose only pod mounts the PVC uploads. Its caches of storage and transfers lag
// until syncCaches.
type transferFixture struct {
	*migrationFixture
	pvc    *corev1.PersistentVolumeClaim
	pv     *corev1.PersistentVolume
	api    *fakeTransferClient
	cached *cachedStorage
}

type fakeTransferClient struct {
	client.VolumeTransfers
	items   []v1alpha1.VolumeTransfer
	listErr error
	lists   int
}

func (f *fakeTransferClient) List(context.Context, metav1.ListOptions) (*v1alpha1.VolumeTransferList, error) {
	f.lists++
	return (&v1alpha1.VolumeTransferList{Items: f.items}).DeepCopy(), f.listErr
}

func (f *fakeTransferClient) Create(_ context.Context, t *v1alpha1.VolumeTransfer, _ metav1.CreateOptions) (*v1alpha1.VolumeTransfer, error) {
	f.items = append(f.items, *t)
	return t, nil
}

func (f *fakeTransferClient) Patch(_ context.Context, name string, _ types.PatchType, patch []byte, _ metav1.PatchOptions,
	_ ...string) (*v1alpha1.VolumeTransfer, error) {
	i := slices.IndexFunc(f.items, func(t v1alpha1.VolumeTransfer) bool { return t.Name == name })
	patched := v1alpha1.VolumeTransfer{}
	err := merge(f.items[i], patch, &patched)
	f.items[i] = patched
	return &patched, err
}

type noPeerings struct{ client.Peerings }

func (noPeerings) List(context.Context, metav1.ListOptions) (*v1alpha1.PeeringList, error) {
	return &v1alpha1.PeeringList{}, nil
}

// cachedStorage implements volumes.Cache and transferCache.
type cachedStorage struct{ volumes.Snapshot }

func (s *cachedStorage) AllPVCs() []*corev1.PersistentVolumeClaim { return s.PVCs }
func (s *cachedStorage) List() []*v1alpha1.VolumeTransfer         { return slices.Clone(s.VolumeTransfers) }
func (*cachedStorage) HasSynced() bool                            { return true }
func (*cachedStorage) Run(context.Context)                        {}

// Mounts implements migrationCaches. The pods name their PVCs.
func (*migrationFixture) Mounts(string, v1alpha1.WorkloadName) migration.Mounts {
	return migration.Mounts{}
}

func uploads() []corev1.Volume {
	return []corev1.Volume{{VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "uploads"}}}}
}

func newTransferFixture(t *testing.T) *transferFixture {
	spec := toWest()
	spec.Volumes = &v1alpha1.MigrationVolumes{StorageClasses: map[string]string{"fast": "gp3"}}
	c := &transferFixture{migrationFixture: newMigrationFixture(t, 1, spec), api: &fakeTransferClient{}, cached: &cachedStorage{},
		pvc: &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "uploads", UID: "u"},
			Spec:   corev1.PersistentVolumeClaimSpec{StorageClassName: new("fast"), VolumeName: "pv"},
			Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound}},
		pv: &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv",
			Annotations: map[string]string{"pv.kubernetes.io/provisioned-by": "ebs.csi.aws.com"}}},
	}

	c.pods[0].Spec.Volumes = uploads()
	c.rules = func(m *v1alpha1.Migration) policy.Set {
		return policy.NewSet(nil, []*v1alpha1.Migration{m}).WithVolumes(c.cached)
	}

	classes := []storagev1.StorageClass{{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
		{ObjectMeta: metav1.ObjectMeta{Name: "fast"}, Provisioner: "ebs.csi.aws.com"}}
	for request, read := range map[string]func() runtime.Object{
		"get persistentvolumeclaims": func() runtime.Object { return c.pvc },
		"get persistentvolumes":      func() runtime.Object { return c.pv },
		"list persistentvolumeclaims": func() runtime.Object {
			return &corev1.PersistentVolumeClaimList{Items: []corev1.PersistentVolumeClaim{*c.pvc}}
		},
		"list persistentvolumes": func() runtime.Object { return &corev1.PersistentVolumeList{Items: []corev1.PersistentVolume{*c.pv}} },
		"list storageclasses":    func() runtime.Object { return &storagev1.StorageClassList{Items: classes} },
	} {
		verb, resource, _ := strings.Cut(request, " ")
		c.client.PrependReactor(verb, resource, func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, read().DeepCopyObject(), nil
		})
	}

	c.restart()
	c.syncCaches()
	return c
}

func (c *transferFixture) restart() {
	c.migrationFixture.restart()
	c.m.cfg.Transfers = true
	c.m.cfg.Storage = c.cached
	c.m.peerings = noPeerings{}
	c.m.transfers.client = c.api
	c.m.transfers.cache = c.cached
}

func (c *transferFixture) syncCaches() {
	c.cached.Snapshot = volumes.Snapshot{PVCs: []*corev1.PersistentVolumeClaim{c.pvc.DeepCopy()}, PVs: []*corev1.PersistentVolume{c.pv.DeepCopy()},
		VolumeTransfers: pointers((&v1alpha1.VolumeTransferList{Items: c.api.items}).DeepCopy().Items)}
}

func (c *transferFixture) run(seconds int) {
	for range seconds {
		c.tick()
	}
}

// stopPod holds the PVC, and replaces the pod with a gated one.
func (c *transferFixture) stopPod() {
	c.pvc.Annotations = map[string]string{v1alpha1.AnnotationTransferHold: c.api.items[0].Name}
	c.pods = nil
	c.create()
	c.pods[0].Spec = corev1.PodSpec{Volumes: uploads(), SchedulingGates: []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}}
}

func (c *transferFixture) completeTransfer() {
	c.pvc.Annotations = nil
	c.pv.Labels = map[string]string{v1alpha1.LabelPeer: "west"}
	c.api.items[0].Status.Phase = v1alpha1.TransferCompleted
}

func TestMigrations_TransferWithStaleCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTransferFixture(t)
		c.run(10)
		c.restart()
		c.run(10)
		if got := c.api.items; len(got) != 1 || got[0].Spec.PVCs[0] != (v1alpha1.TransferPVC{Name: "uploads", UID: "u", StorageClassName: "gp3"}) ||
			got[0].Labels[v1alpha1.LabelMigration] != "m" || strings.Contains(c.mg.Status.Message, "in progress") {
			t.Fatalf("transfers %+v, message %q", got, c.mg.Status.Message)
		}

		c.stopPod()
		c.run(10)
		if !placement.Gated(c.pods[0]) {
			t.Fatal("the pod is ungated while its PVC is held")
		}

		c.completeTransfer() // the caches still show the volume at home
		c.run(10)
		c.expect(0, 1, 0)
		c.syncCaches()
		c.until(v1alpha1.MigrationCompleted)
		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Volumes.Release = true })
		c.tick()
		if len(c.api.items) != 1 || !c.api.items[0].Spec.Release {
			t.Errorf("transfers after the release: %+v", c.api.items)
		}
	})
}

func TestMigrations_RollbackWaitsForTransferThatIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTransferFixture(t)
		c.run(10)
		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Rollback = true })
		c.run(10)
		if c.mg.Status.Phase != v1alpha1.MigrationRollingBack || !c.api.items[0].Spec.Abort {
			t.Fatalf("is %s with transfer %+v", c.mg.Status.Phase, c.api.items[0].Spec)
		}

		c.api.items[0].Status.Phase = v1alpha1.TransferAborted
		c.api.listErr = errors.New("timeout")
		c.run(10)
		if c.mg.Status.Phase != v1alpha1.MigrationRollingBack {
			t.Fatalf("is %s without a live read", c.mg.Status.Phase)
		}

		c.api.listErr = nil
		c.until(v1alpha1.MigrationRolledBack)
	})
}

func TestMigrations_ChecksPVCAgainBeforeItsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTransferFixture(t)
		c.until(v1alpha1.MigrationMoving)
		c.pvc.Status.Phase = corev1.ClaimLost
		c.run(30)
		if len(c.api.items) > 0 || !strings.Contains(c.mg.Status.Message, "PVC uploads cannot move to west: it is not bound") {
			t.Fatalf("transfers %+v, message %q", c.api.items, c.mg.Status.Message)
		}

		c.pvc.Status.Phase = corev1.ClaimBound
		c.run(10)
		if len(c.api.items) != 1 {
			t.Errorf("transfers %+v", c.api.items)
		}
	})
}

func TestMigrations_RefusedWithoutTransfers(t *testing.T) {
	for name, change := range map[string]func(*transferFixture){
		"disabled in the chart": func(c *transferFixture) { c.m.cfg.Transfers = false },
		"no CRD": func(c *transferFixture) {
			c.api.listErr = apierrors.NewNotFound(v1alpha1.VolumeTransferResource.GroupResource(), "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTransferFixture(t)
				change(c)
				c.until(v1alpha1.MigrationRefused)
				if c.mg.Status.Message != migration.DisabledMessage {
					t.Error(c.mg.Status.Message)
				}
			})
		})
	}
}

func TestMigrations_DeletedAbortsUncommittedTransfers(t *testing.T) {
	for phase, aborted := range map[v1alpha1.TransferPhase]bool{v1alpha1.TransferCopying: true, v1alpha1.TransferSwitching: false} {
		t.Run(string(phase), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTransferFixture(t)
				c.run(10)
				c.api.items[0].Status.Phase = phase
				c.syncCaches()
				c.restart()
				if !c.m.needsTransferWatch(t.Context(), nil) {
					t.Error("a new process does not watch the transfer")
				}

				c.m.reconcileAll(t.Context(), nil)
				if c.api.items[0].Spec.Abort != aborted {
					t.Errorf("%s: abort = %t", phase, !aborted)
				}
			})
		})
	}
}

func TestMigrations_NoTransferWatchWithoutVolumes(t *testing.T) {
	c := newTransferFixture(t)
	plain := []*v1alpha1.Migration{{Spec: toWest()}}
	for range 3 {
		if c.m.needsTransferWatch(t.Context(), plain) || c.api.lists != 1 {
			t.Fatalf("watches, or has listed %d times", c.api.lists)
		}
	}
	if !c.m.needsTransferWatch(t.Context(), []*v1alpha1.Migration{c.mg}) {
		t.Error("does not watch for a Migration with spec.volumes")
	}
}

func TestTransferPatch(t *testing.T) {
	before := &v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{UID: "u"}}
	before.Spec.MaxDowntime = &metav1.Duration{Duration: time.Minute}
	const want = `{"metadata":{"uid":"u"},"spec":{"bandwidthLimit":null,"maxDowntime":null,"paused":true}}`
	got, err := transferPatch(migration.TransferUpdate{Transfer: before, Spec: v1alpha1.VolumeTransferSpec{Paused: true}})
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestTrim_KeepsPVCsOfTemplates(t *testing.T) {
	d := &appsv1.Deployment{}
	d.Spec.Template.Spec.Volumes = append(uploads(), corev1.Volume{Name: "other"})
	trimDeployment(d)
	if len(d.Spec.Template.Spec.Volumes) != 1 || len(migration.MountsOf(&d.Spec.Template).PVCs) != 1 {
		t.Errorf("volumes = %v", d.Spec.Template.Spec.Volumes)
	}
}
