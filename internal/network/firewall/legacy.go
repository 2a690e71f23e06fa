//go:build linux

package firewall

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The ABI of linux/netfilter_ipv4/ip_tables.h on 64-bit machines.
const (
	iptGetInfo           = 64
	iptGetEntries        = 65
	iptEntriesHeaderSize = 40 // struct ipt_get_entries
	xtHeaderSize         = 32 // struct xt_entry_match and xt_entry_target
	iptFlagGoto          = 2
	xtDrop               = -1
	xtAccept             = -2
	xtReturn             = -5
)

// iptInfo is struct ipt_getinfo.
type iptInfo struct {
	Name                 [32]byte
	ValidHooks           uint32
	HookEntry, Underflow [5]uint32 // offsets of each built-in chain's first rule and policy
	Entries, Size        uint32
}

// iptEntry is struct ipt_entry. Matches and a target follow it.
type iptEntry struct {
	Addresses                [16]byte
	In, Out, InMask, OutMask [unix.IFNAMSIZ]byte
	Protocol                 uint16
	Flags, Inverted          uint8
	_                        uint32
	TargetOffset, NextOffset uint16
	_                        [20]byte
}

// legacyTable holds the entries of a table. The kernel has validated all offsets in it.
type legacyTable []byte

func legacyChains() ([]Chain, error) {
	// Reading a table creates it, and programs that choose an iptables backend would notice that.
	names, err := os.ReadFile("/proc/thread-self/net/ip_tables_names")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list legacy iptables tables: %w", err)
	}
	if !slices.Contains(strings.Fields(string(names)), "filter") {
		return nil, nil
	}

	info, table, err := readLegacyFilter()
	if err != nil {
		return nil, fmt.Errorf("read legacy iptables: %w", err)
	}
	if policy, _, err := table.parseEntry(int(info.Underflow[unix.NF_INET_FORWARD])); policy.verdict != verdictDrop {
		return nil, err
	}

	return []Chain{{Name: "iptables-legacy FORWARD", iptables: "iptables-legacy",
		rules: table.rules(int(info.HookEntry[unix.NF_INET_FORWARD]))}}, nil
}

// readLegacyFilter uses a UDP socket, because the raw socket that iptables uses would need CAP_NET_RAW.
func readLegacyFilter() (info iptInfo, table legacyTable, err error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return info, nil, err
	}
	defer unix.Close(fd)

	copy(info.Name[:], "filter")
	if err := getsockopt(fd, iptGetInfo, unsafe.Pointer(&info), uint32(unsafe.Sizeof(info))); err != nil {
		return info, nil, err
	}

	buf := make([]byte, iptEntriesHeaderSize+info.Size)
	copy(buf, info.Name[:])
	binary.NativeEndian.PutUint32(buf[len(info.Name):], info.Size)
	return info, buf[iptEntriesHeaderSize:], getsockopt(fd, iptGetEntries, unsafe.Pointer(&buf[0]), uint32(len(buf)))
}

func getsockopt(fd int, option uintptr, value unsafe.Pointer, size uint32) error {
	if _, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_IP, option, uintptr(value),
		uintptr(unsafe.Pointer(&size)), 0); errno != 0 {
		return errno
	}
	return nil
}

// rules returns the chain that begins at an offset. Every chain ends with an unconditional verdict.
func (t legacyTable) rules(start int) ruleList {
	return func() ([]rule, error) {
		var out []rule
		for offset := start; ; {
			r, next, err := t.parseEntry(offset)
			out = append(out, r)
			offset = next
			if err != nil || (r.in+r.out == "" && r.verdict != verdictContinue && r.verdict != verdictJump) {
				return out, err
			}
		}
	}
}

// parseEntry returns the rule at an offset, and the offset of the next one.
func (t legacyTable) parseEntry(offset int) (r rule, next int, err error) {
	var e iptEntry
	size, err := binary.Decode(t[offset:], binary.NativeEndian, &e)
	if err != nil {
		return r, 0, err
	}

	next = offset + int(e.NextOffset)
	matches := t[offset+size : offset+int(e.TargetOffset)]
	target := t[offset+int(e.TargetOffset) : next]
	for len(matches) > 0 && extensionName(matches) == "comment" {
		matches = matches[binary.NativeEndian.Uint16(matches):]
	}

	hasExtension := len(matches) > 0 || extensionName(target) != ""
	hasOtherCriteria := e.Addresses != [16]byte{} || e.Inverted != 0 || e.Flags&^iptFlagGoto != 0
	excludesTCP := e.Protocol != 0 && e.Protocol != unix.IPPROTO_TCP
	if hasExtension || hasOtherCriteria || excludesTCP {
		return r, next, nil
	}

	r.in = string(e.In[:bytes.Count(e.InMask[:], []byte{0xff})])
	r.out = string(e.Out[:bytes.Count(e.OutMask[:], []byte{0xff})])
	switch code := int(int32(binary.NativeEndian.Uint32(target[xtHeaderSize:]))); {
	case code < 0:
		r.verdict = map[int]verdict{xtDrop: verdictDrop, xtAccept: verdictAccept, xtReturn: verdictReturn}[code]
	case e.Flags&iptFlagGoto != 0:
		r.verdict = verdictGoto
		r.target = t.rules(code)
	case code != next: // a rule without a target points at the next rule
		r.verdict = verdictJump
		r.target = t.rules(code)
	}

	return r, next, nil
}

// extensionName returns the name of a match or target. It is empty for the standard target.
func extensionName(header []byte) string { return unix.ByteSliceToString(header[2 : xtHeaderSize-1]) }
