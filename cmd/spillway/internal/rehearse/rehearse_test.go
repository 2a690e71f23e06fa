package rehearse

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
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
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// faults are what a simulated cluster does wrong.
type faults struct {
	emptyAt, damagedAt int // the pod, counted from 1, that finds an empty or damaged disk; the reader is the third
	staysAtHome        bool
	phase              v1alpha1.TransferPhase // in which transfers stay
	interrupt          func()                 // called when a transfer is created
	keepsVolume        bool
	existingVolume     bool
}

// simulation plays the controllers, the kubelets and the storage driver of a cluster, each without delay.
type simulation struct {
	client.VolumeTransfers
	faults
	kube      *fake.Clientset
	r         *rehearsal
	out       bytes.Buffer
	transfers map[string]*v1alpha1.VolumeTransfer
	created   []v1alpha1.VolumeTransferSpec
	files     []string
	pods      int
}

func newSimulation(f faults, namespace string) *simulation {
	s := &simulation{faults: f, transfers: map[string]*v1alpha1.VolumeTransfer{}, kube: fake.NewSimpleClientset(
		&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "standard"}, Provisioner: "disk.example.com"},
		&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-west", Labels: map[string]string{v1alpha1.LabelPeer: "west"}}},
		&appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: cluster.ControllerName},
			Spec: appsv1.DeploymentSpec{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{
				Containers: []corev1.Container{{Image: "spillwayd:1"}},
			}}}},
	)}

	s.r = &rehearsal{
		opts: options{class: "standard", remoteClass: "fast", peer: "west", namespace: namespace, timeout: time.Minute},
		home: &cluster.Cluster{Kube: s.kube, VolumeTransfers: s}, steps: console.NewSteps(console.Terminal{Out: &s.out}, ""),
	}

	on := func(verb, resource string, do func(clienttesting.Action)) {
		s.kube.PrependReactor(verb, resource, func(a clienttesting.Action) (bool, runtime.Object, error) {
			do(a)
			return false, nil, nil
		})
	}

	on("create", "persistentvolumeclaims", func(a clienttesting.Action) {
		pvc := a.(clienttesting.CreateAction).GetObject().(*corev1.PersistentVolumeClaim)
		pvc.UID = "pvc"
		pvc.Spec.VolumeName = "pv"
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}}
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		if !s.existingVolume {
			pv.Annotations = map[string]string{"pv.kubernetes.io/provisioned-by": "disk.example.com"}
		}
		_ = s.kube.Tracker().Add(pv)
	})

	on("delete", "persistentvolumeclaims", func(clienttesting.Action) {
		volumes := corev1.SchemeGroupVersion.WithResource("persistentvolumes")
		if pv, err := s.kube.Tracker().Get(volumes, "", "pv"); err == nil && !s.keepsVolume &&
			pv.(*corev1.PersistentVolume).Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
			_ = s.kube.Tracker().Delete(volumes, "", "pv")
		}
	})

	on("create", "deployments", func(clienttesting.Action) { s.replacePod("home-1") })
	on("delete", "deployments", func(clienttesting.Action) { s.removePod() })
	on("create", "pods", func(a clienttesting.Action) {
		a.(clienttesting.CreateAction).GetObject().(*corev1.Pod).Status.ContainerStatuses = s.verify(s.files[:1])
	})
	on("delete", "pods", func(a clienttesting.Action) {
		if a.(clienttesting.DeleteAction).GetName() != s.r.objects.readerName() {
			s.replacePod("home-1")
		}
	})
	return s
}

// verify returns the status of the next pod's container verify, if the disk should have these files.
func (s *simulation) verify(files []string) []corev1.ContainerStatus {
	exit := &corev1.ContainerStateTerminated{Message: strings.Join(files, " ")}
	s.pods++
	switch s.pods {
	case s.emptyAt:
		exit.Message = "new"
	case s.damagedAt:
		exit.ExitCode = 1
		exit.Message = "file a is damaged"
	}
	return []corev1.ContainerStatus{{Name: "verify", State: corev1.ContainerState{Terminated: exit}}}
}

func (s *simulation) removePod() {
	_ = s.kube.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("pods"), s.r.objects.namespace, fmt.Sprint("pod-", len(s.files)))
}

func (s *simulation) replacePod(node string) {
	s.removePod()
	s.files = append(s.files, fmt.Sprint("file-", len(s.files)))
	pod := &corev1.Pod{ObjectMeta: s.r.objects.deployment().Spec.Template.ObjectMeta, Spec: corev1.PodSpec{NodeName: node}}
	pod.Namespace = s.r.objects.namespace
	pod.Name = fmt.Sprint("pod-", len(s.files))
	pod.UID = types.UID(pod.Name)
	pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, InitContainerStatuses: s.verify(s.files)}
	_ = s.kube.Tracker().Add(pod)
}

