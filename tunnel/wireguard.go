//go:build linux

package tunnel

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// keepaliveInterval keeps NAT mappings alive. RFC 4787 requires them to last 2 minutes, but in practice they can expire
// after 30 s.
const keepaliveInterval = 25 * time.Second

// configuredEndpoint is the endpoint that was last configured for a WireGuard peer.
type configuredEndpoint struct {
	endpoint      netip.AddrPort
	previousRelay netip.AddrPort // a local relay used earlier; packets in flight can make WireGuard roam back to it
}

func (c configuredEndpoint) update(endpoint netip.AddrPort) configuredEndpoint {
	if endpoint != c.endpoint && c.endpoint.Addr().IsLoopback() {
		c.previousRelay = c.endpoint
	}
	if c.previousRelay == endpoint {
		c.previousRelay = netip.AddrPort{}
	}
	c.endpoint = endpoint
	return c
}

// syncDevice updates a WireGuard device to match want, and reports whether anything differed. It writes only the
// differences, so an unchanged peer keeps its session. configured holds the endpoints written earlier, so that a peer
// that has roamed since keeps its new address. The switch to a peer's next key is expected, and is not reported.
func syncDevice(client *wgctrl.Client, want Device, configured map[wgtypes.Key]configuredEndpoint) (bool, error) {
	have, err := client.Device(want.Link)
	if err != nil {
		return false, fmt.Errorf("read WireGuard device %s: %w", want.Link, err)
	}

	var c wgtypes.Config
	if have.PrivateKey != clampKey(want.Key) {
		c.PrivateKey = &want.Key
	}
	if port := int(want.Port); have.ListenPort != port {
		c.ListenPort = &port
	}

	peers := expandNextKeys(have.Peers, want.Peers)
	c.Peers = peerChanges(have.Peers, peers, configured)
	if c.PrivateKey == nil && c.ListenPort == nil && len(c.Peers) == 0 {
		return false, nil
	}
	if err := client.ConfigureDevice(want.Link, c); err != nil {
		return false, fmt.Errorf("configure WireGuard device %s: %w", want.Link, err)
	}

	for _, p := range peers {
		configured[p.Key] = configured[p.Key].update(p.Endpoint)
	}
	return !needsKeySwitch(have.Peers, want.Peers), nil
}

// clampKey returns a private key in the form in which devices store it (RFC 7748, section 5).
func clampKey(key wgtypes.Key) wgtypes.Key {
	key[0] &= 248
	key[31] = key[31]&127 | 64
	return key
}

// peerChanges returns the peer updates for a device. It has no side effects. Allowed IPs move to their new peer before
// the old one is removed.
func peerChanges(have []wgtypes.Peer, want []DevicePeer, configured map[wgtypes.Key]configuredEndpoint) []wgtypes.PeerConfig {
	existing := map[wgtypes.Key]wgtypes.Peer{}
	for _, p := range have {
		existing[p.PublicKey] = p
	}

	var out []wgtypes.PeerConfig
	wanted := map[wgtypes.Key]bool{}
	for _, p := range want {
		wanted[p.Key] = true
		old, exists := existing[p.Key]
		if exists && old.Endpoint == nil && p.Endpoint.IsValid() {
			// Recreate the peer: it has attempted a handshake without an endpoint, and would wait 5 s to retry.
			out = append(out, wgtypes.PeerConfig{PublicKey: p.Key, Remove: true})
			exists = false
		}

		if c, differs := diffPeer(old, exists, p, configured[p.Key]); differs {
			out = append(out, c)
		}
	}

	for _, p := range have {
		if !wanted[p.PublicKey] {
			out = append(out, wgtypes.PeerConfig{PublicKey: p.PublicKey, Remove: true})
		}
	}
	return out
}

// diffPeer returns the settings of want that differ from old, or all of them if the peer does not exist on the device.
// last is zero if no endpoint has been configured for the peer.
func diffPeer(old wgtypes.Peer, exists bool, want DevicePeer, last configuredEndpoint) (c wgtypes.PeerConfig, differs bool) {
	c = wgtypes.PeerConfig{PublicKey: want.Key, UpdateOnly: exists}
	if !exists || !slices.Equal(allowedIPs(old), want.Allowed) {
		c.ReplaceAllowedIPs = true
		for _, r := range want.Allowed {
			c.AllowedIPs = append(c.AllowedIPs, *toIPNet(r))
		}
	}

	// A peer that has roamed keeps its new address, unless that is a relay that is no longer in use.
	onPreviousRelay := old.Endpoint != nil && last.previousRelay.IsValid() && old.Endpoint.AddrPort() == last.previousRelay
	needsEndpoint := !exists || onPreviousRelay || last.endpoint != want.Endpoint
	if needsEndpoint && want.Endpoint.IsValid() {
		c.Endpoint = net.UDPAddrFromAddrPort(want.Endpoint)
	}

	if !exists || old.PersistentKeepaliveInterval != keepaliveInterval {
		c.PersistentKeepaliveInterval = new(keepaliveInterval)
	}
	return c, c.ReplaceAllowedIPs || c.Endpoint != nil || c.PersistentKeepaliveInterval != nil
}

func allowedIPs(p wgtypes.Peer) []netip.Prefix {
	var out []netip.Prefix
	for _, n := range p.AllowedIPs {
		if r, ok := prefixOf(&n); ok {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// renewSession removes a peer from its device and adds it again, which starts a handshake at once. WireGuard by itself
// takes many seconds to replace a session with a process that has exited. A session established after since is kept: it
// may be with a gateway that has just replaced the failed one.
func renewSession(client *wgctrl.Client, d Device, p DevicePeer, since time.Time) error {
	have, err := client.Device(d.Link)
	if err != nil {
		return fmt.Errorf("read WireGuard device %s: %w", d.Link, err)
	}
	if hasHandshakeSince(have.Peers, p.activeKey(have.Peers), since) {
		return nil
	}

	var c []wgtypes.PeerConfig
	for _, entry := range expandNextKeys(have.Peers, []DevicePeer{p}) {
		entry.Endpoint = renewalEndpoint(have.Peers, entry)
		c = append(c, wgtypes.PeerConfig{PublicKey: entry.Key, Remove: true})
		c = append(c, peerChanges(nil, []DevicePeer{entry}, nil)...)
	}

	if err := client.ConfigureDevice(d.Link, wgtypes.Config{Peers: c}); err != nil {
		return fmt.Errorf("renew peer %s on %s: %w", p.Peer, d.Link, err)
	}
	return nil
}

// renewalEndpoint returns the endpoint with which a peer is added again. That is the device's current one, which may
// belong to a different gateway than the configured one, or be the next candidate to try. If either is a local relay,
// the configured endpoint wins.
func renewalEndpoint(have []wgtypes.Peer, p DevicePeer) netip.AddrPort {
	i := slices.IndexFunc(have, func(h wgtypes.Peer) bool { return h.PublicKey == p.Key && h.Endpoint != nil })
	if i < 0 || !p.Endpoint.IsValid() || p.Endpoint.Addr().IsLoopback() {
		return p.Endpoint
	}
	current := have[i].Endpoint.AddrPort()
	if current.Addr().Unmap().IsLoopback() {
		return p.Endpoint
	}
	return netip.AddrPortFrom(current.Addr().Unmap(), current.Port())
}

// hasHandshakeSince reports whether the peer has completed a handshake after since.
func hasHandshakeSince(have []wgtypes.Peer, key wgtypes.Key, since time.Time) bool {
	return slices.ContainsFunc(have, func(p wgtypes.Peer) bool { return p.PublicKey == key && p.LastHandshakeTime.After(since) })
}
