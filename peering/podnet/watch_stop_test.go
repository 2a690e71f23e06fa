package podnet

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// A starting API server accepts requests without responding, and a leader that loses its Lease meanwhile must still
// stop.
func TestObjects_StopsDuringDiscovery(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		select {
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(server.Close)

	objects, err := NewObjects(&rest.Config{Host: server.URL, Timeout: time.Hour}, nil)
	if err != nil {
		t.Fatal(err)
	}

	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		objects.Run(ctx)
	}()

	select {
	case <-stopped:
	case <-time.After(30 * time.Second):
		t.Error("Run still waits for the API server")
	}
}