func (s *simulation) List(context.Context, metav1.ListOptions) (*v1alpha1.VolumeTransferList, error) {
	return &v1alpha1.VolumeTransferList{}, nil
}

func (s *simulation) Create(_ context.Context, t *v1alpha1.VolumeTransfer, _ metav1.CreateOptions) (*v1alpha1.VolumeTransfer, error) {
	s.transfers[t.Name] = t
	s.created = append(s.created, t.Spec)
	if s.interrupt != nil {
		s.interrupt()
	}

	t.Status.Phase = s.phase
	t.Status.Message = "no space"
	if s.phase != "" {
		return t, nil
	}

	t.Status.Phase = v1alpha1.TransferCompleted
	t.Status.Volumes = []v1alpha1.TransferVolume{{RetainedVolume: "retained", SourcePVC: "source"}}
	if t.Spec.To == "" || s.staysAtHome {
		s.replacePod("home-1")
	} else {
		s.replacePod("spillway-west")
	}
	return t, nil
}

func (s *simulation) Get(ctx context.Context, name string, _ metav1.GetOptions) (*v1alpha1.VolumeTransfer, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if t := s.transfers[name]; t != nil {
		return t, nil
	}
	return nil, apierrors.NewNotFound(v1alpha1.VolumeTransferResource.GroupResource(), name)
}

func (s *simulation) Patch(ctx context.Context, name string, _ types.PatchType, data []byte, _ metav1.PatchOptions, _ ...string) (
	*v1alpha1.VolumeTransfer, error,
) {
	t, err := s.Get(ctx, name, metav1.GetOptions{})
	if err == nil && t.Status.Phase == v1alpha1.TransferCompleted && bytes.Contains(data, []byte(`"release":true`)) {
		delete(s.transfers, name)
	}
	return t, err
}

// Delete aborts a transfer, unless it is committed.
func (s *simulation) Delete(ctx context.Context, name string, _ metav1.DeleteOptions) error {
	t, err := s.Get(ctx, name, metav1.GetOptions{})
	if err == nil && !t.Status.Phase.IsCommitted() {
		delete(s.transfers, name)
	}
	return err
}

// left returns the kinds of the rehearsal's objects that still exist.
func (s *simulation) left(t *testing.T) (kinds []string) {
	core := s.kube.CoreV1()
	namespace := s.r.objects.namespace
	all := metav1.ListOptions{}
	pods, _ := core.Pods(namespace).List(t.Context(), all)
	pvcs, _ := core.PersistentVolumeClaims(namespace).List(t.Context(), all)
	pvs, _ := core.PersistentVolumes().List(t.Context(), all)
	namespaces, _ := core.Namespaces().List(t.Context(), all)
	for kind, count := range map[string]int{
		"pod": len(pods.Items), "pvc": len(pvcs.Items), "pv": len(pvs.Items), "namespace": len(namespaces.Items), "transfer": len(s.transfers),
	} {
		if count > 0 {
			kinds = append(kinds, kind)
		}
	}

	slices.Sort(kinds)
	return kinds
}

func TestRun(t *testing.T) {
	for name, row := range map[string]struct {
		faults
		interrupted bool
		failedStep  string
		want, left  string
	}{
		"all is well":                {},
		"the copy is empty":          {faults: faults{emptyAt: 2}, failedStep: "data intact in west", want: "lost data"},
		"the retained disk is empty": {faults: faults{emptyAt: 3}, failedStep: "data intact on the retained disk", want: "lost data"},
		"the new disk is damaged":    {faults: faults{damagedAt: 4}, failedStep: "data intact on the new disk", want: "file a is damaged"},
		"the new disk is lost later": {faults: faults{emptyAt: 5}, failedStep: "data intact after mounting it again", want: "lost data"},
		"the pod does not follow":    {faults: faults{staysAtHome: true}, failedStep: "data intact in west", want: "runs on node home-1"},
		"an abort": {faults: faults{phase: v1alpha1.TransferAborted}, failedStep: "volume transferred to west",
			want: "aborted: no space"},
		"a timeout": {faults: faults{phase: v1alpha1.TransferCopying}, failedStep: "volume transferred to west",
			want: "out: Copying: no space"},
		"Ctrl-C before the commit": {faults: faults{phase: v1alpha1.TransferCopying}, interrupted: true,
			failedStep: "volume transferred to west", want: "interrupted"},
		"Ctrl-C after the commit": {interrupted: true, failedStep: "volume transferred to west", want: "interrupted"},
		"a transfer that hangs while it switches": {faults: faults{phase: v1alpha1.TransferSwitching},
			failedStep: "volume transferred to west", want: "cleanup is incomplete", left: "namespace pod pv pvc transfer"},
		"a disk that is not deleted": {faults: faults{keepsVolume: true}, failedStep: "scratch objects deleted",
			want: "PersistentVolume pv is not deleted", left: "namespace pv"},
		"an administrator's volume": {faults: faults{existingVolume: true}, failedStep: "data written at home",
			want: "existing PersistentVolume pv", left: "pv"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				if row.interrupted {
					row.interrupt = cancel
				}

				s := newSimulation(row.faults, "")
				err := s.r.run(ctx)
				if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
					t.Errorf("got %v, want %q", err, row.want)
				}

				failed := slices.IndexFunc(s.r.steps.Done, func(step console.Step) bool { return !step.OK })
				if row.failedStep != "" && (failed < 0 || s.r.steps.Done[failed].Name != row.failedStep) {
					t.Errorf("want %q to fail:\n%s", row.failedStep, &s.out)
				}
				if got := strings.Join(s.left(t), " "); got != row.left {
					t.Errorf("left %q, want %q", got, row.left)
				}

				class, _ := s.kube.StorageV1().StorageClasses().Get(t.Context(), "standard", metav1.GetOptions{})
				if got := class.Annotations[v1alpha1.AnnotationRehearsed]; (got == "disk.example.com") != (row.want == "") {
					t.Errorf("the class has the annotation %q", got)
				}
			})
		})
	}
}

