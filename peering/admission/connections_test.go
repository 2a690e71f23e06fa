package admission

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// pipeListener is a [net.Listener] for connections in memory.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9443} }

// dialInMemory starts a server, and returns a connection that has completed its handshake. It must run in a bubble.
func dialInMemory(t *testing.T) net.Conn {
	t.Helper()
	listener := &pipeListener{conns: make(chan net.Conn)}
	client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	s, err := New(Config{Client: client, Policies: staticPolicies{}, Listener: listener, Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}

	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	running.Go(func() { s.Run(t.Context()) })
	running.Go(func() { s.Register(t.Context()) })
	<-time.After(time.Minute) // of the fake clock; the certificate is issued meanwhile
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })

	listener.conns <- far
	conn := tls.Client(near, &tls.Config{InsecureSkipVerify: true})
	if err := conn.Handshake(); err != nil {
		t.Fatal(err)
	}
	return conn
}

// During a peak, the API server pools connections that it has dialed but not used. If the webhook closed one of them
// early, the review that is sent on it would fail, and its pod would miss the policy.
func TestRun_FirstRequestOfAPooledConnection(t *testing.T) {
	const apiServerIdleTimeout = 90 * time.Second
	const review = `{"request":{"uid":"a","operation":"DELETE"}}`
	for name, row := range map[string]struct {
		body       string
		wantStatus int
		wantAfter  time.Duration
	}{
		"a complete review is answered":    {review, http.StatusOK, 0},
		"a stalled body is not waited for": {review[:1], http.StatusBadRequest, webhookTimeoutSeconds * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := dialInMemory(t)
				<-time.After(apiServerIdleTimeout)
				start := time.Now()
				request := fmt.Sprintf("POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", steerPath, len(review), row.body)
				if _, err := io.WriteString(conn, request); err != nil {
					t.Fatal(err)
				}

				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()

				if after := time.Since(start); response.StatusCode != row.wantStatus || after != row.wantAfter {
					t.Errorf("status %d after %s, want %d after %s", response.StatusCode, after, row.wantStatus, row.wantAfter)
				}
			})
		})
	}
}
