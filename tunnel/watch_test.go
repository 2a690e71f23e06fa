//go:build linux

package tunnel

import (
	"syscall"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// TestLinkMTUs checks that only a change of a known link's MTU is reported.
func TestLinkMTUs(t *testing.T) {
	linkMessage := func(kind uint16, link int32, mtu uint32) syscall.NetlinkMessage {
		head := nl.NewIfInfomsg(unix.AF_UNSPEC)
		head.Index = link
		return syscall.NetlinkMessage{
			Header: syscall.NlMsghdr{Type: kind},
			Data:   append(head.Serialize(), nl.NewRtAttr(unix.IFLA_MTU, nl.Uint32Attr(mtu)).Serialize()...),
		}
	}

	known := linkMTUs{2: 9000}
	for i, row := range []struct {
		message syscall.NetlinkMessage
		want    bool
	}{
		{linkMessage(unix.RTM_NEWLINK, 2, 9000), false},
		{linkMessage(unix.RTM_NEWLINK, 2, 1500), true},
		{linkMessage(unix.RTM_NEWLINK, 2, 1500), false},
		{linkMessage(unix.RTM_NEWLINK, 7, 1450), false}, // a new link
		{linkMessage(unix.RTM_DELLINK, 7, 1450), false},
		{linkMessage(unix.RTM_NEWLINK, 7, 9000), false}, // the index is reused
		{linkMessage(unix.RTM_NEWROUTE, 2, 9000), false},
	} {
		if got := known.update(row.message); got != row.want {
			t.Errorf("message %d: %v, want %v", i, got, row.want)
		}
	}
}
