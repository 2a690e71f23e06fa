package netbench

import (
	"net"
	"testing"
)

// panickingConn panics when it is read.
type panickingConn struct{ net.Conn }

func (panickingConn) Read([]byte) (int, error) { panic("bug") }

func TestServer_RecoversFromPanic(t *testing.T) {
	var got any
	s := &Server{OnPanic: func(value any) { got = value }}
	client, server := net.Pipe()
	defer client.Close()
	s.serveConn(t.Context(), panickingConn{server})
	if got != "bug" {
		t.Errorf("OnPanic got %v", got)
	}
}
