//go:build linux

package tunnel

import (
	"strconv"
	"strings"
)

const (
	// linkPrefix starts with "cni" because Cilium's device detection and Calico's address autodetection skip such links.
	// Otherwise Cilium masquerades on our links and adopts their MTU, and Calico takes their IPv6 addresses for the
	// node's.
	linkPrefix = "cni-spill"
	// underlayLink is the VXLAN link to the other nodes.
	underlayLink = linkPrefix + "-vx"
	// dnsLink has the addresses on which this node serves DNS to its pods.
	dnsLink = linkPrefix + "-dns"

	// legacyLinkPrefix is the linkPrefix of earlier releases.
	legacyLinkPrefix = "spillway"
)

// DeviceName returns the name of a slot's WireGuard link.
func DeviceName(slot int) string { return linkPrefix + strconv.Itoa(slot) }

func legacyDeviceName(slot int) string { return legacyLinkPrefix + strconv.Itoa(slot) }

func isLegacyLink(name string) bool { return strings.HasPrefix(name, legacyLinkPrefix) }

// isOwnLink reports whether this or an earlier release created the link.
func isOwnLink(name string) bool { return strings.HasPrefix(name, linkPrefix) || isLegacyLink(name) }
