//go:build linux

package main

import (
	"fmt"
	"net"
	"os"
)

// relay forwards the TCP connections to address to target. It returns only on error.
func relay(address, target string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer listener.Close()

	for {
		client, err := listener.Accept()
		if err != nil {
			return err
		}
		go relayConnection(client, target)
	}
}

func relayConnection(client net.Conn, target string) {
	defer client.Close()

	upstream, err := net.DialTimeout("tcp", target, dialTimeout)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	defer upstream.Close()

	copyBothWays(client, upstream)
}
