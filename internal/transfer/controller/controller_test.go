package controller

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/gentype"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/transfer"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// fakeMovers copy for ever, unless quick is set. Those of the transfer "hung" never respond.
type fakeMovers struct {
	mu     sync.Mutex
	quick  bool
	status mover.Status
}

func (m *fakeMovers) Sync(ctx context.Context, spec movers.Spec) (movers.State, error) {
	if spec.Transfer.Name == "hung" {
		<-ctx.Done()
		return movers.State{}, ctx.Err()
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.status.Connected = true
	m.status.Checked = true
	m.status.Current.CopiedBytes++
	if m.quick {
		m.status.Finished = []mover.Round{{Duration: time.Millisecond}}
	}
	return movers.State{Status: new(m.status), ReceiverReady: true}, nil
}

func (m *fakeMovers) StartFinalRound(_ context.Context, _ *v1alpha1.VolumeTransfer, nonce string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status.Current = mover.Round{Nonce: nonce, SourceDigest: "same", TargetDigest: "same"}
	return nil
}

func (m *fakeMovers) Stop(context.Context, *v1alpha1.VolumeTransfer, ...mover.Role) (bool, error) {
	return true, nil
}

func (m *fakeMovers) Audit(context.Context, movers.Spec) (movers.AuditState, error) {
	return movers.AuditState{Digest: "same"}, nil
}

type fakePeerings struct {
	client.Peerings
	peering *v1alpha1.Peering
}

func (f fakePeerings) Get(_ context.Context, name string, _ metav1.GetOptions) (*v1alpha1.Peering, error) {
	if f.peering == nil {
		return nil, apierrors.NewNotFound(v1alpha1.PeeringResource.GroupResource(), name)
	}
	return f.peering, nil
}

// fixture has a home with the scaled-down StatefulSet shop/db, and the peer west.
type fixture struct {
	t          *testing.T
	cfg        Config
	home, peer *fake.Clientset
	custom     *clienttesting.Fake
	movers     *fakeMovers
	events     *record.FakeRecorder
}

func object(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, UID: types.UID("uid-" + name), ResourceVersion: "1"}
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, custom: &clienttesting.Fake{}, movers: &fakeMovers{}, events: record.NewFakeRecorder(100)}
	f.home = fake.NewSimpleClientset(&corev1.Namespace{ObjectMeta: object("", "shop")},
		&appsv1.StatefulSet{ObjectMeta: object("shop", "db")},
		&storagev1.StorageClass{ObjectMeta: object("", v1alpha1.VolumeClass), Provisioner: v1alpha1.VolumeProvisioner})
	f.peer = fake.NewSimpleClientset(&corev1.PersistentVolumeClaim{
		ObjectMeta: object("tenant", "twin"), Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
	})

	scheme := runtime.NewScheme()
	f.must(v1alpha1.AddToScheme(scheme))
	tracker := clienttesting.NewObjectTracker(scheme, serializer.NewCodecFactory(scheme).UniversalDecoder())
	f.custom.AddReactor("*", "*", clienttesting.ObjectReaction(tracker))
	f.custom.AddWatchReactor("*", func(a clienttesting.Action) (bool, watch.Interface, error) {
		w, err := tracker.Watch(a.GetResource(), "")
		return true, w, err
	})

	type (
		item = v1alpha1.VolumeTransfer
		list = v1alpha1.VolumeTransferList
	)

	f.cfg = Config{
		Client: f.home, Movers: f.movers, Events: f.events, Log: zap.NewNop(),
		Peerings: fakePeerings{peering: &v1alpha1.Peering{ObjectMeta: object("", "west"), Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}},
		Tenant:   func(string, string) (kubernetes.Interface, string, error) { return f.peer, "tenant", nil },
		Transfers: gentype.NewFakeClientWithList(f.custom, "", v1alpha1.VolumeTransferResource,
			v1alpha1.GroupVersion.WithKind("VolumeTransfer"),
			func() *item { return &item{} }, func() *list { return &list{} }, func(to, from *list) { to.ListMeta = from.ListMeta },
			func(l *list) []*item { return gentype.ToPointerSlice(l.Items) },
			func(l *list, items []*item) { l.Items = gentype.FromPointerSlice(items) }),
	}
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func newVolume(name string, pvc *corev1.PersistentVolumeClaim) *corev1.PersistentVolume {
	pv := &corev1.PersistentVolume{ObjectMeta: object("", name), Spec: corev1.PersistentVolumeSpec{
		PersistentVolumeSource:        corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{VolumeHandle: name}},
		ClaimRef:                      &corev1.ObjectReference{Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID},
		PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
	}}
	pv.Annotations = map[string]string{"pv.kubernetes.io/provisioned-by": "provisioner"}
	return pv
}

