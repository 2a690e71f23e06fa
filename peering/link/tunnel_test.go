package link

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/util/connrotation"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The API server is dialed only at its address in the tunnel, with the name in its certificate.
func TestLink_ViaTunnel(t *testing.T) {
	var names sync.Map
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { names.Store(r.Host+" "+r.TLS.ServerName, true) }))
	server.StartTLS()
	defer server.Close()

	l := &Link{endpoint: v1alpha1.APIEndpoint{Server: "https://127.0.0.1:1", Via: v1alpha1.APIViaTunnel}}
	l.dialer = connrotation.NewDialer(l.dialPeer)
	l.streamDialer = connrotation.NewDialer(l.dialPeer)
	config := l.config()

	// the test certificate has other names; ServerName is still sent
	config.CAData = nil
	config.Insecure = true
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}

	get := func() error {
		resp, err := client.Get(config.Host + "/readyz")
		if err == nil {
			err = resp.Body.Close()
		}
		return err
	}

	if err := get(); !errors.Is(err, errNoAddress) {
		t.Errorf("before the address is known: %v, want %v", err, errNoAddress)
	}

	l.SetTunnelAddress(server.Listener.Addr().String())
	if err := get(); err != nil {
		t.Fatal(err)
	}

	if _, ok := names.Load("kubernetes.default.svc kubernetes.default.svc"); !ok {
		names.Range(func(k, _ any) bool {
			t.Errorf("got host and server name %s", k)
			return true
		})
	}

	l.SetTunnelAddress("127.0.0.1:1")
	if err := get(); err == nil {
		t.Error("the address changed, but the old connection is still used")
	}
}

func TestLink_Same(t *testing.T) {
	direct := v1alpha1.APIEndpoint{Server: "https://cloud:6443"}
	tunnel := direct
	named := direct
	tunnel.Via = v1alpha1.APIViaTunnel
	named.Via = v1alpha1.APIDirect

	l := &Link{endpoint: direct}
	if l.Same(&tunnel) || !l.Same(&named) {
		t.Error("a link must be recreated if and only if spec.api.via changes")
	}

	named.TLSServerName = "api.internal"
	if l.Same(&named) {
		t.Error("the link is kept although the TLS server name changed")
	}
}

// The peer is written to only if its copy differs: after a change, a failed write or an external edit.
func TestPublishNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configMap := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.NetworkConfigMap, Namespace: "spillway-tenant-home"}}
		peer := informertest.NewClientset(configMap)
		var broken atomic.Bool
		broken.Store(true)
		peer.PrependReactor("patch", "configmaps", func(clienttesting.Action) (bool, runtime.Object, error) {
			return broken.Load(), nil, errors.New("connection refused")
		})

		l := &Link{name: "cloud", Client: peer, log: zap.NewNop(), publisher: newNetworkPublisher(),
			endpoint: v1alpha1.APIEndpoint{TenantNamespace: configMap.Namespace}}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { l.publishLoop(ctx) })
		defer wg.Wait()
		defer cancel()

		advance := func(d time.Duration) {
			<-time.After(d)
			synctest.Wait()
		}

		patches := func() (n int) {
			for _, a := range peer.Actions() {
				if a.GetVerb() == "patch" {
					n++
				}
			}
			peer.ClearActions()
			return n
		}

		read := func() string {
			have, err := peer.CoreV1().ConfigMaps(configMap.Namespace).Get(t.Context(), configMap.Name, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return have.Data[v1alpha1.NetworkKey]
		}

		one := &v1alpha1.ClusterNetwork{SampleNodes: []string{"192.168.1.1"}}
		l.PublishNetwork(one)
		advance(time.Minute)
		if got := patches(); got < 4 || got > 8 {
			t.Errorf("%d attempts in a minute with an unreachable peer", got)
		}

		broken.Store(false)
		advance(time.Minute)
		want := `{"sampleNodes":["192.168.1.1"]}`
		if diff := cmp.Diff(want, read()); diff != "" || patches() != 1 {
			t.Errorf("after the peer recovered (-want +got):\n%s", diff)
		}

		l.PublishNetwork(one.DeepCopy())
		advance(time.Hour)
		if got := patches(); got != 0 {
			t.Errorf("%d writes although nothing changed", got)
		}

		configMap.Data = map[string]string{v1alpha1.NetworkKey: "{}"}
		if _, err := peer.CoreV1().ConfigMaps(configMap.Namespace).Update(t.Context(), configMap, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}

		advance(networkResyncInterval)
		if diff := cmp.Diff(want, read()); diff != "" {
			t.Errorf("after an external edit (-want +got):\n%s", diff)
		}
	})
}
