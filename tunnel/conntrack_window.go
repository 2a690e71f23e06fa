//go:build linux

package tunnel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	mdnetlink "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// tcpBeLiberal is IP_CT_TCP_FLAG_BE_LIBERAL. The kernel sets it itself on every connection that it picks up midstream.
const tcpBeLiberal = 0x08

// disableWindowChecks makes conntrack accept segments of the TCP flows whatever their sequence numbers.
//
// While a flow passes another gateway, the window in this node's entry falls behind. When the flow returns, its
// segments are invalid, and kube-proxy in iptables mode drops them. Deleting the entry would also discard its NAT
// mapping and its direction, which the filters need to accept replies.
func disableWindowChecks(flows []*netlink.ConntrackFlow) error {
	if len(flows) == 0 {
		return nil
	}

	conn, err := mdnetlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("open conntrack: %w", err)
	}
	defer conn.Close()

	var last error
	for _, flow := range flows {
		_, err := conn.Execute(mdnetlink.Message{
			Header: mdnetlink.Header{Type: unix.NFNL_SUBSYS_CTNETLINK<<8 | nl.IPCTNL_MSG_CT_NEW,
				Flags: mdnetlink.Request | mdnetlink.Acknowledge},
			Data: liberalUpdate(flow),
		})
		if err != nil && !errors.Is(err, unix.ENOENT) { // the entry may have expired
			last = fmt.Errorf("disable the TCP window check of a conntrack entry: %w", err)
		}
	}

	return last
}

// liberalUpdate encodes a ctnetlink message that sets tcpBeLiberal in both directions of a flow.
func liberalUpdate(flow *netlink.ConntrackFlow) []byte {
	tuple := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, nil)
	ip := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_IP, nil)
	if flow.FamilyType == unix.AF_INET {
		ip.AddRtAttr(nl.CTA_IP_V4_SRC, flow.Forward.SrcIP.To4())
		ip.AddRtAttr(nl.CTA_IP_V4_DST, flow.Forward.DstIP.To4())
	} else {
		ip.AddRtAttr(nl.CTA_IP_V6_SRC, flow.Forward.SrcIP)
		ip.AddRtAttr(nl.CTA_IP_V6_DST, flow.Forward.DstIP)
	}
	proto := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_PROTO, nil)
	proto.AddRtAttr(nl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP})
	proto.AddRtAttr(nl.CTA_PROTO_SRC_PORT, binary.BigEndian.AppendUint16(nil, flow.Forward.SrcPort))
	proto.AddRtAttr(nl.CTA_PROTO_DST_PORT, binary.BigEndian.AppendUint16(nil, flow.Forward.DstPort))

	info := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO, nil)
	tcp := info.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO_TCP, nil)
	flagsAndMask := []byte{tcpBeLiberal, tcpBeLiberal}
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, flagsAndMask)
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_REPLY, flagsAndMask)

	nfgenmsg := []byte{flow.FamilyType, unix.NFNETLINK_V0, 0, 0}
	return slices.Concat(nfgenmsg, tuple.Serialize(), info.Serialize())
}
