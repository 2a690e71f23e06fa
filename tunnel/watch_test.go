//go:build linux

package tunnel

import (
	"syscall"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// TestSizes: a link that takes packets of another size is noticed, one that only says its size again is not.
func TestSizes(t *testing.T) {
	says := func(kind uint16, link int32, mtu uint32) syscall.NetlinkMessage {
		head := nl.NewIfInfomsg(unix.AF_UNSPEC)
		head.Index = link
		return syscall.NetlinkMessage{
			Header: syscall.NlMsghdr{Type: kind}, Data: append(head.Serialize(), nl.NewRtAttr(unix.IFLA_MTU, nl.Uint32Attr(mtu)).Serialize()...),
		}
	}
	known := sizes{2: 9000}
	for i, row := range []struct {
		message syscall.NetlinkMessage
		want    bool
	}{
		{says(unix.RTM_NEWLINK, 2, 9000), false},
		{says(unix.RTM_NEWLINK, 2, 1500), true},
		{says(unix.RTM_NEWLINK, 2, 1500), false},
		{says(unix.RTM_NEWLINK, 7, 1450), false}, // new
		{says(unix.RTM_DELLINK, 7, 1450), false},
		{says(unix.RTM_NEWLINK, 7, 9000), false}, // another of that number
		{says(unix.RTM_NEWROUTE, 2, 9000), false},
	} {
		if got := known.changed(row.message); got != row.want {
			t.Errorf("message %d: %v, want %v", i, got, row.want)
		}
	}
}
