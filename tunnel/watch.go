//go:build linux

package tunnel

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// driftDebounce is how long netlink events are collected before a reconcile.
const driftDebounce = 250 * time.Millisecond

// watchDrift signals, until ctx is done, when netlink reports that tunnel state may have been deleted or that a link's
// MTU has changed. The periodic resync covers changes that netlink does not report, and neighbor events, which are too
// frequent to watch.
func watchDrift(ctx context.Context) (<-chan struct{}, error) {
	socket, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR,
		unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE)
	if err != nil {
		return nil, fmt.Errorf("subscribe to changes of links, addresses, routes and rules: %w", err)
	}

	mtus := linkMTUs{}
	if links, err := netlink.LinkList(); err == nil { // on error, a link's first MTU change is left to the resync
		for _, link := range links {
			mtus[int32(link.Attrs().Index)] = uint32(link.Attrs().MTU)
		}
	}

	stop := context.AfterFunc(ctx, socket.Close)
	out := make(chan struct{}, 1)
	go func() {
		defer stop()
		signalDrift(ctx, socket, mtus, out)
	}()
	return out, nil
}

// signalDrift reads netlink messages, and signals out without blocking after each batch that calls for a reconcile.
func signalDrift(ctx context.Context, socket *nl.NetlinkSocket, mtus linkMTUs, out chan<- struct{}) {
	for ctx.Err() == nil {
		messages, _, err := socket.Receive()
		dropped := errors.Is(err, syscall.ENOBUFS)
		if err != nil && !dropped {
			return // the socket is closed or broken; resyncs continue
		}

		drifted := dropped // a message that the kernel dropped may have reported drift
		for _, m := range messages {
			resized := mtus.update(m)
			drifted = drifted || resized || indicatesDrift(m)
		}
		if !drifted {
			continue
		}

		select {
		case out <- struct{}{}:
		default:
		}
	}
}

// linkMTUs maps link indexes to MTUs.
type linkMTUs map[int32]uint32

// update records the MTU in a link message, and reports whether it differs from a previously recorded one.
func (s linkMTUs) update(m syscall.NetlinkMessage) bool {
	if (m.Header.Type != unix.RTM_NEWLINK && m.Header.Type != unix.RTM_DELLINK) || len(m.Data) < unix.SizeofIfInfomsg {
		return false
	}

	link := nl.DeserializeIfInfomsg(m.Data).Index
	if m.Header.Type == unix.RTM_DELLINK {
		delete(s, link)
		return false
	}

	attributes, err := nl.ParseRouteAttr(m.Data[unix.SizeofIfInfomsg:])
	if err != nil {
		return false
	}

	for _, a := range attributes {
		if a.Attr.Type == unix.IFLA_MTU && len(a.Value) == 4 {
			mtu := binary.NativeEndian.Uint32(a.Value)
			before, known := s[link]
			s[link] = mtu
			return known && before != mtu
		}
	}

	return false
}

// indicatesDrift reports whether a message may be about the deletion or change of tunnel state.
func indicatesDrift(m syscall.NetlinkMessage) bool {
	switch m.Header.Type {
	case unix.RTM_DELRULE:
		return true // rare
	case unix.RTM_DELROUTE:
		return len(m.Data) >= unix.SizeofRtMsg && nl.DeserializeRtMsg(m.Data).Protocol == routeProtocol
	case unix.RTM_DELADDR:
		if len(m.Data) < unix.SizeofIfAddrmsg {
			return false
		}
		link, err := netlink.LinkByIndex(int(nl.DeserializeIfAddrmsg(m.Data).Index))
		return err == nil && strings.HasPrefix(link.Attrs().Name, linkPrefix)
	case unix.RTM_DELLINK, unix.RTM_NEWLINK:
		if len(m.Data) < unix.SizeofIfInfomsg {
			return false
		}
		attributes, err := nl.ParseRouteAttr(m.Data[unix.SizeofIfInfomsg:])
		for _, a := range attributes {
			if a.Attr.Type == unix.IFLA_IFNAME {
				return strings.HasPrefix(string(a.Value), linkPrefix)
			}
		}
		return err != nil
	}

	return false
}
