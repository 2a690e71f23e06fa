package reflector

import (
	"context"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
)

// slowListDelay is how long a slowPeer takes to list Secrets.
const slowListDelay = 10 * time.Second

// slowPeer delays lists of Secrets. A reactor cannot, because it may hold the lock of the clientset.
type slowPeer struct{ *fake.Clientset }

func (p slowPeer) CoreV1() corev1client.CoreV1Interface { return slowCoreV1{p.Clientset.CoreV1()} }

type slowCoreV1 struct{ corev1client.CoreV1Interface }

func (c slowCoreV1) Secrets(namespace string) corev1client.SecretInterface {
	return slowSecrets{c.CoreV1Interface.Secrets(namespace)}
}

type slowSecrets struct{ corev1client.SecretInterface }

func (s slowSecrets) List(ctx context.Context, opts metav1.ListOptions) (*corev1.SecretList, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(slowListDelay):
		return s.SecretInterface.List(ctx, opts)
	}
}

func TestDrain_WaitsForTheFirstLists(t *testing.T) {
	for name, row := range map[string]struct {
		force, lost, listed bool
		wantErr             bool
	}{
		"a list is in progress":   {wantErr: true},
		"the lists have finished": {listed: true},
		"with force":              {force: true},
		"the peer is unreachable": {lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			prepare := func(env *testEnv) {
				env.pair.core.Config.Remote = slowPeer{env.peer}
				env.setState(func(s *State) { s.Lost = row.lost })
			}
			runPair(t, nil, nil, prepare, func(env *testEnv) {
				if row.listed {
					env.advance(slowListDelay)
				}
				left, err := env.pair.Drain(env.Context(), row.force)
				if left != 0 || (err != nil) != row.wantErr || (err != nil && !strings.Contains(err.Error(), "have not been listed yet")) {
					env.Errorf("Drain() = %d, %v; want no pods, and the error about the lists: %t", left, err, row.wantErr)
				}
			})
		})
	}
}
