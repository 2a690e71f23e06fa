package placer

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The informers do not start without a burst policy or Migration, unless an earlier process left gated or released
// pods.
func TestPlacer_StartsWhenNeeded(t *testing.T) {
	never := burstPolicy()
	never.Spec.When = v1alpha1.OffloadNever
	released := webPod("moving")
	released.Labels[v1alpha1.LabelMoving] = "uid"

	for name, row := range map[string]struct {
		policy *v1alpha1.OffloadPolicy // may be nil
		pods   []runtime.Object
		starts bool
	}{
		"no policy":                {nil, []runtime.Object{webPod("web")}, false},
		"a policy of another kind": {never, []runtime.Object{webPod("web")}, false},
		"a policy that bursts":     {burstPolicy(), nil, true},
		"a gated pod":              {nil, []runtime.Object{webPod("web"), webPod("gated", withGate)}, true},
		"a released pod":           {nil, []runtime.Object{released}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				policies := &fakePolicies{sets: map[string]policy.Set{}}
				policies.unsynced.Store(true)
				if row.policy != nil {
					policies.sets["shop"] = policy.NewSet([]*v1alpha1.OffloadPolicy{row.policy}, nil)
				}

				client := informertest.NewClientset(row.pods...)
				failures := 2
				client.PrependReactor("list", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					failures--
					return failures >= 0, &corev1.PodList{}, errors.New("no answer")
				})

				p, err := New(Config{Client: client, REST: &rest.Config{}, Policies: policies, Log: zap.NewNop()})
				if err != nil {
					t.Fatal(err)
				}

				changed := newNotifier()
				started := make(chan bool, 1)
				go func() { started <- p.waitUntilNeeded(t.Context(), changed) }()
				<-time.After(5 * pollInterval)
				if len(client.Actions()) != 0 {
					t.Error("listed pods before the policies have synced")
				}

				policies.unsynced.Store(false)
				<-time.After(5 * pollInterval)
				before := len(client.Actions())
				<-time.After(time.Hour)
				if len(client.Actions()) != before {
					t.Error("keeps listing pods")
				}

				select {
				case <-started:
					if !row.starts {
						t.Error("started needlessly")
					}
				default:
					if row.starts {
						t.Error("did not start")
					}
				}

				if !row.starts {
					policies.sets = map[string]policy.Set{"shop": policy.NewSet([]*v1alpha1.OffloadPolicy{burstPolicy()}, nil)}
					changed.notify()
					synctest.Wait()
					if !<-started {
						t.Error("did not start for a new burst policy")
					}
				}
			})
		})
	}
}
