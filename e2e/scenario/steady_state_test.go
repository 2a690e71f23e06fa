//go:build linux

package scenario

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestReflectedObjectsAtRest verifies that unchanged reflected objects cause no writes, either over time or when a
// spillwayd restarts.
func TestReflectedObjectsAtRest(t *testing.T) {
	s := newScenario(t)
	s.eventually(longTimeout, "the namespaces of earlier tests are gone", s.checkNoStaleNamespaces) // writes are counted per cluster
	const perKind = 10
	remote := s.awaitTenantNamespace(s.ns)

	for i := range perKind {
		s.createReflectedObjects(fmt.Sprintf("o-%d", i))
	}

	for i := range perKind {
		s.awaitRunning(fmt.Sprintf("o-%d", i))
	}

	s.eventually(shortTimeout, "all objects are reflected",
		func(ctx context.Context) error { return s.checkReflected(ctx, remote, perKind) })
	atProvider := s.countWrites(s.provider, "spillwayd")
	atConsumer := s.countWrites(s.consumer, "spillwayd")
	framework.Sleep(s, framework.ShortOrLong(10*time.Second, 10*time.Minute))
	s.expectNoReflectionWrites("at rest", atProvider, atConsumer)

	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		s.must(cluster.spillwayd.Restart())
		s.ensureSpillwaydRunning(cluster)
	}

	s.createPod(s.remotePod("canary")) // once it runs, the new process has synced the namespace
	s.awaitRunning("canary")
	framework.Sleep(s, 5*time.Second)
	s.expectNoReflectionWrites("across restarts", atProvider, atConsumer)
}

// expectNoReflectionWrites fails the test if a reflected object was written.
func (s *scenario) expectNoReflectionWrites(when string, counted ...*writeCounter) {
	s.Helper()
	var unexpected []string
	for _, w := range counted {
		got, err := w.read(s.ctx)
		s.must(err)
		if w.cluster == s.provider {
			got = s.withoutHeartbeats(got, w.start)
		}

		s.Logf("writes %s, cluster %s: %v", when, w.cluster.Name(), got)
		for name, n := range got {
			verb, resource, _ := strings.Cut(name, " ")
			if verb == "apply" && w.cluster == s.provider {
				continue // on startup, the provider's spillwayd reapplies its tenants' objects, which is a no-op
			}
			if resource == "configmaps" && w.cluster == s.consumer {
				continue // the inventory and the cost checkpoint, which TestWriteBudget counts
			}

			switch resource {
			case "configmaps", "secrets", "services", "endpointslices", "ingresses", "networkpolicies", "persistentvolumeclaims":
				unexpected = append(unexpected, fmt.Sprintf("cluster %s: %d × %s", w.cluster.Name(), n, name))
			}
		}
	}

	if len(unexpected) > 0 {
		s.Fatalf("unexpected writes %s: %s", when, strings.Join(unexpected, "; "))
	}
}

// createReflectedObjects creates a pod, a ConfigMap, a Secret, a Service and a NetworkPolicy with the given name.
func (s *scenario) createReflectedObjects(name string) {
	s.Helper()
	meta := metav1.ObjectMeta{Name: name, Namespace: s.ns}
	home := s.consumer.Kube
	_, err := home.CoreV1().ConfigMaps(s.ns).Create(s.ctx,
		&corev1.ConfigMap{ObjectMeta: meta, Data: map[string]string{"k": "v"}}, metav1.CreateOptions{})
	s.must(err)
	_, err = home.CoreV1().Secrets(s.ns).Create(s.ctx,
		&corev1.Secret{ObjectMeta: meta, StringData: map[string]string{"k": "v"}}, metav1.CreateOptions{})
	s.must(err)

	_, err = home.CoreV1().Services(s.ns).Create(s.ctx, &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": name}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromString("web")}},
	}}, metav1.CreateOptions{})
	s.must(err)
	_, err = home.NetworkingV1().NetworkPolicies(s.ns).Create(s.ctx,
		&networkingv1.NetworkPolicy{ObjectMeta: meta, Spec: networkingv1.NetworkPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": name}},
			Ingress:     []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{}}}}},
		}}, metav1.CreateOptions{})
	s.must(err)

	s.createPod(s.remotePod(name, func(pod *corev1.Pod) {
		pod.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{
			{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}},
			{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}},
		}
	}))
}

// checkReflected returns an error unless the provider has perKind objects of each kind.
func (s *scenario) checkReflected(ctx context.Context, remote string, perKind int) error {
	provider := s.provider.Kube
	ours := metav1.ListOptions{LabelSelector: "spillway.dev/origin=" + s.consumer.id}
	configs, err := provider.CoreV1().ConfigMaps(remote).List(ctx, ours)
	if err != nil {
		return err
	}

	secrets, err := provider.CoreV1().Secrets(remote).List(ctx, ours)
	if err != nil {
		return err
	}

	services, err := provider.CoreV1().Services(remote).List(ctx, ours)
	if err != nil {
		return err
	}

	policies, err := provider.NetworkingV1().NetworkPolicies(remote).List(ctx, ours)
	if err != nil {
		return err
	}

	counts := map[string]int{"configmaps": len(configs.Items), "secrets": len(secrets.Items),
		"services": len(services.Items), "networkpolicies": len(policies.Items)}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if counts[kind] != perKind {
			return fmt.Errorf("%d %s, want %d", counts[kind], kind, perKind)
		}
	}
	return nil
}
