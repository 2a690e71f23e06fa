//go:build linux

package main

import (
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// dialTimeout limits connecting to an address in the cluster.
const dialTimeout = 10 * time.Second

// dial proxies the caller's connection to address from the node's network namespace. It runs inside the node, so that a
// killed node leaves no connection that would keep the namespace alive.
func dial(caller net.Conn, address string) {
	upstream, err := net.DialTimeout("tcp", address, dialTimeout)
	if err != nil {
		fmt.Fprintln(caller, err)
		return
	}
	defer upstream.Close()

	fmt.Fprintln(caller, "ok")
	if err := caller.SetDeadline(time.Time{}); err != nil {
		return
	}

	copyBothWays(caller, upstream)
}

func copyBothWays(a, b net.Conn) {
	var wg sync.WaitGroup
	wg.Go(func() { copyAndCloseWrite(b, a) })
	copyAndCloseWrite(a, b)
	wg.Wait()
}

// copyAndCloseWrite copies src to dst until EOF, then half-closes dst.
func copyAndCloseWrite(dst, src net.Conn) {
	_, _ = io.Copy(dst, src) // either side may disconnect at any time
	if w, ok := dst.(interface{ CloseWrite() error }); ok {
		_ = w.CloseWrite()
	}
}