func TestRun_InExistingNamespace(t *testing.T) {
	s := newSimulation(faults{}, "shop")
	if err := s.r.run(t.Context()); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, spec := range s.created {
		got = append(got, fmt.Sprintf("%s %s>%s %s %s", spec.Namespace, spec.From, spec.To, spec.PVCs[0].UID, spec.PVCs[0].StorageClassName))
	}

	if want := []string{"shop >west pvc fast", "shop west> pvc standard"}; !slices.Equal(got, want) {
		t.Errorf("created the transfers %q", got)
	}
	if slices.ContainsFunc(s.kube.Actions(), func(a clienttesting.Action) bool { return a.GetResource().Resource == "namespaces" }) {
		t.Error("the user's namespace was touched")
	}

	o := s.r.objects
	for _, spec := range []corev1.PodSpec{o.deployment().Spec.Template.Spec, o.reader("source").Spec} {
		if why := migration.PodSecurityViolations("restricted", &corev1.Pod{Spec: spec}); why != "" {
			t.Error(why)
		}
	}
}

func TestRun_RefusesBeforeWriting(t *testing.T) {
	for want, edit := range map[string]func(*options){
		"no StorageClass other":            func(o *options) { o.class = "other" },
		"creates no disks":                 func(o *options) { o.class = "spillway" },
		"no capacity from north":           func(o *options) { o.peer = "north" },
		"available PersistentVolume spare": func(*options) {},
	} {
		t.Run(want, func(t *testing.T) {
			s := newSimulation(faults{}, "")
			if strings.HasSuffix(want, "spare") {
				_ = s.kube.Tracker().Add(&corev1.PersistentVolume{
					ObjectMeta: metav1.ObjectMeta{Name: "spare"}, Spec: corev1.PersistentVolumeSpec{StorageClassName: "standard"},
				})
			}

			edit(&s.r.opts)
			if err := s.r.run(t.Context()); err == nil || !strings.Contains(err.Error(), want) || s.r.steps.Changed {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

func TestOptions(t *testing.T) {
	for want, edit := range map[string]func(*options){
		"are required":      func(o *options) { o.peer = "" },
		"neither CLASS nor": func(o *options) { o.class = "a=" },
		"must name a peer":  func(o *options) { o.peer = "home" },
		"must be positive":  func(o *options) { o.size.Quantity.Set(0) },
		"is not supported":  func(o *options) { o.format = "xml" },
		"a b home": func(o *options) {
			o.class = "a=b"
			o.peer = "peer/home"
		},
	} {
		t.Run(want, func(t *testing.T) {
			o := options{class: "standard", peer: "west", timeout: time.Minute}
			o.size.Quantity.Set(1)
			edit(&o)
			err := o.complete()
			if got := fmt.Sprintln(o.class, o.remoteClass, o.peer, err); !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		})
	}
}

func TestCommand_PrintsFailureAsJSON(t *testing.T) {
	clusters := clustertest.New(t)
	var out, progress bytes.Buffer
	cmd := Command(console.Terminal{Out: &out, Err: &progress})
	cmd.SetArgs([]string{"--kubeconfig", clusters.Kubeconfig, "--storage-class", "standard=fast", "--to", "west", "-o", "json"})
	cmd.SilenceErrors = true
	cmd.SilenceUsage = true
	if err := cmd.ExecuteContext(t.Context()); err == nil {
		t.Fatal("succeeded without a peer")
	}

	var got Result
	if err := json.Unmarshal(out.Bytes(), &got); err != nil || got.OK || got.Changed || got.StorageClass != "standard" ||
		got.Error == nil || !strings.Contains(got.Error.Message, `no Peering "west"`) {
		t.Errorf("printed %s: %v", &out, err)
	}
}
