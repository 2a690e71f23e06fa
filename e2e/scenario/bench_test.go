//go:build linux

package scenario

import (
	"fmt"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
)

// BenchmarkPeering reports how long `spillway peer` takes until the virtual node is Ready, and `spillway unpeer` until
// both clusters are clean. Nodes are simulated and there is no tunnel. Run it with -benchtime 1x.
func BenchmarkPeering(b *testing.B) {
	peer, unpeer := peerAndUnpeer(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(peer.Seconds(), "peer-s")
	b.ReportMetric(unpeer.Seconds(), "unpeer-s")
}

// BenchmarkMigratePlan reports how long `spillway migrate plan` takes for 200 namespaces, each with a Service and ten
// Deployments that call the previous one. The Deployments are paused and their pods are not scheduled, so that the
// controllers are idle. Run it with -benchtime 1x.
func BenchmarkMigratePlan(b *testing.B) {
	s := newBareScenario(b, fixtures.Acquire(b))
	s.ensurePeered()
	kube := s.consumer.Kube
	create := metav1.CreateOptions{}
	check := func(_ any, err error) {
		if err != nil {
			b.Error(err)
		}
	}

	workqueue.ParallelizeUntil(s.ctx, 4, 200, func(i int) {
		ns := fmt.Sprint("plan-", i)
		check(kube.CoreV1().Namespaces().Create(s.ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: ns}}, create))
		check(kube.CoreV1().ServiceAccounts(ns).Create(s.ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "app"}}, create))
		check(kube.CoreV1().Services(ns).Create(s.ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "api"},
			Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone}}, create))

		for j := range 10 {
			meta := metav1.ObjectMeta{Name: fmt.Sprint("app-", j), Labels: map[string]string{"app": fmt.Sprint(j)}}
			spec := corev1.PodSpec{ServiceAccountName: "app", Containers: []corev1.Container{
				{Name: "app", Image: "app", Args: []string{fmt.Sprintf("http://api.plan-%d", i-1)}},
			}}
			check(kube.AppsV1().Deployments(ns).Create(s.ctx, &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Paused: true,
				Selector: &metav1.LabelSelector{MatchLabels: meta.Labels}, Template: corev1.PodTemplateSpec{ObjectMeta: meta, Spec: spec}}}, create))
			spec.SchedulerName = "none"
			check(kube.CoreV1().Pods(ns).Create(s.ctx, &corev1.Pod{ObjectMeta: meta, Spec: spec}, create))
		}
	})

	start := time.Now()
	if result := s.spillway(s.ctx, "migrate", "plan", "--context", east, "--to", west); result.code != 0 {
		b.Fatal(result)
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(time.Since(start).Seconds(), "plan-s")
}
