//go:build linux

package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestPlatformSettings verifies that each cluster keeps the annotations of its CNI, and that the provider admits what a
// platform adds to pods, but nothing more.
func TestPlatformSettings(t *testing.T) {
	const (
		pools = "cni.projectcalico.org/ipv4pools"
		podIP = "cni.projectcalico.org/podIP"
	)

	s := newScenario(t)
	annotate := func(client kubernetes.Interface, namespace, key, value string) error {
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, key, value)
		_, err := client.CoreV1().Pods(namespace).Patch(s.ctx, "web", types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	}
	expectRefusal := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}

	s.createPod(s.remotePod("web", func(p *corev1.Pod) { p.Annotations = map[string]string{pools: `["pool-at-home"]`} }))
	_, twin := s.awaitRunning("web")
	s.must(annotate(s.provider.Kube, twin.Namespace, podIP, "10.0.0.1/32"))
	s.must(annotate(s.consumer.Kube, s.ns, podIP, "10.0.0.2/32"))
	s.must(annotate(s.consumer.Kube, s.ns, "team", "shop"))
	s.eventually(shortTimeout, "the twin follows, and keeps the provider's annotation", func(ctx context.Context) error {
		got, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, "web", getOptions())
		if err != nil {
			return err
		}
		if a := got.Annotations; a["team"] != "shop" || a[podIP] != "10.0.0.1/32" || a[pools] != "" {
			return fmt.Errorf("annotations: %v", a)
		}
		return nil
	})

	tenant := s.impersonateTenant()
	expectRefusal(annotate(tenant, twin.Namespace, pools, `["manual"]`), pools)
	expectRefusal(annotate(tenant, twin.Namespace, podIP, "10.0.0.3/32"), podIP)

	createTolerating := func(arch string) error {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: arch}, Spec: corev1.PodSpec{
			Containers: remoteSpec().Containers, PriorityClassName: v1alpha1.TenantPriorityClass, AutomountServiceAccountToken: new(false),
			Tolerations: []corev1.Toleration{{Key: corev1.LabelArchStable, Value: arch, Effect: corev1.TaintEffectNoSchedule}},
		}}
		_, err := tenant.CoreV1().Pods(twin.Namespace).Create(s.ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err
	}
	expectRefusal(createTolerating("arm64"), "but it tolerates "+corev1.LabelArchStable)
	s.must(createTolerating("amd64"))

	namespace, err := s.provider.Kube.CoreV1().Namespaces().Get(s.ctx, twin.Namespace, getOptions())
	s.must(err)
	if namespace.Annotations[v1alpha1.AnnotationAudiences] == "" {
		t.Error("the tenant namespace does not list the API server's audiences")
	}
}

// impersonateTenant returns a client of the provider with the consumer's identity.
func (s *scenario) impersonateTenant() kubernetes.Interface {
	s.Helper()
	list, err := s.provider.Peerings.List(s.ctx, metav1.ListOptions{})
	s.must(err)

	config := rest.CopyConfig(s.provider.Config())
	config.Impersonate.UserName = "system:serviceaccount:" + list.Items[0].Status.Tenant.Namespace + ":consumer"
	client, err := kubernetes.NewForConfig(config)
	s.must(err)
	return client
}
