//go:build linux

package fidelity

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestNameCollisions simulates a service mesh and a Secret replicator that run in both clusters and create objects with
// the same names in every namespace. An offloaded pod must read home's objects.
func TestNameCollisions(t *testing.T) {
	t.Parallel()
	f := getPortableFixture(t)
	ns := framework.Namespace("taken")
	f.createNamespace(t, ns)
	remote := f.tenantNamespace(t, ns)

	create := func(core typedcore.CoreV1Interface, namespace, owner string) {
		t.Helper()
		_, errMap := core.ConfigMaps(namespace).Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "mesh-root-cert"},
			Data: map[string]string{"root.pem": "certificate of " + owner}}, metav1.CreateOptions{})
		_, errSecret := core.Secrets(namespace).Create(t.Context(),
			&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "regcred"}, Type: corev1.SecretTypeDockerConfigJson,
				Data: map[string][]byte{corev1.DockerConfigJsonKey: []byte(`{"auths":{"registry.` + owner + `.example":{}}}`)}},
			metav1.CreateOptions{})
		if err := errors.Join(errMap, errSecret); err != nil {
			t.Fatal(err)
		}
	}

	create(f.provider.CoreV1(), remote, "the provider")
	create(f.kube.CoreV1(), ns, "home")
	volume := corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
		{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "mesh-root-cert"}}},
		{Secret: &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "regcred"}}},
	}}}

	pod := f.runPod(t, ns, "meshed", "spillway-"+west, volume, "file:/data/root.pem", "file:/data/"+corev1.DockerConfigJsonKey)
	if got := terminationMessage(pod); !strings.Contains(got, "certificate of home") || !strings.Contains(got, "registry.home.example") {
		t.Errorf("the pod reads %s", got)
	}

	providerOwned, err := f.provider.CoreV1().ConfigMaps(remote).Get(t.Context(), "mesh-root-cert", metav1.GetOptions{})
	if err != nil || providerOwned.Data["root.pem"] != "certificate of the provider" {
		t.Errorf("the provider's ConfigMap changed: %v %v", providerOwned, err)
	}
}

// tenantNamespace waits for the tenant namespace of ns and returns its name.
func (f *fixture) tenantNamespace(t *testing.T, ns string) (remote string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "the peer has a namespace for "+ns, func(ctx context.Context) (err error) {
		remote, err = f.TenantNamespace(ctx, ns)
		return err
	})
	return remote
}

// TestReadinessGates checks that while a readiness gate keeps a pod unready at home, its twin is not a ready endpoint
// in the provider either.
func TestReadinessGates(t *testing.T) {
	t.Parallel()
	f := getPortableFixture(t)
	const gate = "example.com/in-service"
	ns := framework.Namespace("gates")
	f.createNamespace(t, ns)

	remote := f.tenantNamespace(t, ns)
	core := f.kube.CoreV1()
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "gated"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"tier": "front"}, Ports: []corev1.ServicePort{{Port: 8080}}}}
	if _, err := core.Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	pod, err := testCase{name: "gated",
		spec: always("args: [sleep]", "readinessGates: [{conditionType: "+gate+"}]")}.pod(inPeer, "spillway-"+west)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := core.Pods(ns).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	endpointReady := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			local, err := core.Pods(ns).Get(ctx, pod.Name, metav1.GetOptions{})
			if err != nil || !isRunning(local) || isReady(local) != want {
				return fmt.Errorf("the pod at home is %v %v", local.Status.Conditions, err)
			}

			list, err := f.provider.DiscoveryV1().EndpointSlices(remote).List(ctx,
				metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=gated"})
			if err != nil || len(list.Items) != 1 || len(list.Items[0].Endpoints) != 1 {
				return fmt.Errorf("the provider's endpoints are %v %v", list.Items, err)
			}
			if c := list.Items[0].Endpoints[0].Conditions.Ready; c == nil || *c != want {
				return fmt.Errorf("ready for the provider's Services: %v, want %v", *c, want)
			}
			return nil
		}
	}

	framework.Eventually(t, waitTimeout, "the pod is not a ready endpoint", endpointReady(false))
	for _, open := range []bool{true, false} {
		status := map[bool]string{true: "True", false: "False"}[open]
		patch := fmt.Sprintf(`{"status":{"conditions":[{"type":%q,"status":%q}]}}`, gate, status)
		if _, err := core.Pods(ns).Patch(t.Context(), pod.Name, types.StrategicMergePatchType, []byte(patch),
			metav1.PatchOptions{}, "status"); err != nil {
			t.Fatal(err)
		}
		took := framework.Eventually(t, waitTimeout, "both clusters follow the gate", endpointReady(open))
		t.Logf("the gate is %s: both clusters agree after %s", status, took)
	}
}
