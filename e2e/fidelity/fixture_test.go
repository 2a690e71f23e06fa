//go:build linux

package fidelity

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	moduleRoot = "../.."
	east       = framework.East // home
	west       = framework.West // the peer
	appImage   = "spillway.dev/lab/app:v1"
	// waitTimeout ends a test that is stuck. It is not a latency assertion.
	waitTimeout = 2 * time.Minute
)

// fixture is two peered clusters with one real node each. Tests share it and use separate namespaces.
type fixture struct {
	*framework.ClusterPair
	lab      *lab.Lab
	kube     kubernetes.Interface // home's
	provider kubernetes.Interface // the peer's
	homeNode string               // the real node of home
}

var shared = framework.SharedFixture[*fixture]{Start: startFixture,
	Down: func(ctx context.Context, f *fixture) error { return f.Down(ctx) }}

func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }

func startFixture(ctx context.Context) (*fixture, error) {
	d, err := framework.Start(ctx, framework.Options{Progress: os.Stderr})
	if err != nil {
		return nil, err
	}
	return &fixture{ClusterPair: d, lab: d.Lab, kube: d.Home, provider: d.Provider, homeNode: d.Node}, nil
}

// getFixture returns the shared clusters, and starts them on first use.
func getFixture(t testing.TB) *fixture {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	return shared.Get(t)
}

// getPortableFixture is getFixture for a test that also runs on a user's clusters.
func getPortableFixture(t testing.TB) *fixture {
	t.Helper()
	framework.SkipUnlessPair(t)
	return shared.Get(t)
}

// createNamespace creates a namespace with offloading enabled, and the objects that the test pods refer to.
func (f *fixture) createNamespace(t testing.TB, name string) {
	t.Helper()
	core := f.kube.CoreV1()
	err := f.CreateNamespace(t.Context(), name)
	for _, c := range configMaps() {
		_, e := core.ConfigMaps(name).Create(t.Context(), c, metav1.CreateOptions{})
		err = errors.Join(err, e)
	}

	for _, s := range secrets() {
		_, e := core.Secrets(name).Create(t.Context(), s, metav1.CreateOptions{})
		err = errors.Join(err, e)
	}

	front := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "front"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"none": "such"}, Ports: []corev1.ServicePort{{Port: 8080}},
	}}
	_, e := core.Services(name).Create(t.Context(), front, metav1.CreateOptions{})
	if err = errors.Join(err, e); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = core.Namespaces().Delete(context.Background(), name, metav1.DeleteOptions{}) })
}
