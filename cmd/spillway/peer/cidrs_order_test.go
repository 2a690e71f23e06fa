package peer

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// afterRequest calls a function after each request.
type afterRequest struct {
	http.RoundTripper
	do func(*http.Request)
}

func (a afterRequest) RoundTrip(r *http.Request) (*http.Response, error) {
	defer a.do(r)
	return a.RoundTripper.RoundTrip(r)
}

// The controller allocates aliases as soon as spec.tunnel.remote is there, so no revision may have it without
// acceptedRanges.
func TestWaitForNetworks_WritesRemoteWithAcceptedRanges(t *testing.T) {
	const leases = "/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases"
	for _, late := range []string{"the routes", "the consumer's network"} {
		t.Run("waits for "+late, func(t *testing.T) {
			p := clustertest.New(t)
			putRoutes := func(s *clustertest.Server) {
				s.Put(leases+"/"+v1alpha1.RoutesLease, clustertest.Stored(v1alpha1.SystemNamespace, v1alpha1.RoutesLease, nil, nil))
			}
			putRoutes(p.Cloud)
			putPeering(t, p.Cloud, "home", podNetwork("10.2.0.0/16"))
			if late == "the routes" {
				putPeering(t, p.Home, "cloud", podNetwork("10.1.0.0/16"))
			} else {
				putPeering(t, p.Home, "cloud", nil)
				putRoutes(p.Home)
			}

			run := &peerRun{
				options: peerOptions{timeout: time.Minute}, steps: console.NewSteps(console.Terminal{Out: io.Discard, Err: io.Discard}, ""),
				consumer: p.Open(t, "home"), provider: p.Open(t, "cloud"), consumerPeering: p.Peering(t, "home", "cloud"),
				providerPeering: p.Peering(t, "cloud", "home"),
			}

			observer := p.Open(t, "home")
			first := run.consumerPeering.ResourceVersion
			var once sync.Once
			config := rest.CopyConfig(run.consumer.Config)
			config.Wrap(func(next http.RoundTripper) http.RoundTripper {
				return afterRequest{next, func(r *http.Request) {
					switch {
					case late == "the routes" && r.URL.Path == leases:
						once.Do(func() { putRoutes(p.Home) })
					case late != "the routes" && r.URL.Query().Has("watch"):
						once.Do(func() { publishNetwork(t, observer, "cloud", podNetwork("10.1.0.0/16")) })
					}
				}}
			})

			if err := run.consumer.Connect(config); err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			if err := run.waitForNetworks(ctx); err != nil {
				t.Fatal(err)
			}
			if got := firstWithRemote(ctx, t, observer, first).Spec.Tunnel.AcceptedRanges; !slices.Equal(got, []string{"10.2.0.0/16"}) {
				t.Errorf("the first revision with spec.tunnel.remote accepts %q", got)
			}
			if got := p.Peering(t, "home", "cloud").Annotations; len(got) > 0 {
				t.Errorf("annotations left: %v", got)
			}
		})
	}
}

// putPeering stores a Peering as peer has just created it. local may be nil.
func putPeering(t *testing.T, s *clustertest.Server, name string, local *v1alpha1.ClusterNetwork) {
	p := newPeering(name, v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}})
	p.Annotations = map[string]string{v1alpha1.AnnotationNetworkPending: "true"}
	if local != nil {
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: local}
	}
	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(p)
	if err != nil {
		t.Fatal(err)
	}
	s.Put("/apis/spillway.dev/v1alpha1/peerings/"+name, object)
}

func publishNetwork(t *testing.T, c *cluster.Cluster, name string, local *v1alpha1.ClusterNetwork) {
	p := newPeering(name, v1alpha1.PeeringSpec{})
	p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: local}
	if _, err := c.Peerings.UpdateStatus(t.Context(), p, metav1.UpdateOptions{}); err != nil {
		t.Error(err)
	}
}

// firstWithRemote replays the revisions of the cluster's only Peering that follow a resource version.
func firstWithRemote(ctx context.Context, t *testing.T, c *cluster.Cluster, after string) *v1alpha1.Peering {
	watch, err := c.Peerings.Watch(ctx, metav1.ListOptions{ResourceVersion: after})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Stop()

	for event := range watch.ResultChan() {
		if p, ok := event.Object.(*v1alpha1.Peering); ok && peerings.RemoteNetwork(p) != nil {
			return p
		}
	}

	t.Fatal("spec.tunnel.remote was never written")
	return nil
}

func TestMarkNetworkPending(t *testing.T) {
	with := func(mode v1alpha1.TunnelMode, remote *v1alpha1.ClusterNetwork) *v1alpha1.Peering {
		return newPeering("cloud", v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: mode, Remote: remote}})
	}
	for name, row := range map[string]struct {
		existing *v1alpha1.Peering
		mode     v1alpha1.TunnelMode
		want     bool
	}{
		"a new Peering":             {nil, v1alpha1.TunnelModeTunnel, true},
		"the tunnel is added later": {with(v1alpha1.TunnelModeOff, nil), v1alpha1.TunnelModeTunnel, true},
		"applied from a file":       {with(v1alpha1.TunnelModeTunnel, nil), v1alpha1.TunnelModeTunnel, true},
		"the network is known":      {with(v1alpha1.TunnelModeTunnel, podNetwork()), v1alpha1.TunnelModeTunnel, false},
		"no tunnel":                 {nil, v1alpha1.TunnelModeExternal, false},
	} {
		t.Run(name, func(t *testing.T) {
			want := with(row.mode, nil)
			markNetworkPending(want, row.existing)
			if got := metav1.HasAnnotation(want.ObjectMeta, v1alpha1.AnnotationNetworkPending); got != row.want {
				t.Errorf("%s: annotated: %t, want %t", name, got, row.want)
			}
			if row.want && (isShareUpToDate(row.existing, want) || isBorrowUpToDate(row.existing, want)) {
				t.Errorf("%s: the annotation would not be written", name)
			}
		})
	}
}
