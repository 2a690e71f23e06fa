package offload

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/internal/state/cached"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// fakeTransfers lists items and streams changes.
type fakeTransfers struct {
	peeringclient.VolumeTransfers
	items   []v1alpha1.VolumeTransfer
	changes *watch.FakeWatcher
	listed  atomic.Bool
}

func (*fakeTransfers) IsWatchListSemanticsUnSupported() bool { return true }

func (f *fakeTransfers) List(context.Context, metav1.ListOptions) (*v1alpha1.VolumeTransferList, error) {
	f.listed.Store(true)
	return &v1alpha1.VolumeTransferList{Items: f.items}, nil
}

func (f *fakeTransfers) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	return f.changes, nil
}

// A namespace is open towards a peer from the start of a transfer until its volume has left that peer.
func TestPolicies_FollowTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transfer := v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "t"},
			Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", To: "west"}}
		transfers := &fakeTransfers{items: []v1alpha1.VolumeTransfer{transfer}, changes: watch.NewFake()}
		kube := informertest.NewClientset()
		objects := metadataClient()
		p := newPolicies(nil, cached.Clients{Policies: onePolicy{}, Migrations: fakeMigrations{changes: watch.NewFake()}, Transfers: transfers,
			Peerings: fakePeerings{}, Metadata: objects, Kube: kube})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { p.Run(ctx) })
		expectOpen := func(when string, err error, want bool) {
			t.Helper()
			synctest.Wait()
			west := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "west"}}
			_, governed := p.Governed()["shop"]
			open := p.GrantWithoutNode(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, west).Pods
			if err != nil || !p.Synced() || open != want || governed != want {
				t.Errorf("%s: error %v, synced %t, open %t, governed %t", when, err, p.Synced(), open, governed)
			}
		}
		expectOpen("at first", nil, false)
		if transfers.listed.Load() {
			t.Error("VolumeTransfers are watched although no PVC is part of one")
		}

		_, err := kube.CoreV1().PersistentVolumeClaims("shop").Create(ctx, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
			Name: "target", Labels: map[string]string{v1alpha1.LabelVolumeTransfer: "t"}}}, metav1.CreateOptions{})
		expectOpen("in progress", err, true)

		transfer.Status.Phase = v1alpha1.TransferCompleted
		transfers.changes.Modify(transfer.DeepCopy())
		expectOpen("completed, without a volume", nil, false)

		pvs := corev1.SchemeGroupVersion.WithResource("persistentvolumes")
		expectOpen("with a volume", objects.Tracker().Create(pvs, &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
			Name: "pv", Labels: map[string]string{v1alpha1.LabelPeer: "west"},
			Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "t", v1alpha1.AnnotationOriginNamespace: "shop"},
		}}, ""), true)
		expectOpen("the volume is gone", objects.Tracker().Delete(pvs, "", "pv"), false)
	})
}
