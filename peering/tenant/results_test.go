package tenant

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func resultNamespace() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{v1alpha1.LabelTenant: "id-1"}}}
}

func finishedTwin(uid string) *corev1.Pod {
	twin := pod("a", "shop", "n1", "1", "1Gi")
	twin.Annotations = map[string]string{v1alpha1.AnnotationOriginUID: uid, v1alpha1.AnnotationKeepResult: "true"}
	twin.Status.Phase = corev1.PodFailed
	return twin
}

// hasRecordAfter waits, and reports whether any namespace has a result for the UID.
func hasRecordAfter(t *testing.T, client kubernetes.Interface, uid types.UID, wait time.Duration) bool {
	t.Helper()
	<-time.After(wait)
	synctest.Wait()
	list, err := client.CoreV1().ConfigMaps("").List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return len(list.Items) > 0 && twinresult.Status(list.Items[0].Data[string(uid)]) != nil
}

func TestResults_DeletedTwin(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*corev1.Pod)
		want   bool
	}{
		"finished":               {func(*corev1.Pod) {}, true},
		"reported by home":       {func(p *corev1.Pod) { delete(p.Annotations, v1alpha1.AnnotationKeepResult) }, false},
		"running":                {func(p *corev1.Pod) { p.Status.Phase = corev1.PodRunning }, false},
		"failed by the deletion": {func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.Now()) }, false},
		"of no tenant":           {func(p *corev1.Pod) { p.Namespace = "other" }, false},
		"failed by the garbage collector": {func(p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Reason: "DeletionByPodGC"}}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				twin := finishedTwin("uid")
				row.change(twin)
				client := informertest.NewClientset(resultNamespace(), twin)
				runningCaches(t, client, func() {})
				if hasRecordAfter(t, client, "uid", time.Second) {
					t.Error("an existing twin has a record")
				}

				if err := client.CoreV1().Pods(twin.Namespace).Delete(t.Context(), twin.Name, metav1.DeleteOptions{}); err != nil {
					t.Fatal(err)
				}
				if got := hasRecordAfter(t, client, "uid", time.Second); got != row.want {
					t.Errorf("recorded: %v, want %v", got, row.want)
				}
			})
		})
	}
}

func TestResults_ExpireAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ns := resultNamespace()
		client := informertest.NewClientset(ns, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: ns.Name, Name: twinresult.ConfigMapName("uid"), Labels: ns.Labels},
			Data:       map[string]string{"uid": twinresult.NewRecord(`{"phase":"Failed"}`, time.Now().Add(time.Minute-twinresult.Retention))},
		})

		runningCaches(t, client, func() {})
		if !hasRecordAfter(t, client, "uid", 59*time.Second) {
			t.Error("the record was removed early")
		}
		if hasRecordAfter(t, client, "uid", 2*time.Second) {
			t.Error("the record has not expired")
		}
	})
}

func TestResults_UnwrittenRecordsAreLimited(t *testing.T) {
	client := informertest.NewClientset(resultNamespace())
	c := newResultController(client, runningCaches(t, client, func() {}).Namespaces) // it never writes
	defer c.queue.ShutDown()

	for range 1000 {
		twin := finishedTwin(rand.String(20))
		twin.Status.Message = strings.Repeat("x", 10_000)
		trimPod(twin)
		trimPod(twin)
		c.onPodChange(twin, nil)
	}

	if got := c.unwrittenBytes["id-1"]; got > maxUnwrittenBytes || got < maxUnwrittenBytes/2 {
		t.Errorf("%d bytes wait, want nearly %d", got, maxUnwrittenBytes)
	}
}
