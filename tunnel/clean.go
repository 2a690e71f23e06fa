//go:build linux

package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"

	"github.com/spillway-dev/spillway/tunnel/device"
)

// Clean removes all tunnel state from this network namespace: links and their addresses, routes, rules, nftables
// tables, conntrack entries of connections with peers, and configuration sockets left by a killed process. It is
// idempotent. It must not be called while an Engine is running.
func Clean(context.Context) error {
	var errs []error
	have, err := observe()
	if err != nil {
		return err
	}

	for _, c := range Diff(have, Config{}) {
		errs = append(errs, apply(c))
	}

	errs = append(errs, removeTable())
	// Conntrack goes last: while the routes and the table exist, any packet recreates its entry.
	errs = append(errs, deleteStaleFlows(staleFlows{cidrs: peerCIDRs(have.Routes)}))
	return errors.Join(append(errs, removeDeviceState(DeviceName), removeDeviceState(legacyDeviceName))...)
}

func removeTable() error {
	conn, err := openNftables()
	if err != nil {
		return err
	}
	if err := errors.Join(replaceTable(conn, Packets{}), conn.Flush()); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", tableName, err)
	}
	return nil
}

// removeDeviceState removes the counting tables and configuration sockets that an earlier process left for its
// WireGuard devices.
func removeDeviceState(deviceName func(slot int) string) error {
	conn, err := openNftables()
	if err != nil {
		return err
	}

	var errs []error
	for slot := range MaxSlots {
		table := &nftables.Table{Name: device.CountingTable(deviceName(slot)), Family: nftables.TableFamilyINet}
		conn.AddTable(table) // deleting a table that does not exist is an error
		conn.DelTable(table)
		errs = append(errs, device.RemoveSocket(deviceName(slot)))
	}

	if err := conn.Flush(); err != nil {
		errs = append(errs, fmt.Errorf("remove the nftables tables of WireGuard devices: %w", err))
	}
	return errors.Join(errs...)
}

// peerCIDRs returns the destinations of the routes to peers. It skips the routes to this cluster's own pods, whose
// connections with each other must not be touched.
func peerCIDRs(routes []Route) []netip.Prefix {
	var out []netip.Prefix
	for _, r := range routes {
		if r.Table == tableMain || (r.Table >= tableSlot && r.Table < tableSlot+MaxSlots) {
			out = append(out, r.Dst)
		}
	}
	return out
}
