package twindisks

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type fixedPeerings []v1alpha1.Peering

func (p fixedPeerings) List(context.Context, metav1.ListOptions) (*v1alpha1.PeeringList, error) {
	return &v1alpha1.PeeringList{Items: p}, nil
}

// No time passes in this test, so a watch must trigger each step.
func TestController_RestoresADeletedTwin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := newWorld()
		client := informertest.NewClientset(w.namespace, w.twin, w.pv)
		pvcs := client.CoreV1().PersistentVolumeClaims(w.name.Namespace)

		client.PrependReactor("patch", "persistentvolumes", func(a clienttesting.Action) (bool, runtime.Object, error) {
			if data := string(a.(clienttesting.PatchAction).GetPatch()); !strings.Contains(data, `"resourceVersion":"`) {
				t.Errorf("a patch has no precondition: %s", data)
			}
			return false, nil, nil
		})

		c := New(client, fixedPeerings(w.peerings), &record.FakeRecorder{}, zap.NewNop())
		expect := func(writeErr error, want string) {
			t.Helper()
			synctest.Wait()
			in, err := c.read(ctx, key{twin: w.name})
			if writeErr != nil || err != nil {
				t.Fatal(writeErr, err)
			}

			w.input = *in
			if got := w.outcome(); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}

		go c.Run(ctx)
		expect(nil, "protected twin, policy Delete")

		w.deleteTwin()
		w.dropFinalizer(pvcProtection)
		_, err := pvcs.Update(ctx, w.twin, metav1.UpdateOptions{})
		expect(err, "terminating twin, recorded disk")
		if len(w.twin.Finalizers) > 0 || !isRetain(w.pv) {
			t.Fatalf("the twin has the finalizers %v, and the volume the policy %s", w.twin.Finalizers, w.pv.Spec.PersistentVolumeReclaimPolicy)
		}

		expect(pvcs.Delete(ctx, w.name.Name, metav1.DeleteOptions{}), "protected twin, recorded disk")

		w.twin.Status.Phase = corev1.ClaimBound
		_, err = pvcs.UpdateStatus(ctx, w.twin, metav1.UpdateOptions{})
		expect(err, "protected twin, policy Delete")

		want := newWorld().twin.Annotations
		want[v1alpha1.AnnotationRestoredFrom] = "first"
		if diff := cmp.Diff(want, w.twin.Annotations); diff != "" {
			t.Errorf("annotations of the restored twin (-want +got):\n%s", diff)
		}
		if w.twin.Labels[v1alpha1.LabelOrigin] != "home" || w.twin.Spec.Resources.Requests.Storage().String() != "1Gi" {
			t.Errorf("the restored twin is %+v", w.twin)
		}
		if len(w.pv.Annotations) > 0 {
			t.Errorf("the volume keeps the annotations %v", w.pv.Annotations)
		}
	})
}
