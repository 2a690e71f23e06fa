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
	root     = "../.."        // of the module
	east     = framework.East // home
	west     = framework.West // the peer
	appImage = "spillway.dev/lab/app:v1"
	// soon is the timeout of a wait. It ends a test that is stuck, and says nothing about speed.
	soon = 2 * time.Minute
)

// world is two peered clusters with a real node each. Tests share it, and keep to their namespaces.
type world struct {
	*framework.Duo
	lab  *lab.Lab
	kube kubernetes.Interface // home's
	away kubernetes.Interface // the peer's
	home string               // the real node of home
}

var shared = framework.Shared[*world]{Start: start, Down: func(ctx context.Context, w *world) error { return w.Down(ctx) }}

func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }

func start(ctx context.Context) (*world, error) {
	d, err := framework.Start(ctx, framework.Options{Progress: os.Stderr})
	if err != nil {
		return nil, err
	}
	return &world{Duo: d, lab: d.Lab, kube: d.Home, away: d.Away, home: d.Node}, nil
}

// theWorld starts the two clusters once, for all tests.
func theWorld(t testing.TB) *world {
	t.Helper()
	framework.NeedsRealNodes(t)
	return shared.Get(t)
}

// namespace makes one that may leave, with what the pods refer to.
func (w *world) namespace(t testing.TB, name string) {
	t.Helper()
	core := w.kube.CoreV1()
	err := w.Namespace(t.Context(), name)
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
