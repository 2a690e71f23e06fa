package reflector

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
)

// A provider that grants no permissions for a newer kind still runs pods. Once it grants them, the objects are copied.
func TestPair_OlderProvider(t *testing.T) {
	policy := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "closed", Namespace: "shop", UID: "np-1"}}
	var older atomic.Bool
	older.Store(true)
	prepare := func(l *testEnv) {
		l.peer.PrependReactor("*", "networkpolicies", func(clienttesting.Action) (bool, runtime.Object, error) {
			return older.Load(), nil, apierrors.NewForbidden(networkingv1.Resource("networkpolicies"), "",
				fmt.Errorf("User \"consumer\" cannot list resource \"networkpolicies\""))
		})
	}
	runPair(t, objs(localPod(), policy), nil, prepare, func(l *testEnv) {
		l.advance(30 * time.Second)
		created := 0
		for _, w := range l.writes(l.peer) {
			if w == "create pods shop-1f2e/web" {
				created++
			}
		}
		if created != 1 {
			t.Errorf("the twin was created %d times", created)
		}
		l.advance(10 * time.Minute)
		if n := len(l.writes(l.peer)); n > 25 {
			t.Errorf("%d attempts at the policy in ten minutes", n)
		}
		older.Store(false)
		l.advance(2 * time.Minute)
		if got := l.writes(l.peer); len(got) != 1 || got[0] != "create networkpolicies shop-1f2e/closed" {
			t.Errorf("after the permission was granted: %v", got)
		}
		l.writes(l.home)
		l.advance(10 * time.Minute)
		l.expectWrites("at rest", nil, nil)
	})
}
