//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/spillway-dev/spillway/tunnel"
)

// legacyDevice is the name of the first WireGuard link in earlier releases.
const legacyDevice = "spillway0"

// upgradeNodes starts a new Engine on each node beside a device with the legacy name, which holds the UDP port.
// The connections that "dial" has opened must survive.
func upgradeNodes(nodes ...*node) error {
	for _, upgraded := range nodes {
		if response, err := upgraded.send("upgrade"); err != nil || response != "kernel" {
			return fmt.Errorf("upgrade: %q, %w", response, err)
		}
		for _, n := range nodes {
			if response, err := n.send("echo hello"); err != nil || response != "hello" {
				return fmt.Errorf("use a connection after an upgrade: %q, %w", response, err)
			}
		}
	}

	return nil
}

func renameToLegacy() error {
	link, err := netlink.LinkByName(tunnel.DeviceName(0))
	if err != nil {
		return err
	}
	return errors.Join(netlink.LinkSetDown(link), netlink.LinkSetName(link, legacyDevice), netlink.LinkSetUp(link))
}

// exchange writes text, which may be empty, and reads one line.
func exchange(conn net.Conn, text string) (string, error) {
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	if _, err := conn.Write([]byte(text)); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(line), err
}
