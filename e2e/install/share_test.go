//go:build linux

package install

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestShare_AnyReplica: the provider's API server asks about a tenant's pods through a Service that leads to two replicas, of which one keeps the
// books. All questions are judged, whichever replica gets them.
func TestShare_AnyReplica(t *testing.T) {
	w := newWorld(t)
	w.arrive(t)
	const questions = 30 // at once, so that each has a connection of its own
	ns := w.namespace(t, offloadable())
	w.createNamespace(t, ns+"-second", offloadable()) // the API server does not ask about a tenant with one namespace
	t.Cleanup(func() { w.deleteNamespace(ns + "-second") })
	var remote string
	framework.Eventually(t, soon, "the namespace is at the provider", func(ctx context.Context) error {
		list, err := w.away.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
		if err != nil {
			return err
		}
		for _, other := range list.Items {
			if other.Annotations[v1alpha1.AnnotationOriginNamespace] == ns {
				remote = other.Name
				return nil
			}
		}
		return fmt.Errorf("it is none of %d", len(list.Items))
	})
	framework.Eventually(t, soon, "both replicas are asked", func(ctx context.Context) error {
		controller, err := w.away.Kube.AppsV1().Deployments(lab.SpillwayNamespace).Get(ctx, "spillway-controller", metav1.GetOptions{})
		if err == nil && controller.Status.ReadyReplicas != 2 {
			err = fmt.Errorf("%d are ready", controller.Status.ReadyReplicas)
		}
		return err
	})
	no, pod := false, appPod("large", nil)
	pod.Spec.PriorityClassName, pod.Spec.AutomountServiceAccountToken = "spillway-tenant", &no
	pod.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("5k")}
	framework.Eventually(t, soon, "every question is judged", func(ctx context.Context) error {
		answers := make(chan error, questions)
		for range questions {
			go func() {
				_, err := w.away.Kube.CoreV1().Pods(remote).Create(ctx, pod.DeepCopy(), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
				answers <- err
			}()
		}
		var unjudged error
		for range questions {
			if err := <-answers; err == nil || !strings.Contains(err.Error(), "denied the request: exceeded quota: spillway, requested: requests.cpu=5k") {
				unjudged = fmt.Errorf("an answer was: %w", err)
			}
		}
		return unjudged
	})
}
