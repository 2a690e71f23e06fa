package placer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/provider/placement"
)

// recordPodWrites makes a fake clientset record pod writes and respond to them with err.
func recordPodWrites(client *fake.Clientset, err error) *[]string {
	var log []string
	client.PrependReactor("*", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
		switch a := action.(type) {
		case clienttesting.PatchAction:
			log = append(log, "patch "+a.GetName()+" "+string(a.GetPatch()))
		case clienttesting.CreateAction:
			preconditions := a.GetObject().(*policyv1.Eviction).DeleteOptions.Preconditions
			text := fmt.Sprintf("evict %s uid %s", a.GetObject().(*policyv1.Eviction).Name, *preconditions.UID)
			if preconditions.ResourceVersion != nil {
				text += " resourceVersion " + *preconditions.ResourceVersion
			}
			log = append(log, text)
		case clienttesting.DeleteActionImpl:
			log = append(log, "delete "+a.GetName())
		default:
			return false, nil, nil
		}

		return true, &corev1.Pod{}, err
	})
	return &log
}

func drainEvents(events *record.FakeRecorder) []string {
	var out []string
	for {
		select {
		case e := <-events.Events:
			out = append(out, e)
		default:
			return out
		}
	}
}

// starting marks a pod as not Ready.
func starting(pod *corev1.Pod) *corev1.Pod {
	pod.Status.Conditions = nil
	return pod
}

func TestMover_Move(t *testing.T) {
	web := ownerOf("apps/v1", "ReplicaSet", "web-1a")
	owned := func() *corev1.Pod { return withHash(cachedPod("web-0", "node-1", web), "1a") }
	released := func() *corev1.Pod { return releasedFrom(withHash(cachedPod("web-0", "node-1", nil), "1a"), "web-1a") }
	other := starting(withHash(cachedPod("web-1", "", web), "1a"))
	marked := other.DeepCopy()
	marked.Annotations = map[string]string{corev1.PodDeletionCost: surplusDeletionCost}

	moving := &placement.Moving{
		Controller: "web-1a", Hash: "1a", To: "west", Why: "Step 1.", At: time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC),
	}
	restored := `patch web-0 {"metadata":{"uid":"web-0","labels":{"pod-template-hash":"1a","spillway.dev/moving":null},` +
		`"annotations":{"spillway.dev/moving":null,"spillway.dev/placement":"Back."}}}`
	for name, row := range map[string]struct {
		move    placement.Move
		current *corev1.Pod // the pod on the API server, if it differs from move.Pod
		writes  []string
		events  []string
	}{
		"release": {
			move: placement.Move{Kind: placement.Release, Pod: owned(), Moving: moving, Why: "Step 1."},
			writes: []string{`patch web-0 {"metadata":{` +
				`"annotations":{"argocd.argoproj.io/compare-options":"IgnoreExtraneous","argocd.argoproj.io/sync-options":"Prune=false",` +
				`"spillway.dev/moving":"{\"controller\":\"web-1a\",\"hash\":\"1a\",\"to\":\"west\",\"why\":\"Step 1.\",` +
				`\"at\":\"2026-01-02T15:04:05Z\"}","spillway.dev/placement":"Step 1."},` +
				`"labels":{"pod-template-hash":"1a-moving","spillway.dev/moving":"web-1a"},"uid":"web-0"}}`},
			events: []string{"Normal Moving The pod moves to west, and is evicted once its replacement is Ready. Step 1."},
		},
		"released already": {move: placement.Move{Kind: placement.Release, Pod: released(), Moving: moving}},
		"evict": {
			move:   placement.Move{Kind: placement.Evict, Pod: owned(), Why: "Step 1."},
			writes: []string{"evict web-0 uid web-0 resourceVersion 8"},
			events: []string{"Normal Moving The pod is evicted, and its controller creates a replacement. Step 1."},
		},
		"evict a pod that became Ready":   {move: placement.Move{Kind: placement.Evict, Pod: starting(owned())}, current: owned()},
		"evict a pod that became unready": {move: placement.Move{Kind: placement.Evict, Pod: owned()}, current: starting(owned())},
		"evict a restored pod":            {move: placement.Move{Kind: placement.Evict, Pod: released()}, current: owned()},
		"evict a released pod": {
			move:   placement.Move{Kind: placement.Evict, Pod: released(), Why: "Replaced."},
			writes: []string{"evict web-0 uid web-0 resourceVersion 8"},
			events: []string{"Normal Moved Replaced."},
		},
		"restore": {
			move:   placement.Move{Kind: placement.Restore, Pod: released(), Why: "Back."},
			writes: []string{restored}, events: []string{"Normal Stays Back."},
		},
		"restore instead of another": {
			move: placement.Move{Kind: placement.Restore, Pod: released(), Instead: other, Why: "Back."},
			writes: []string{
				`patch web-1 {"metadata":{"uid":"web-1","annotations":{"controller.kubernetes.io/pod-deletion-cost":"-1000000"}}}`, restored,
			},
			events: []string{"Normal Stays Back."},
		},
		"restore instead of one that is marked": {
			move:   placement.Move{Kind: placement.Restore, Pod: released(), Instead: marked, Why: "Back."},
			writes: []string{restored}, events: []string{"Normal Stays Back."},
		},
		"restored already": {move: placement.Move{Kind: placement.Restore, Pod: owned(), Why: "Back."}},
	} {
		t.Run(name, func(t *testing.T) {
			stored := row.move.Pod.DeepCopy()
			if row.current != nil {
				stored = row.current.DeepCopy()
			}

			stored.ResourceVersion = "8"
			client := informertest.NewClientset(stored)
			events := record.NewFakeRecorder(10)
			writes := recordPodWrites(client, nil)
			if refused, err := NewMover(client, events).Move(t.Context(), row.move); err != nil || refused {
				t.Fatalf("refused %v, %v", refused, err)
			}
			if diff := cmp.Diff(row.writes, *writes); diff != "" {
				t.Errorf("writes (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(row.events, drainEvents(events)); diff != "" {
				t.Errorf("events (-want +got):\n%s", diff)
			}
		})
	}
}

