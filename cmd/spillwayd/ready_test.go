//go:build linux

package main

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

// TestTellStrangers: who only holds connections keeps nobody else from asking, by HTTP or HTTPS.
func TestTellStrangers(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	services := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ready: 1\n") })
	go func() { ended <- tellStrangers(ctx, listener, services, zap.NewNop()) }()
	at := listener.Addr().String()
	for range readyLimits().PerCaller / 2 {
		silent, err := net.Dial("tcp", at)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = silent.Close() }()
	}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	ask := func(url string) error {
		answer, err := client.Get(url)
		if err != nil {
			return err
		}
		defer func() { _ = answer.Body.Close() }()
		if text, err := io.ReadAll(answer.Body); err != nil || string(text) != "ready: 1\n" {
			return errors.Join(err, errors.New(string(text)))
		}
		return nil
	}
	var asking sync.WaitGroup
	for i := range 20 {
		asking.Go(func() {
			for range 20 {
				if err := ask([]string{"http://", "https://"}[i%2] + at + "/services/shop/web"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	asking.Wait()
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
