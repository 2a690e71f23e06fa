package health

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
)

// TestServePublic checks that idle connections do not block other HTTP or HTTPS clients.
func TestServePublic(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	services := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ready: 1\n") })
	go func() { done <- ServePublic(ctx, listener, services, zap.NewNop()) }()

	addr := listener.Addr().String()
	for range publicLimits().MaxConnsPerClient / 2 {
		idle, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = idle.Close() }()
	}

	client := http.Client{Timeout: 10 * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	get := func(url string) error {
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		if text, err := io.ReadAll(response.Body); err != nil || string(text) != "ready: 1\n" {
			return errors.Join(err, errors.New(string(text)))
		}
		return nil
	}

	var clients sync.WaitGroup
	for i := range 20 {
		clients.Go(func() {
			for range 20 {
				if err := get([]string{"http://", "https://"}[i%2] + addr + "/services/shop/web"); err != nil {
					t.Error(err)
				}
			}
		})
	}

	clients.Wait()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
