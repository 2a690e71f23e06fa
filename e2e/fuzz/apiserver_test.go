//go:build linux

package fuzz

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	goruntime "runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// minAcceptedPercent is the share of pods that home's API server must accept, because a rejected pod tests nothing.
	minAcceptedPercent = 90

	// workersPerCPU keeps the processors busy while some workers wait for a response.
	workersPerCPU = 4
)

// TestAPIServer creates each pod as a dry run at home, and its twin as a dry run in the tenant's namespace.
func TestAPIServer(t *testing.T) {
	o := optionsFromFlags(t)
	kube := startCluster(t)
	run := &runner{options: o, kube: kube, denied: deniedFields(t), rejections: map[string]*rejection{}}
	run.checkAll(t.Context())
	t.Logf("%d pods and %d twins", o.pods, run.accepted.Load())
	if run.accepted.Load()*100 < int64(o.pods)*minAcceptedPercent {
		t.Errorf("home accepted only %d of %d pods", run.accepted.Load(), o.pods)
	}

	for _, r := range run.mostFrequent() {
		t.Logf("home rejected %d pods, such as pod %d: %s", r.count, r.pod, r.message)
	}

	t.Logf("this API server drops %q; TestRules covers them", run.droppedFields())
	for _, failure := range run.failures {
		t.Error(failure)
	}
}

// startCluster starts a cluster without nodes and creates the objects that the pods refer to.
func startCluster(t *testing.T) kubernetes.Interface {
	t.Helper()
	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "fuzz"}}, Progress: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	config := l.Cluster("fuzz").Config()
	config.ContentType = runtime.ContentTypeProtobuf
	config.WarningHandler = rest.NoWarnings{}
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	if err := createPrerequisites(t.Context(), kube); err != nil {
		t.Fatal(err)
	}

	return kube
}

// createPrerequisites creates the objects that admission looks up for the pods, and waits until it accepts a pod.
func createPrerequisites(ctx context.Context, kube kubernetes.Interface) error {
	var errs []error
	for _, name := range []string{homeNamespace, tenantNamespace} {
		_, err := kube.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}},
			metav1.CreateOptions{})
		errs = append(errs, err)
	}

	_, err := kube.CoreV1().ServiceAccounts(homeNamespace).Create(ctx,
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: accountName}}, metav1.CreateOptions{})
	errs = append(errs, err)
	_, err = kube.SchedulingV1().PriorityClasses().Create(ctx,
		&schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: priorityClass}, Value: priorityValue}, metav1.CreateOptions{})
	errs = append(errs, err)
	_, err = kube.NodeV1().RuntimeClasses().Create(ctx, &nodev1.RuntimeClass{
		ObjectMeta: metav1.ObjectMeta{Name: runtimeClass}, Handler: "sandbox",
		Overhead: &nodev1.Overhead{PodFixed: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(overheadCPU)}},
	}, metav1.CreateOptions{})
	if err := errors.Join(append(errs, err)...); err != nil {
		return fmt.Errorf("create prerequisites: %w", err)
	}

	return wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
		for _, namespace := range []string{homeNamespace, tenantNamespace} {
			if _, err := kube.CoreV1().ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{}); err != nil {
				return false, nil
			}
		}

		class := runtimeClass
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: homeNamespace, Name: "first"}, Spec: corev1.PodSpec{
			Containers:         []corev1.Container{{Name: "main", Image: "image"}},
			ServiceAccountName: accountName, PriorityClassName: priorityClass, RuntimeClassName: &class,
		}}
		_, err := dryRunCreate(ctx, kube, pod) // rejected until the admission plugins' caches have synced
		return err == nil, nil
	})
}

func dryRunCreate(ctx context.Context, kube kubernetes.Interface, pod *corev1.Pod) (*corev1.Pod, error) {
	return kube.CoreV1().Pods(pod.Namespace).Create(ctx, pod,
		metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}, FieldManager: v1alpha1.FieldManager})
}