// addTransfer creates a bound PVC, its volume and a transfer to west, all with that name.
func (f *fixture) addTransfer(name string) {
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: object("shop", name)}
	pvc.Spec.VolumeName = name
	pvc.Status.Phase = corev1.ClaimBound
	f.must(errors.Join(f.home.Tracker().Add(pvc), f.home.Tracker().Add(newVolume(name, pvc))))
	_, err := f.cfg.Transfers.Create(f.t.Context(),
		&v1alpha1.VolumeTransfer{ObjectMeta: object("", name), Spec: v1alpha1.VolumeTransferSpec{
			Namespace: "shop", Workload: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"},
			PVCs: []v1alpha1.TransferPVC{{Name: name, UID: pvc.UID}}, To: "west", Method: v1alpha1.TransferCopy,
		}}, metav1.CreateOptions{})
	f.must(err)
}

// start runs the controller until the test ends.
func (f *fixture) start() {
	var wg sync.WaitGroup
	wg.Go(func() { New(f.cfg).Run(f.t.Context()) })
	f.t.Cleanup(wg.Wait)
}

// pass lets time pass, during which Kubernetes provisions, binds and reclaims volumes.
func (f *fixture) pass(d time.Duration) {
	ctx := f.t.Context()
	pvcs := f.home.CoreV1().PersistentVolumeClaims("shop")
	pvs := f.home.CoreV1().PersistentVolumes()
	for range d / (100 * time.Millisecond) {
		<-time.After(100 * time.Millisecond)
		synctest.Wait()
		list, _ := pvcs.List(ctx, metav1.ListOptions{})
		for _, pvc := range list.Items {
			if pvc.Spec.VolumeName == "" {
				pv := newVolume("for-"+pvc.Name, &pvc)
				pv.Labels = map[string]string{v1alpha1.LabelPeer: "west"}
				pvc.Spec.VolumeName = pv.Name
				pv.Annotations[v1alpha1.AnnotationTwinState] = "Created"
				pv.Annotations[v1alpha1.AnnotationTwinName] = "twin"
				f.must(f.home.Tracker().Add(pv))
			}

			pvc.Status.Phase = corev1.ClaimLost
			if pv, err := pvs.Get(ctx, pvc.Spec.VolumeName, metav1.GetOptions{}); err == nil && pv.Spec.ClaimRef.Name == pvc.Name {
				pvc.Status.Phase = corev1.ClaimBound
				pv.Status.Phase = corev1.VolumeBound
				_, _ = pvs.Update(ctx, pv, metav1.UpdateOptions{})
			}
			_, _ = pvcs.Update(ctx, &pvc, metav1.UpdateOptions{})
		}
	}
}

func (f *fixture) status(name string) v1alpha1.VolumeTransferStatus {
	t, err := f.cfg.Transfers.Get(f.t.Context(), name, metav1.GetOptions{})
	f.must(err)
	return t.Status
}

func TestController_RunsATransferBesideHungOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.movers.quick = true
		f.addTransfer("hung")
		f.addTransfer("data")
		f.start()
		f.pass(queryTimeout - time.Second)
		if s := f.status("data"); s.Phase != v1alpha1.TransferCompleted || s.Digest != "same" || s.Volumes[0].TargetTwinUID != "uid-twin" {
			t.Fatalf("status %+v, want a completed transfer", s)
		}
		pv, err := f.home.CoreV1().PersistentVolumes().Get(t.Context(), "data", metav1.GetOptions{})
		if err != nil || pv.Labels[v1alpha1.LabelPeer] != "west" || pv.Annotations[v1alpha1.AnnotationTransferredBy] != "data" {
			t.Errorf("the PVC has the volume %v (%v), want one in west", pv, err)
		}
		var events []string
		for len(f.events.Events) > 0 {
			events = append(events, <-f.events.Events)
		}
		if !slices.ContainsFunc(events, func(e string) bool { return strings.HasPrefix(e, "Normal TransferCompleted VolumeTransfer data") }) {
			t.Errorf("Events %q lack the completion", events)
		}

		f.must(f.cfg.Transfers.Delete(t.Context(), "hung", metav1.DeleteOptions{}))
		f.pass(time.Minute)
		f.home.ClearActions()
		f.custom.ClearActions()
		<-time.After(time.Hour)
		if n := len(f.home.Actions()) + len(f.custom.Actions()); n > 0 {
			t.Errorf("a completed transfer causes %d requests", n)
		}
	})
}

