//go:build linux

package install

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// servicesAreExchanged follows docs/guides/services.md, and checks that a pod at home reaches a Service of the other cluster
// by name.
func (env *testEnv) servicesAreExchanged(t *testing.T) {
	ns := env.testNamespace(t, nil)
	away := env.away.Kube.CoreV1()
	if _, err := away.Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: ns}},
		metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = away.Namespaces().Delete(context.Background(), ns, metav1.DeleteOptions{}) })

	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}},
	}}
	if _, err := away.Services(ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the pod is created", func(ctx context.Context) error {
		// fails until the namespace has its ServiceAccount
		_, err := away.Pods(ns).Create(ctx, appPod("web", nil), metav1.CreateOptions{})
		if apierrors.IsAlreadyExists(err) {
			return nil
		}
		return err
	})

	env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--services", ns, "--timeout", waitTimeout.String())
	out := env.spillway(t, "export", "web", "-n", ns, "--context", awayName, "--timeout", waitTimeout.String())
	name := "web." + ns + ".svc.clusterset.local"
	if !strings.Contains(out, name) {
		t.Errorf("export does not name %s:\n%s", name, out)
	}

	env.startPod(t, ns, appPod("asks", map[string]string{corev1.LabelHostname: env.home.Nodes[0]}))
	framework.Eventually(t, waitTimeout, "the Service of the other cluster answers at home", func(ctx context.Context) error {
		out, err := env.command(ctx, env.kubectl, "--context", homeName, "-n", ns, "exec", "asks", "--", "/app", "get", "http://"+name+"/")
		if err == nil && !strings.Contains(out, "web") {
			err = fmt.Errorf("unexpected response: %s", out)
		}
		return err
	})

	for want, args := range map[string][]string{
		"1 import (" + ns + "/web)":         {"status"},
		"will stop working: " + ns + "/web": {"unpeer", awayName, "--dry-run"},
	} {
		if out := env.spillway(t, append(args, "--context", homeName)...); !strings.Contains(out, want) {
			t.Errorf("the output of %q lacks %q:\n%s", args, want, out)
		}
	}
	env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--services", "none", "--timeout", waitTimeout.String())
}
