//go:build linux

package install

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// coreDNSKeepsRBACWhileNeeded starts from the Corefile of an earlier version, with which CoreDNS needs the chart's RBAC
// to become ready.
func (b *cliFixture) coreDNSKeepsRBACWhileNeeded(t *testing.T) {
	const (
		edited = ".:53 {\n  kubernetes cluster.local clusterset.local {\n    multicluster clusterset.local\n  }\n}\n"
		want   = ".:53 {\n  kubernetes cluster.local {\n  }\n}\n"
		role   = "spillway-services-dns"
	)

	configMaps := b.kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	bindings := b.kube.RbacV1().ClusterRoleBindings()
	config := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "coredns"}, Data: map[string]string{"Corefile": edited}}
	if _, err := configMaps.Create(t.Context(), config, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	b.mustRun("install", "--no-wait", "--no-tunnel", "--set", "services.enabled=true")
	// Earlier versions did not ask Helm to keep the RBAC.
	roles := b.kube.RbacV1().ClusterRoles()
	patch := []byte(`{"metadata":{"annotations":{"helm.sh/resource-policy":null}}}`)
	_, roleErr := roles.Patch(t.Context(), role, types.MergePatchType, patch, metav1.PatchOptions{})
	if _, err := bindings.Patch(t.Context(), role, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil || roleErr != nil {
		t.Fatal(roleErr, err)
	}

	b.mustRun("upgrade", "--no-wait", "--set", "services.enabled=false")
	_, roleErr = roles.Get(t.Context(), role, metav1.GetOptions{})
	binding, err := bindings.Get(t.Context(), role, metav1.GetOptions{})
	if err != nil || roleErr != nil || binding.Annotations["helm.sh/resource-policy"] != "keep" {
		t.Errorf("with Services off: ClusterRole: %v; binding: %v, annotations %v", roleErr, err, binding.Annotations)
	}

	b.mustRun("uninstall", "--yes")
	if got, err := configMaps.Get(t.Context(), config.Name, metav1.GetOptions{}); err != nil || got.Data["Corefile"] != want {
		t.Errorf("after uninstall: %v, error %v; want the Corefile %q", got, err, want)
	}
	if _, err := bindings.Get(t.Context(), role, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("get the binding after uninstall: %v, want NotFound", err)
	}
}
