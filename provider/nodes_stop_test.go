package provider

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

type clientWithDiscovery struct {
	*fake.Clientset
	discovery discovery.DiscoveryInterfaces
}

func (c clientWithDiscovery) Discovery() discovery.DiscoveryInterfaces { return c.discovery }

// A starting API server accepts requests without responding. A leader that loses its Lease meanwhile must still stop.
func TestNodes_StopDuringDiscovery(t *testing.T) {
	requested := make(chan string)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case requested <- r.URL.Path:
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
		select {
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	hanging := discovery.NewDiscoveryClientForConfigOrDie(&rest.Config{Host: server.URL, Timeout: time.Hour})
	nodes, stop := runNodes(t, clientWithDiscovery{informertest.NewClientset(), hanging}, nil)
	nodes.Ensure(peerNamed("cloud"))

	timeout := time.After(time.Minute)
	for missing := sets.New("/apis/"+ciliumAPI, "/apis/"+karpenterAPI); missing.Len() > 0; {
		select {
		case path := <-requested:
			missing.Delete(path)
		case <-timeout:
			t.Fatalf("no request for %v", sets.List(missing))
		}
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		stop()
	}()
	select {
	case <-stopped:
	case <-timeout:
		t.Error("Run still waits for the API server")
	}
}
