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

// TestTakenNames: a mesh and a secret copier run in both clusters, and each puts the same two names into every namespace of its own. A pod in the peer
// reads what home's have put there.
func TestTakenNames(t *testing.T) {
	t.Parallel()
	w := theWorld(t)
	const ns = "taken"
	w.namespace(t, ns)
	remote := w.remote(t, ns)
	put := func(core typedcore.CoreV1Interface, namespace, whose string) {
		t.Helper()
		_, errMap := core.ConfigMaps(namespace).Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "mesh-root-cert"},
			Data: map[string]string{"root.pem": "certificate of " + whose}}, metav1.CreateOptions{})
		_, errSecret := core.Secrets(namespace).Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "regcred"}, Type: corev1.SecretTypeDockerConfigJson,
			Data: map[string][]byte{corev1.DockerConfigJsonKey: []byte(`{"auths":{"registry.` + whose + `.example":{}}}`)}}, metav1.CreateOptions{})
		if err := errors.Join(errMap, errSecret); err != nil {
			t.Fatal(err)
		}
	}
	put(w.away.CoreV1(), remote, "the provider")
	put(w.kube.CoreV1(), ns, "home")
	both := corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
		{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "mesh-root-cert"}}},
		{Secret: &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "regcred"}}},
	}}}
	pod := w.run(t, ns, "meshed", "spillway-"+west, both, "file:/data/root.pem", "file:/data/"+corev1.DockerConfigJsonKey)
	if said := message(pod); !strings.Contains(said, "certificate of home") || !strings.Contains(said, "registry.home.example") {
		t.Errorf("the pod reads %s", said)
	}
	left, err := w.away.CoreV1().ConfigMaps(remote).Get(t.Context(), "mesh-root-cert", metav1.GetOptions{})
	if err != nil || left.Data["root.pem"] != "certificate of the provider" {
		t.Errorf("the provider's own: %v %v", left, err)
	}
}

// remote waits for the namespace of the peer that stands for one of home.
func (w *world) remote(t *testing.T, ns string) (remote string) {
	t.Helper()
	framework.Eventually(t, soon, "the peer has a namespace for "+ns, func(ctx context.Context) (err error) {
		remote, err = w.Remote(ctx, ns)
		return err
	})
	return remote
}

// TestReadinessGates: as long as home keeps a pod out of its Services, those of the provider do not lead to it either.
func TestReadinessGates(t *testing.T) {
	t.Parallel()
	w := theWorld(t)
	const ns, gate = "gates", "example.com/in-service"
	w.namespace(t, ns)
	remote, core := w.remote(t, ns), w.kube.CoreV1()
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "gated"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"tier": "front"}, Ports: []corev1.ServicePort{{Port: 8080}}}}
	if _, err := core.Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	pod, err := shape{name: "gated", spec: always("args: [sleep]", "readinessGates: [{conditionType: "+gate+"}]")}.pod(inPeer, "spillway-"+west)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := core.Pods(ns).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	leads := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			local, err := core.Pods(ns).Get(ctx, pod.Name, metav1.GetOptions{})
			if err != nil || !running(local) || ready(local) != want {
				return fmt.Errorf("the pod at home is %v %v", local.Status.Conditions, err)
			}
			list, err := w.away.DiscoveryV1().EndpointSlices(remote).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=gated"})
			if err != nil || len(list.Items) != 1 || len(list.Items[0].Endpoints) != 1 {
				return fmt.Errorf("the provider's endpoints are %v %v", list.Items, err)
			}
			if c := list.Items[0].Endpoints[0].Conditions.Ready; c == nil || *c != want {
				return fmt.Errorf("ready for the provider's Services: %v, want %v", *c, want)
			}
			return nil
		}
	}
	framework.Eventually(t, soon, "nobody is led to the pod", leads(false))
	for _, open := range []bool{true, false} {
		status := map[bool]string{true: "True", false: "False"}[open]
		patch := fmt.Sprintf(`{"status":{"conditions":[{"type":%q,"status":%q}]}}`, gate, status)
		if _, err := core.Pods(ns).Patch(t.Context(), pod.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status"); err != nil {
			t.Fatal(err)
		}
		took := framework.Eventually(t, soon, "both clusters follow the gate", leads(open))
		t.Logf("the gate is %s: both clusters know after %s", status, took)
	}
}