func TestController_LimitsProgressWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTransfer("data")
		f.start()
		f.pass(time.Second)
		f.custom.ClearActions()
		f.pass(20 * time.Second)

		writes := len(slices.DeleteFunc(f.custom.Actions(), func(a clienttesting.Action) bool { return a.GetSubresource() != "status" }))
		if s := f.status("data"); writes < 5 || writes > 10 || s.Progress.CopiedBytes == 0 {
			t.Errorf("%d status writes in 20 s, want 5 to 10; status %+v", writes, s)
		}
	})
}

func TestController_ReportsAndRetriesAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		until := time.Now().Add(time.Minute)
		f.home.PrependReactor("create", "persistentvolumeclaims", func(clienttesting.Action) (bool, runtime.Object, error) {
			return time.Now().Before(until), nil, errors.New("exceeded quota")
		})
		f.addTransfer("data")
		f.start()
		f.pass(30 * time.Second)
		if s := f.status("data"); s.Reason != v1alpha1.ReasonTransferRequestFailed || !strings.Contains(s.Message, "exceeded quota") {
			t.Errorf("status %+v does not report the quota", s)
		}

		f.pass(time.Minute)
		if s := f.status("data"); s.Phase != v1alpha1.TransferCopying || s.Reason != "" {
			t.Errorf("status %+v, want Copying", s)
		}
	})
}

func TestReadPeer(t *testing.T) {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "virtual", Labels: map[string]string{v1alpha1.LabelPeer: "west"}}}
	for name, row := range map[string]struct {
		change  func(*fixture)
		gone    bool
		refusal string
	}{
		"a peer that lends": {func(*fixture) {}, false, ""},
		"an unpeered peer":  {func(f *fixture) { f.cfg.Peerings = fakePeerings{} }, true, "does not borrow"},
		"a peer that still has a node": {func(f *fixture) {
			f.cfg.Peerings = fakePeerings{}
			f.must(f.home.Tracker().Add(node))
		}, false, "does not borrow"},
		"a data residency rule": {func(f *fixture) {
			ns := &corev1.Namespace{ObjectMeta: object("", "shop")}
			ns.Annotations = map[string]string{v1alpha1.AnnotationPeerSelector: "region=eu"}
			_, _ = f.home.CoreV1().Namespaces().Update(f.t.Context(), ns, metav1.UpdateOptions{})
		}, false, "may not use peer west"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			facts := &transfer.Facts{}
			row.change(f)
			f.must(New(f.cfg).readPeer(t.Context(),
				&v1alpha1.VolumeTransfer{Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", To: "west"}}, facts))
			if p := facts.Peer; p.Gone != row.gone || !strings.Contains(p.Refusal, row.refusal) || (p.Refusal == "") != (row.refusal == "") {
				t.Errorf("%s: %+v, want gone %t and %q", name, p, row.gone, row.refusal)
			}
		})
	}
}

func TestListTwinPods(t *testing.T) {
	f := newFixture(t)
	for _, pvc := range []string{"twin", "other"} {
		f.must(f.peer.Tracker().Add(&corev1.Pod{ObjectMeta: object("tenant", pvc), Spec: corev1.PodSpec{Volumes: []corev1.Volume{{
			VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc}},
		}}}}))
	}

	pods, err := New(f.cfg).listTwinPods(t.Context(), "west", &v1alpha1.VolumeTransfer{
		Status: v1alpha1.VolumeTransferStatus{Volumes: []v1alpha1.TransferVolume{{PVC: "data", SourceTwin: "twin"}}},
	})
	if err != nil || len(pods) != 1 || pods[0].Name != "twin" {
		t.Errorf("%v, %v, want the pod that mounts the source", pods, err)
	}
}

// The fence depends on both: the patch must remove the UID, and must fail on a volume that has changed.
func TestGuardedPatch(t *testing.T) {
	old := newVolume("data", &corev1.PersistentVolumeClaim{ObjectMeta: object("shop", "data")})
	changed := old.DeepCopy()
	changed.Spec.ClaimRef.UID = ""
	got, err := guardedPatch(old, changed)
	if want := `{"metadata":{"resourceVersion":"1"},"spec":{"claimRef":{"uid":null}}}`; err != nil || string(got) != want {
		t.Errorf("%s, %v, want %s", got, err, want)
	}
}
