package tenant

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The endpoints of an unreachable consumer become not ready, and regain their conditions afterwards. Other consumers
// are unaffected, and nothing is written twice.
func TestHomeEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slice := func(name, origin string) *discoveryv1.EndpointSlice {
			return &discoveryv1.EndpointSlice{
				ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", Labels: map[string]string{
					discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway, v1alpha1.LabelOrigin: origin,
				}},
				Endpoints: []discoveryv1.Endpoint{
					{Addresses: []string{"100.71.0.1"},
						Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true), Serving: ptr.To(true)}},
					{Addresses: []string{"100.71.0.2"},
						Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(false), Serving: ptr.To(true), Terminating: ptr.To(true)}},
				},
			}
		}

		client := informertest.NewClientset(slice("web", "lost"), slice("db", "well"))
		f := NewHomeEndpoints(client, zaptest.NewLogger(t))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { f.Run(ctx) })
		defer running.Wait()
		defer cancel()

		expect := func(what string, want map[string][2]bool, writes int) {
			t.Helper()
			<-time.After(time.Minute)
			synctest.Wait()
			patches := 0
			for _, a := range client.Actions() {
				if a.GetVerb() == "patch" {
					patches++
				}
			}

			if patches != writes {
				t.Errorf("%s: %d writes, want %d", what, patches, writes)
			}

			for name, ready := range want {
				got, err := client.DiscoveryV1().EndpointSlices("shop").Get(ctx, name, metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}

				for i, e := range got.Endpoints {
					if (*e.Conditions.Ready != ready[0] && i == 0) || *e.Conditions.Serving != ready[1] {
						t.Errorf("%s: endpoint %d of %s is %+v", what, i, name, e.Conditions)
					}
				}

				if !*got.Endpoints[1].Conditions.Terminating {
					t.Errorf("%s: %s lost the terminating condition", what, name)
				}
			}
		}

		yes := [2]bool{true, true}
		no := [2]bool{false, false}
		expect("all is well", map[string][2]bool{"web": yes, "db": yes}, 0)
		f.Set("lost", true, nil)
		expect("one is lost", map[string][2]bool{"web": no, "db": yes}, 1)
		f.Set("lost", true, nil)
		expect("it is still lost", map[string][2]bool{"web": no, "db": yes}, 1)
		f.Set("lost", true, []netip.Prefix{netip.MustParsePrefix("100.71.0.0/24")})
		expect("it is lost, but its pods in another peer are reachable", map[string][2]bool{"web": yes, "db": yes}, 2)
		f.Set("lost", true, []netip.Prefix{netip.MustParsePrefix("100.72.0.0/24")})
		expect("the reachable CIDR has none of the endpoints", map[string][2]bool{"web": no, "db": yes}, 3)
		f.Set("lost", false, nil)
		expect("it is back", map[string][2]bool{"web": yes, "db": yes}, 4)
	})
}
