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

// TestShare_AnyReplica checks that the provider's quota webhook evaluates every request, whichever of the two replicas
// receives it. Only one replica tracks usage.
func TestShare_AnyReplica(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	const requests = 30 // concurrent, so that each has its own connection
	ns := env.testNamespace(t, offloadLabels())
	env.createNamespace(t, ns+"-second", offloadLabels()) // the webhook is not called for a tenant with a single namespace
	t.Cleanup(func() { env.deleteNamespace(ns + "-second") })

	var remote string
	framework.Eventually(t, waitTimeout, "the tenant namespace exists", func(ctx context.Context) error {
		list, err := env.away.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
		if err != nil {
			return err
		}

		for _, other := range list.Items {
			if other.Annotations[v1alpha1.AnnotationOriginNamespace] == ns {
				remote = other.Name
				return nil
			}
		}
		return fmt.Errorf("not among the %d tenant namespaces", len(list.Items))
	})

	framework.Eventually(t, waitTimeout, "both replicas are ready", func(ctx context.Context) error {
		controller, err := env.away.Kube.AppsV1().Deployments(lab.SpillwayNamespace).Get(ctx, "spillway-controller", metav1.GetOptions{})
		if err == nil && controller.Status.ReadyReplicas != 2 {
			err = fmt.Errorf("%d are ready", controller.Status.ReadyReplicas)
		}
		return err
	})

	no := false
	pod := appPod("large", nil)
	pod.Spec.PriorityClassName = "spillway-tenant"
	pod.Spec.AutomountServiceAccountToken = &no
	pod.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("5k")}

	framework.Eventually(t, waitTimeout, "every request is denied by the quota", func(ctx context.Context) error {
		results := make(chan error, requests)
		for range requests {
			go func() {
				_, err := env.away.Kube.CoreV1().Pods(remote).Create(ctx, pod.DeepCopy(),
					metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
				results <- err
			}()
		}

		var unexpected error
		for range requests {
			if err := <-results; err == nil ||
				!strings.Contains(err.Error(), "denied the request: exceeded quota: spillway, requested: requests.cpu=5k") {
				unexpected = fmt.Errorf("unexpected result: %w", err)
			}
		}
		return unexpected
	})
}
