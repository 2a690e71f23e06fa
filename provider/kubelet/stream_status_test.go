package kubelet

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/remotecommand"
)

// A command whose connection is cut fails, although nothing more can be sent.
func TestStreams_CutCommandFails(t *testing.T) {
	hijacked := make(chan net.Conn, 1)
	f := newFixture(t, func(s *http.Server) {
		s.ConnState = func(conn net.Conn, state http.ConnState) {
			if state == http.StateHijacked {
				hijacked <- conn
			}
		}
	})

	for _, path := range []string{"/exec/shop/web/main?command=cat&input=1&output=1", "/attach/shop/web/main?input=1&output=1"} {
		executor, err := remotecommand.NewSPDYExecutor(f.caller, http.MethodPost, f.url(t, path))
		if err != nil {
			t.Fatal(err)
		}

		in, stdin := io.Pipe()
		stdout, out := io.Pipe()
		go func() {
			defer stdin.Close()
			_, _ = io.WriteString(stdin, "x")
			_, _ = stdout.Read(make([]byte, 1))
			_ = (<-hijacked).(*tls.Conn).NetConn().Close()
		}()

		err = executor.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdin: in, Stdout: out})
		if err == nil || !strings.Contains(err.Error(), "the connection to the pod was lost") {
			t.Errorf("%s: the error is %v", path, err)
		}
		waitForSignal(t, "the command ends", f.peer.exited)
	}
}

type bufferConn struct {
	net.Conn
	written bytes.Buffer
}

func (c *bufferConn) Write(p []byte) (int, error) { return c.written.Write(p) }

// The result does not depend on how the peer's bytes are split into writes.
func TestStatusConn_Write(t *testing.T) {
	reply := func(stream byte) []byte { return []byte{0x80, 3, 0, 2, 0, 0, 0, 6, 0, 0, 0, stream, '{', '{'} }
	before := slices.Concat(reply(3), reply(1))
	output := slices.Concat(dataFrame(3, `{"a":1}`), dataFrame(1, ""))
	sent := slices.Concat(before, output, dataFrame(1, `{"status":`), dataFrame(1, `{}}`))
	changed := slices.Concat(before, dataFrame(1, statusPrefix), output, dataFrame(1, ` "status":`), dataFrame(1, `{}}`))
	for protocol, want := range map[string][]byte{"v4.channel.k8s.io": changed, "v3.channel.k8s.io": sent, "portforward.k8s.io": sent} {
		t.Run(protocol, func(t *testing.T) {
			for size := 1; size <= len(sent); size++ {
				buffer := &bufferConn{}
				conn := &statusConn{Conn: buffer}
				fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nX-Stream-Protocol-Version: %s\r\n\r\n", protocol)
				buffer.written.Reset()
				conn.errorStream.Store(1)

				for part := range slices.Chunk(sent, size) {
					if n, err := conn.Write(part); n != len(part) || err != nil {
						t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
					}
				}

				if got := buffer.written.Bytes(); !bytes.Equal(got, want) {
					t.Fatalf("%s in writes of %d bytes:\n%q, want\n%q", protocol, size, got, want)
				}
			}
		})
	}
}

// In a terminating process, Serve returns at once, and a stream continues until it ends or the deadline passes.
func TestDrain(t *testing.T) {
	for name, ends := range map[string]bool{"the stream ends": true, "the deadline passes": false} {
		t.Run(name, func(t *testing.T) {
			s := testServer(t)
			client := newHTTPClient(t)
			terminating := make(chan struct{})
			s.cfg.Drain = NewDrain(terminating)
			port, stop := startNode(t, s, "east")

			stream, err := get(t, client, port, "/hang")
			if err != nil {
				t.Fatal(err)
			}
			defer stream.Body.Close()

			close(terminating)
			stop()
			expectNodeName(t, client, port, "east") // over the stream's connection
			deadline := time.Now()
			if ends {
				deadline = deadline.Add(time.Hour)
				go stream.Body.Close()
			}

			s.cfg.Drain.Wait(deadline)
			if _, err := io.ReadAll(stream.Body); err == nil {
				t.Error("an aborted response looks complete")
			}
		})
	}
}