// API errors that mean that the pod is gone count as success.
func TestMover_APIErrors(t *testing.T) {
	pods := schema.GroupResource{Resource: "pods"}
	kind := schema.GroupKind{Kind: "Pod"}
	invalid := func(path string) error {
		return apierrors.NewInvalid(kind, "web-0",
			field.ErrorList{field.Invalid(field.NewPath("metadata", path), "x", "field is immutable")})
	}
	for name, row := range map[string]struct {
		apiErr  error
		patch   bool // applies to patches only
		refused bool
		failed  bool
	}{
		"gone":                    {apiErr: apierrors.NewNotFound(pods, "web-0")},
		"conflict":                {apiErr: apierrors.NewConflict(pods, "web-0", errors.New("uid")), refused: true},
		"UID mismatch in a patch": {apiErr: invalid("uid"), patch: true},
		"something else":          {apiErr: invalid("labels"), failed: true},
		"forbidden":               {apiErr: apierrors.NewForbidden(pods, "web-0", nil), failed: true},
		"a budget":                {apiErr: apierrors.NewTooManyRequests("budget", 10), refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, move := range []placement.Move{
				{Kind: placement.Evict, Pod: cachedPod("web-0", "node-1", nil)},
				{Kind: placement.Release, Pod: cachedPod("web-0", "node-1", ownerOf("apps/v1", "ReplicaSet", "web")),
					Moving: &placement.Moving{}},
			} {
				client := informertest.NewClientset(move.Pod)
				events := record.NewFakeRecorder(10)
				recordPodWrites(client, row.apiErr)
				refused, err := NewMover(client, events).Move(t.Context(), move)
				if (row.patch && move.Kind == placement.Evict) || (apierrors.IsTooManyRequests(row.apiErr) && move.Kind != placement.Evict) {
					continue
				}
				if refused != (row.refused && move.Kind == placement.Evict) || (err != nil) != row.failed {
					t.Errorf("%s, %s: refused %v, %v", move.Kind, name, refused, err)
				}
				if got := drainEvents(events); got != nil {
					t.Errorf("%s, %s: unexpected Events %q", move.Kind, name, got)
				}
			}
		})
	}

	if _, err := NewMover(informertest.NewClientset(), record.NewFakeRecorder(1)).Move(t.Context(),
		placement.Move{Pod: &corev1.Pod{}}); err == nil {
		t.Error("no error for a move without a kind")
	}
}

// Sweep evicts released pods, except those of workloads that a Migration is moving.
func TestSweep(t *testing.T) {
	terminating := releasedFrom(withHash(cachedPod("web-ending", "node-1", nil), "1a"), "web-9x")
	terminating.DeletionTimestamp = new(metav1.Now())
	terminating.Finalizers = []string{"x/y"}
	for name, row := range map[string]struct {
		replicas  int32
		isManaged func(placement.Workload) bool
		want      []string
		wantRetry bool
	}{
		"the others are Ready":     {replicas: 2, want: []string{"delete web-forlorn", "evict web-released"}},
		"scaled to zero":           {want: []string{"delete web-forlorn", "delete web-released"}},
		"the others are not there": {replicas: 4, want: []string{"delete web-forlorn"}, wantRetry: true},
		"a Migration moves the workload": {
			replicas: 2, isManaged: func(w placement.Workload) bool { return w.Name == "web" }, want: []string{"delete web-forlorn"},
		},
		"no Migration moves the workload": {
			replicas: 2, isManaged: func(placement.Workload) bool { return false },
			want: []string{"delete web-forlorn", "evict web-released"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				objects := slices.DeleteFunc(shopObjects(), func(o runtime.Object) bool {
					d, ok := o.(*appsv1.Deployment)
					return ok && d.Name == "web"
				})
				c, client := runCaches(t, func() {}, append(objects, terminating, cachedDeployment("web", row.replicas))...)
				writes := recordPodWrites(client, nil)
				if refused, err := Sweep(t.Context(), c, NewMover(client, record.NewFakeRecorder(10)), row.isManaged,
					time.Now()); err != nil || refused != row.wantRetry {
					t.Fatalf("refused %v, %v", refused, err)
				}

				var evicted []string
				for _, line := range *writes {
					evicted = append(evicted, strings.Split(line, " uid ")[0])
				}

				slices.Sort(evicted)
				if diff := cmp.Diff(row.want, evicted); diff != "" {
					t.Errorf("writes (-want +got):\n%s", diff)
				}
			})
		})
	}
}
