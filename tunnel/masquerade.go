//go:build linux

package tunnel

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	mdnetlink "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Constants of the kernel's conntrack API that package nl lacks.
const (
	ctaNATSrc          = 6
	ctaNATDst          = 13
	ctaNATV4MinIP      = 1
	ctaNATProto        = 3
	ctaNATV6MinIP      = 4
	ctaProtoNATPortMin = 1

	ipsSeenReply = 1 << 1
	ipsAssured   = 1 << 2
	ipsConfirmed = 1 << 3
)

// preserveMasqueraded lets peers' TCP connections to other nodes, such as watches on the API server, outlive the VXLAN
// link. A gateway masquerades them, and the kernel deletes a masqueraded conntrack entry together with its output link.
// Each entry is therefore replaced by one with the same translation as plain SNAT. routes are our routes in the kernel.
func preserveMasqueraded(routes []Route) error {
	var otherNodes []netip.Prefix
	for _, r := range routes {
		if r.Table == tableInbound {
			otherNodes = append(otherNodes, r.Dst)
		}
	}

	if len(otherNodes) == 0 {
		return nil
	}

	flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_UNSPEC)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list conntrack entries: %w", err)
	}

	conn, err := mdnetlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("open conntrack: %w", err)
	}
	defer conn.Close()

	peers := peerCIDRs(routes)
	for _, f := range flows {
		if isEstablishedSNAT(f) && anyContains(peers, f.Forward.SrcIP) && anyContains(otherNodes, f.Reverse.SrcIP) {
			err = cmp.Or(err, recreateFlow(conn, f))
		}
	}
	if err != nil {
		return fmt.Errorf("replace a conntrack entry: %w", err)
	}
	return nil
}

func isEstablishedSNAT(f *netlink.ConntrackFlow) bool {
	tcp, ok := f.ProtoInfo.(*netlink.ProtoInfoTCP)
	return ok && tcp.State == nl.TCP_CONNTRACK_ESTABLISHED && f.Zone == 0 && !f.Forward.SrcIP.Equal(f.Reverse.DstIP)
}

func anyContains(prefixes []netip.Prefix, ip net.IP) bool {
	addr, _ := netip.AddrFromSlice(ip)
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// recreateFlow deletes an entry and creates it again, because its NAT cannot be updated. Both requests share one system
// call, so the process cannot be killed between them.
func recreateFlow(conn *mdnetlink.Conn, f *netlink.ConntrackFlow) error {
	request := func(kind mdnetlink.HeaderType, flags mdnetlink.HeaderFlags, attrs ...*nl.RtAttr) mdnetlink.Message {
		m := mdnetlink.Message{
			Header: mdnetlink.Header{Type: unix.NFNL_SUBSYS_CTNETLINK<<8 | kind, Flags: mdnetlink.Request | mdnetlink.Acknowledge | flags},
			Data:   []byte{f.FamilyType, 0, 0, 0}, // nfgenmsg
		}
		for _, a := range attrs {
			m.Data = append(m.Data, a.Serialize()...)
		}
		return m
	}

	o := f.Forward
	original := tupleAttr(nl.CTA_TUPLE_ORIG, o.SrcIP, o.DstIP, o.SrcPort, o.DstPort)
	liberal := []byte{tcpBeLiberal, tcpBeLiberal} // flags and mask: the new entry does not know the window scale
	_, err := conn.SendMessages([]mdnetlink.Message{
		request(nl.IPCTNL_MSG_CT_DELETE, 0, original),
		request(nl.IPCTNL_MSG_CT_NEW, mdnetlink.Create, original,
			tupleAttr(nl.CTA_TUPLE_REPLY, o.DstIP, o.SrcIP, o.DstPort, o.SrcPort), // the kernel applies the NAT to it
			natAttr(ctaNATDst, f.Reverse.SrcIP, f.Reverse.SrcPort),
			natAttr(ctaNATSrc, f.Reverse.DstIP, f.Reverse.DstPort),
			nl.NewRtAttr(nl.CTA_STATUS, nl.BEUint32Attr(ipsSeenReply|ipsAssured|ipsConfirmed)),
			nl.NewRtAttr(nl.CTA_TIMEOUT, nl.BEUint32Attr(f.TimeOut)),
			nl.NewRtAttr(nl.CTA_MARK, nl.BEUint32Attr(f.Mark)),
			nestedAttr(nl.CTA_PROTOINFO, nestedAttr(nl.CTA_PROTOINFO_TCP,
				nl.NewRtAttr(nl.CTA_PROTOINFO_TCP_STATE, []byte{nl.TCP_CONNTRACK_ESTABLISHED}),
				nl.NewRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, liberal),
				nl.NewRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_REPLY, liberal)))),
	})
	if err != nil {
		return err
	}

	_, deleteErr := conn.Receive()
	_, createErr := conn.Receive()
	return errors.Join(ignoreNotFound(deleteErr), createErr)
}

func tupleAttr(kind int, src, dst net.IP, srcPort, dstPort uint16) *nl.RtAttr {
	srcKind := nl.CTA_IP_V4_SRC
	dstKind := nl.CTA_IP_V4_DST
	if len(src) == net.IPv6len {
		srcKind = nl.CTA_IP_V6_SRC
		dstKind = nl.CTA_IP_V6_DST
	}

	return nestedAttr(kind,
		nestedAttr(nl.CTA_TUPLE_IP, nl.NewRtAttr(srcKind, src), nl.NewRtAttr(dstKind, dst)),
		nestedAttr(nl.CTA_TUPLE_PROTO,
			nl.NewRtAttr(nl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP}),
			nl.NewRtAttr(nl.CTA_PROTO_SRC_PORT, nl.BEUint16Attr(srcPort)),
			nl.NewRtAttr(nl.CTA_PROTO_DST_PORT, nl.BEUint16Attr(dstPort))))
}

func natAttr(kind int, ip net.IP, port uint16) *nl.RtAttr {
	ipKind := ctaNATV4MinIP
	if len(ip) == net.IPv6len {
		ipKind = ctaNATV6MinIP
	}
	return nestedAttr(kind, nl.NewRtAttr(ipKind, ip), nestedAttr(ctaNATProto, nl.NewRtAttr(ctaProtoNATPortMin, nl.BEUint16Attr(port))))
}

func nestedAttr(kind int, children ...*nl.RtAttr) *nl.RtAttr {
	attr := nl.NewRtAttr(unix.NLA_F_NESTED|kind, nil)
	for _, child := range children {
		attr.AddChild(child)
	}
	return attr
}
