//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestIngressFollows verifies that an Ingress and its certificate are reflected while the provider shares an ingress
// class, and deleted afterwards. The tenant cannot use any other class.
func TestIngressFollows(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	home := s.consumer.Kube
	provider := s.provider.Kube
	class := "home"
	_, err := home.CoreV1().Secrets(s.ns).Create(s.ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "web-tls"},
		Data:       map[string][]byte{"tls.crt": []byte("crt"), "tls.key": []byte("key")}, Type: corev1.SecretTypeTLS,
	}, metav1.CreateOptions{})
	s.must(err)
	local := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: networkingv1.IngressSpec{
		IngressClassName: &class, TLS: []networkingv1.IngressTLS{{SecretName: "web-tls"}},
		DefaultBackend: &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web",
			Port: networkingv1.ServiceBackendPort{Number: 80}}},
	}}
	_, err = home.NetworkingV1().Ingresses(s.ns).Create(s.ctx, local, metav1.CreateOptions{})
	s.must(err)

	createAsTenant := func(name, class string) error {
		forged := local.DeepCopy()
		forged.Name = name
		forged.Spec.IngressClassName = &class
		_, err := s.asTenant().NetworkingV1().Ingresses(remote).Create(s.ctx, forged,
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err
	}
	// RBAC takes a moment to propagate
	s.eventually(shortTimeout, "a tenant without a class cannot create an Ingress", func(context.Context) error {
		if err := createAsTenant("forged", "served"); err == nil ||
			!strings.Contains(err.Error(), "does not allow Ingresses for this tenant") {
			return fmt.Errorf("not rejected with the expected message: %v", err)
		}
		return nil
	})

	shareClass := func(class string) {
		if r := s.spillway(s.ctx, peerArgs("--ingress-class", class)...); r.code != 0 {
			t.Fatalf("peer --ingress-class %q: %s", class, r)
		}
	}
	shareClass("served")
	t.Cleanup(func() { shareClass("") })
	s.eventually(shortTimeout, "the Ingress and its certificate are reflected", func(ctx context.Context) error {
		twin, err := provider.NetworkingV1().Ingresses(remote).Get(ctx, "web", getOptions())
		if err != nil {
			return err
		}
		if twin.Spec.IngressClassName == nil || *twin.Spec.IngressClassName != "served" {
			return fmt.Errorf("class %v", twin.Spec.IngressClassName)
		}
		_, err = provider.CoreV1().Secrets(remote).Get(ctx, "web-tls", getOptions())
		return err
	})
	if err := createAsTenant("forged", "internal"); err == nil || !strings.Contains(err.Error(), "must use the class served") {
		t.Errorf("create a tenant Ingress with another class: %v", err)
	}
	if err := createAsTenant("second", "served"); err != nil {
		t.Errorf("create a tenant Ingress with the shared class: %v", err)
	}
	s.expectNoExternalNameBackends(remote, "served")

	shareClass("")
	s.eventually(shortTimeout, "the Ingress and its certificate are deleted", func(ctx context.Context) error {
		_, ingressErr := provider.NetworkingV1().Ingresses(remote).Get(ctx, "web", getOptions())
		_, secretErr := provider.CoreV1().Secrets(remote).Get(ctx, "web-tls", getOptions())
		if !apierrors.IsNotFound(ingressErr) || !apierrors.IsNotFound(secretErr) {
			return errors.Join(errors.New("want both not found"), ingressErr, secretErr)
		}
		return nil
	})
}

// expectNoExternalNameBackends verifies that a tenant's Ingress cannot have an ExternalName Service as its backend,
// whichever is created first. If both are created concurrently and pass admission, the Ingress is deleted.
func (s *scenario) expectNoExternalNameBackends(remote, class string) {
	s.Helper()
	externalName := func(externalName string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: externalName},
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "db.example.com"}}
	}

	ingressTo := func(name, service string) *networkingv1.Ingress {
		return &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: networkingv1.IngressSpec{
			IngressClassName: &class,
			DefaultBackend: &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: service,
				Port: networkingv1.ServiceBackendPort{Number: 80}}},
		}}
	}

	tenant := s.asTenant()
	_, err := tenant.CoreV1().Services(remote).Create(s.ctx, externalName("db"), metav1.CreateOptions{})
	s.must(err)

	// admission must observe the Service first
	s.eventually(shortTimeout, "an Ingress to an ExternalName Service is rejected", func(ctx context.Context) error {
		_, err := tenant.NetworkingV1().Ingresses(remote).Create(ctx, ingressTo("late", "db"),
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "must not route to a Service of type ExternalName") {
			return fmt.Errorf("not rejected with the expected message: %w", err)
		}
		return nil
	})

	spillwayd := s.asProviderAccount("spillway-system:spillwayd") // exempt from the admission policies
	_, err = spillwayd.NetworkingV1().Ingresses(remote).Create(s.ctx, ingressTo("early", "cache"), metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "an ExternalName Service behind an Ingress is rejected", func(ctx context.Context) error {
		_, err := tenant.CoreV1().Services(remote).Create(ctx, externalName("cache"),
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "that is an Ingress backend must not be of type ExternalName") {
			return fmt.Errorf("not rejected with the expected message: %w", err)
		}
		return nil
	})

	_, err = spillwayd.CoreV1().Services(remote).Create(s.ctx, externalName("cache"), metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the Ingress to an ExternalName Service is deleted", func(ctx context.Context) error {
		_, err := tenant.NetworkingV1().Ingresses(remote).Get(ctx, "early", getOptions())
		if apierrors.IsNotFound(err) {
			return nil
		}
		return errors.Join(errors.New("it still exists"), err)
	})
}
