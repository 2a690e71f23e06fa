//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// seat is an extended resource of which each cluster has one, so that it is full without disturbing other tests.
const seat corev1.ResourceName = "example.com/seat"

// TestReservation_OlderPendingPod moves a pod in both directions while an older pod of the same priority waits for the
// capacity that the receiver holds. The pod also takes the tenant's whole share of that resource.
func TestReservation_OlderPendingPod(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	f.addSeats()
	f.create(testbed.StatefulSet("db", withSeat(f.writerSpec(testbed.PodName)), lab.ClassDisk, "64Mi"))
	w := f.newWriter("db-0")
	f.expectServing(home, w)

	for _, to := range []string{peer, home} {
		f.migrateUntilStop(statefulSet, to)
		competitor := f.createCompetitor(to)
		pods := f.Kube(to).CoreV1().Pods(competitor.Namespace)

		f.allowStop()
		f.eventually("the pod runs in "+to, func(ctx context.Context) error {
			if pod, err := pods.Get(ctx, competitor.Name, metav1.GetOptions{}); err == nil && pod.Spec.NodeName != "" {
				t.Fatalf("the Pending pod in %s has taken the reserved capacity", to)
			}
			_, err := f.ReadyPod(to, f.namespace, w.name)
			return err
		})

		f.awaitEnd(v1alpha1.MigrationCompleted)
		f.check(pods.Delete(t.Context(), competitor.Name, metav1.DeleteOptions{}))
		f.finishRun(w, to)
	}

	f.eventually("no placeholder is left", func(ctx context.Context) error {
		list, err := f.Provider.CoreV1().Pods(lab.SpillwayNamespace).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelReservation})
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("there is %s", list.Items[0].Name)
		}
		return err
	})
}

func withSeat(spec corev1.PodSpec) corev1.PodSpec {
	spec.Containers[0].Resources.Limits = corev1.ResourceList{seat: resource.MustParse("1")}
	return spec
}

func (f *fixture) addSeats() {
	patch := fmt.Appendf(nil, `{"status":{"capacity":{%q:"1"}}}`, seat)
	for _, cluster := range []string{home, peer} {
		_, err := f.Kube(cluster).CoreV1().Nodes().Patch(f.Context(), cluster+"-real-1", types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		f.check(err)
	}

	f.eventually("the peer offers its seat", func(ctx context.Context) error {
		nodes, err := f.Home.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
		if err == nil && nodes.Items[0].Status.Allocatable.Name(seat, resource.DecimalSI).IsZero() {
			err = fmt.Errorf("it offers %v", nodes.Items[0].Status.Allocatable)
		}
		return err
	})
}

// createCompetitor creates a pod with the priority of the movers in a cluster, and waits until it is unschedulable.
func (f *fixture) createCompetitor(cluster string) *corev1.Pod {
	spec := withSeat(testbed.PodSpec(realnode.AppImage, "sleep"))
	spec.Containers[0].VolumeMounts = nil
	for _, mover := range f.Movers(f.namespace) {
		if mover.Cluster == cluster {
			spec.PriorityClassName = mover.Spec.PriorityClassName
		}
	}

	pods := f.Kube(cluster).CoreV1().Pods(metav1.NamespaceDefault)
	competitor, err := pods.Create(f.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: f.namespace}, Spec: spec}, metav1.CreateOptions{})
	f.check(err)

	f.eventually("the competitor is unschedulable", func(ctx context.Context) error {
		pod, err := pods.Get(ctx, competitor.Name, metav1.GetOptions{})
		if err == nil && (len(pod.Status.Conditions) == 0 || pod.Spec.NodeName != "") {
			err = errors.New("the scheduler has not rejected it")
		}
		return err
	})
	return competitor
}
