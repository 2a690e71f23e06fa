//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestNamespaceNames verifies that a policy gets the tenant namespace name that it requests only if the provider lets
// tenants choose and the name is free.
func TestNamespaceNames(t *testing.T) {
	s := newScenario(t)
	taken := s.ns
	free := "acme-" + rand.String(5)
	_, err := s.provider.Kube.CoreV1().Namespaces().Create(s.ctx,
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: taken}}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() {
		s.must(s.provider.Kube.CoreV1().Namespaces().Delete(s.ctx, taken, metav1.DeleteOptions{}))
	})

	chosen := func(name string) v1alpha1.RemoteNamespace {
		return v1alpha1.RemoteNamespace{Naming: v1alpha1.RemoteNamingChosen, Name: name}
	}
	s.expectTenantNamespaceName("the provider does not let tenants choose", chosen(free),
		func(remote string) bool { return remote != free })
	if r := s.spillway(s.ctx, peerArgs("--same-namespaces")...); r.code != 0 {
		t.Fatalf("peer: %s", r)
	}

	s.Cleanup(func() {
		if r := s.spillway(s.ctx, peerArgs("--same-namespaces=false")...); r.code != 0 {
			t.Errorf("peer: %s", r)
		}
	})

	s.expectTenantNamespaceName("a free name", chosen(free), func(remote string) bool { return remote == free })
	s.expectTenantNamespaceName("a name that is taken", chosen(taken),
		func(remote string) bool { return remote != taken && remote != s.ns })
	s.expectTenantNamespaceName("a reserved name", chosen("kube-guests"), func(remote string) bool { return remote != "kube-guests" })
	s.expectTenantNamespaceName("a suffix although the name is free",
		v1alpha1.RemoteNamespace{Naming: v1alpha1.RemoteNamingSuffixed}, func(remote string) bool { return remote != s.ns })
	s.expectTenantNamespaceName("the same name as at home",
		v1alpha1.RemoteNamespace{Naming: v1alpha1.RemoteNamingSameIfFree}, func(remote string) bool { return remote == s.ns })
}

// expectTenantNamespaceName creates a namespace and a policy with the given naming, and waits for a tenant namespace
// whose name is valid.
func (s *scenario) expectTenantNamespaceName(description string, naming v1alpha1.RemoteNamespace, valid func(remote string) bool) {
	s.Helper()
	s.ns = s.createNamespace(false)
	_, err := s.policies().Create(s.ctx, &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: s.ns}, Spec: v1alpha1.OffloadPolicySpec{Namespace: &naming},
	}, metav1.CreateOptions{})
	s.must(err)

	s.eventually(shortTimeout, description, func(ctx context.Context) error {
		remote, err := s.findTenantNamespace(ctx, s.ns)
		if err == nil && !valid(remote) {
			err = fmt.Errorf("namespace %s has the tenant namespace %s", s.ns, remote)
		}
		return err
	})
}
