package kubelet

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
)

// upgrade sends an exec request over a new connection, and returns the connection after reading the response header.
func upgrade(t *testing.T, server *httptest.Server) (net.Conn, *http.Response) {
	t.Helper()
	conn, err := tls.Dial("tcp", strings.TrimPrefix(server.URL, "https://"), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })

	_, _ = io.WriteString(conn, "POST /exec/shop/web/main?command=cat&input=1 HTTP/1.1\r\nHost: node\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = response.Body.Close() })
	return conn, response
}

// expectClosed fails the test if the connection is not closed within 10 s.
func expectClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.Copy(io.Discard, conn); err != nil {
		t.Errorf("connection is not closed: %v", err)
	}
}

// newUpgradingPeer starts a peer that accepts every upgrade, and returns its connections on a channel.
func newUpgradingPeer(t *testing.T) (*rest.Config, <-chan net.Conn) {
	t.Helper()
	conns := make(chan net.Conn, 1)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n")
		conns <- conn
	}))
	t.Cleanup(s.Close)
	return &rest.Config{Host: s.URL}, conns
}

func TestStreams_ClosePropagates(t *testing.T) {
	ctx, shutdown := context.WithCancel(t.Context())
	defer shutdown()

	remote, conns := newUpgradingPeer(t)
	node := &fakeNode{pods: []*corev1.Pod{webPod()}, remote: remote}
	s := httptest.NewUnstartedServer(NewHandler(HandlerConfig{Node: node, Auth: allowAll{}, Log: zap.NewNop()}))
	s.Config.BaseContext = func(net.Listener) context.Context { return ctx }
	s.StartTLS()
	t.Cleanup(s.Close)

	for _, row := range []struct {
		name      string
		closeSide func(client, peer net.Conn)
	}{
		{"client", func(client, _ net.Conn) { _ = client.Close() }},
		{"peer", func(_, peer net.Conn) { _ = peer.Close() }},
		{"server", func(net.Conn, net.Conn) { shutdown() }},
	} {
		t.Run(row.name, func(t *testing.T) {
			client, response := upgrade(t, s)
			if response.StatusCode != http.StatusSwitchingProtocols {
				t.Fatal(response.Status)
			}

			peer := <-conns
			defer func() { _ = peer.Close() }()

			row.closeSide(client, peer)
			if row.name != "client" {
				expectClosed(t, client)
			}
			if row.name != "peer" {
				expectClosed(t, peer)
			}
		})
	}
}

// newNodeWithUpgradingPeer serves a node whose peer accepts every upgrade, and returns the peer's side of each stream.
func newNodeWithUpgradingPeer(t *testing.T) (*httptest.Server, <-chan net.Conn) {
	t.Helper()
	remote, conns := newUpgradingPeer(t)
	node := &fakeNode{pods: []*corev1.Pod{webPod()}, remote: remote}
	s := httptest.NewUnstartedServer(NewHandler(HandlerConfig{Node: node, Auth: allowAll{}, Log: zap.NewNop()}))
	s.StartTLS()
	t.Cleanup(s.Close)
	return s, conns
}

// The peer receives all of the caller's data, even if it is still writing when the caller closes.
func TestStreams_PeerReceivesAllData(t *testing.T) {
	const size = 8 << 20
	s, conns := newNodeWithUpgradingPeer(t)
	client, response := upgrade(t, s)
	if response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatal(response.Status)
	}

	peer := <-conns
	defer func() { _ = peer.Close() }()

	go func() { _, _ = io.Copy(io.Discard, client) }()
	go func() {
		_, _ = client.Write(make([]byte, size))
		_ = client.(*tls.Conn).CloseWrite()
	}()
	_ = peer.SetDeadline(time.Now().Add(time.Minute))

	// read slowly, so that data is still in flight when the caller closes
	received := 0
	buffer := make([]byte, 512)
	var err error
	for err == nil {
		var n int
		n, err = peer.Read(buffer)
		received += n
		_, _ = peer.Write([]byte("ping"))
	}
	if received != size || err != io.EOF {
		t.Errorf("the peer received %d of %d bytes, and then: %v", received, size, err)
	}
}

// The caller receives all of the peer's data, even if it sends pings while the peer closes, as SPDY and WebSocket
// clients do every five seconds.
func TestStreams_CallerReceivesAllData(t *testing.T) {
	const size = 8 << 20
	s, conns := newNodeWithUpgradingPeer(t)
	for name, drains := range map[string]bool{"peer keeps reading": true, "peer has closed": false} {
		t.Run(name, func(t *testing.T) {
			client, response := upgrade(t, s)
			if response.StatusCode != http.StatusSwitchingProtocols {
				t.Fatal(response.Status)
			}

			peer := (<-conns).(*net.TCPConn)
			go func() {
				_, _ = peer.Write(make([]byte, size))
				_ = peer.CloseWrite()
				if drains {
					_, _ = io.Copy(io.Discard, peer)
				}
				_ = peer.Close()
			}()

			go func() {
				for ping := []byte("ping"); ; {
					if _, err := client.Write(ping); err != nil {
						return
					}
				}
			}()

			throttle := time.NewTicker(100 * time.Microsecond) // read more slowly than the peer writes
			defer throttle.Stop()

			var got int
			for buffer := make([]byte, 64<<10); ; {
				n, err := client.Read(buffer)
				got += n
				if err != nil {
					break
				}
				<-throttle.C
			}

			if drains && got != size {
				t.Errorf("got %d of %d bytes", got, size)
			}
			t.Logf("%d of %d bytes", got, size)
		})
	}
}

// A request to a peer that accepts the connection but never responds ends at the timeout, or when the client cancels
// it.
func TestStreams_SilentPeer(t *testing.T) {
	node := &fakeNode{pods: []*corev1.Pod{webPod()}, remote: &rest.Config{Host: "http://" + silentListener(t)}}
	s := &streamProxy{node: node, log: zap.NewNop(), responseTimeout: 100 * time.Millisecond}
	for name, h := range map[string]http.HandlerFunc{"exec": s.upgradeHandler("exec", execQuery), "logs": s.serveLogs} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.Header = upgradeRequest()
			r.SetPathValue("namespace", "shop")
			r.SetPathValue("pod", "web")
			r.SetPathValue("container", "main")

			w := httptest.NewRecorder()
			h(w, r)
			if got := fmt.Sprintf("%d %s", w.Code, w.Body.String()); w.Code < 502 || !strings.Contains(got, "peer west does not answer: ") {
				t.Errorf("%s: %s", name, got)
			}

			s.peer = nil
			s.responseTimeout = time.Hour
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			h(httptest.NewRecorder(), r.WithContext(ctx)) // must not block
			cancel()
			s.peer = nil
			s.responseTimeout = 100 * time.Millisecond
		})
	}
}
