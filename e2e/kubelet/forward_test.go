//go:build linux

package kubelet

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
)

// forwarder returns a PortForwarder that forwards local ports to a pod until stop is closed.
func (e endpoint) forwarder(protocol, pod string, ports []string, stop, ready chan struct{},
	stderr io.Writer) (*portforward.PortForwarder, error) {
	u := e.url(pod, "portforward", &corev1.PodPortForwardOptions{})
	if protocol == webSocketProtocol {
		dialer, err := portforward.NewSPDYOverWebsocketDialer(u, e.config)
		if err != nil {
			return nil, err
		}
		return portforward.New(dialer, ports, stop, ready, io.Discard, stderr)
	}

	transport, upgrader, err := spdy.RoundTripperFor(e.config)
	if err != nil {
		return nil, err
	}
	return portforward.New(spdy.NewDialer(upgrader, &http.Client{Transport: transport}, "POST", u), ports, stop, ready, io.Discard, stderr)
}

func (f *fixture) testPortForward(t *testing.T) {
	for _, protocol := range protocols() {
		t.Run(protocol, func(t *testing.T) { f.forwardPorts(t, protocol) })
	}
}

// forwardPorts opens 50 concurrent connections and one that carries 32 MiB, and checks that each reaches the requested
// port.
func (f *fixture) forwardPorts(t *testing.T, protocol string) {
	stop := make(chan struct{})
	ready := make(chan struct{})
	var stderr syncBuffer
	fw, err := f.home.forwarder(protocol, "network", []string{"0:7", "0:8080"}, stop, ready, &stderr)
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- fw.ForwardPorts() }()
	defer func() {
		close(stop)
		if err := waitForResult(done, waitTimeout); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(stderr.String())
		}
	}()

	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}

	ports, err := fw.GetPorts()
	if err != nil {
		t.Fatal(err)
	}

	echo := fmt.Sprintf("127.0.0.1:%d", ports[0].Local)
	web := fmt.Sprintf("127.0.0.1:%d", ports[1].Local)
	var g errgroup.Group
	for i := range 50 {
		g.Go(func() error { return checkEcho(t.Context(), echo, int64(1000+i*1000)) })
	}

	g.Go(func() error { return checkEcho(t.Context(), echo, 32<<20) })
	g.Go(func() error { return checkHTTPBody(t.Context(), "http://"+web+"/healthz", "ok\n") })
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

// checkEcho sends size bytes and expects the same bytes back, followed by EOF. It half-closes only after reading them,
// because containerd then gives the other direction half a second, which is too short on a busy machine.
func checkEcho(ctx context.Context, addr string, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()

	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	var g errgroup.Group
	sent := sha256.New()
	got := sha256.New()
	g.Go(func() error {
		_, err := io.CopyN(io.MultiWriter(conn, sent), randomBytes(), size)
		return err
	})

	g.Go(func() error {
		if n, err := io.CopyN(got, conn, size); err != nil {
			return fmt.Errorf("%d bytes of %d came back: %w", n, size, err)
		}
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			return err
		}

		n, err := io.Copy(io.Discard, conn)
		if err == nil && n > 0 {
			err = fmt.Errorf("%d bytes too many came back", n)
		}
		return err
	})

	if err := g.Wait(); err != nil {
		return err
	}
	if !bytes.Equal(sent.Sum(nil), got.Sum(nil)) {
		return errors.New("the echoed bytes differ from those sent")
	}
	return nil
}

func checkHTTPBody(ctx context.Context, url, want string) error {
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	got, err := io.ReadAll(response.Body)
	if err == nil && string(got) != want {
		err = fmt.Errorf("%s returned %q", url, got)
	}
	return err
}