// rejection is an error that the API server returned for count pods.
type rejection struct {
	message string
	pod     uint64 // the index of one such pod
	count   int
}

// runner holds the state of TestAPIServer.
type runner struct {
	options
	kube     kubernetes.Interface
	denied   map[string]bool
	next     atomic.Uint64
	accepted atomic.Int64
	sent     sync.Map // keys of the fields set in any generated pod
	kept     sync.Map // keys of the fields set in any pod that home's API server returned

	mu         sync.Mutex // guards the fields below
	rejections map[string]*rejection
	failures   []string
}

// checkAll checks all pods concurrently.
func (r *runner) checkAll(ctx context.Context) {
	var workers sync.WaitGroup
	for range workersPerCPU * goruntime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := r.next.Add(1) - 1; i < r.pods && ctx.Err() == nil; i = r.next.Add(1) - 1 {
				r.checkPod(ctx, i)
			}
		})
	}
	workers.Wait()
}

// checkPod checks pod i and its twin.
func (r *runner) checkPod(ctx context.Context, i uint64) {
	pod := newPod(r.seed, i)
	local, err := dryRunCreate(ctx, r.kube, pod)
	if err != nil {
		r.recordRejection(i, err)
		return
	}

	r.accepted.Add(1)
	recordFields(&r.sent, pod)
	recordFields(&r.kept, local)
	twin := translate.Twin(local, env(i))
	for _, violation := range violations(local, twin, r.denied) {
		r.recordFailure("pod %d: %s", i, violation)
	}

	created, err := dryRunCreate(ctx, r.kube, twin)
	if err != nil {
		r.recordFailure("pod %d: the provider rejected the twin: %v", i, err)
		return
	}
	if patch, subresource, err := translate.Drift(local, created, env(i)); err != nil || patch != nil {
		r.recordFailure("pod %d: the new twin has drifted (%s): %s %v", i, subresource, patch, err)
	}
	if patch, err := translate.StatusPatch(local, translate.PodStatus(local, created, env(i))); err != nil || patch != nil {
		r.recordFailure("pod %d: the new twin causes a status patch: %s %v", i, patch, err)
	}
}

// recordFields adds the keys of the fields that are set in pod.
func recordFields(keys *sync.Map, pod *corev1.Pod) {
	add := func(key string, _ reflect.Value) bool {
		if _, found := keys.Load(key); !found {
			keys.Store(key, nil)
		}
		return true
	}
	walkValue(reflect.ValueOf(pod.ObjectMeta), add)
	walkValue(reflect.ValueOf(pod.Spec), add)
}

// droppedFields returns the fields that home's API server dropped from every pod.
func (r *runner) droppedFields() []string {
	var list []string
	r.sent.Range(func(key, _ any) bool {
		if _, kept := r.kept.Load(key); !kept {
			list = append(list, key.(string))
		}
		return true
	})
	slices.Sort(list)
	return list
}

// maxFailures limits how many failures are reported.
const maxFailures = 20

func (r *runner) recordFailure(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.failures) < maxFailures {
		r.failures = append(r.failures, fmt.Sprintf(format, args...))
	}
}

// recordRejection counts an error of home's API server. Errors that differ only in names and numbers are counted
// together.
func (r *runner) recordRejection(i uint64, err error) {
	key := normalizeMessage(err.Error())
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rejections[key] == nil {
		r.rejections[key] = &rejection{message: err.Error(), pod: i}
	}
	r.rejections[key].count++
}

// normalizeMessage replaces the numbers and quoted strings in an error message.
func normalizeMessage(message string) string {
	return regexp.MustCompile(`[0-9]+|"[^"]*"`).ReplaceAllString(message, "#")
}

// mostFrequent returns the five most frequent rejections.
func (r *runner) mostFrequent() []*rejection {
	list := slices.SortedFunc(maps.Values(r.rejections), func(a, b *rejection) int { return b.count - a.count })
	return list[:min(5, len(list))]
}
