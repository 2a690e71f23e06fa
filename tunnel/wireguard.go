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

// keepalive holds the way through address translators open that forget a silent flow (RFC 4787: not before 2 minutes,
// and in practice after 30 s).
const keepalive = 25 * time.Second

// told is where a device was told to find a peer.
type told struct {
	endpoint netip.AddrPort
	relay    netip.AddrPort // a relay of ours that it was told before: packets that were under way may lead it back there
}

func (t told) then(endpoint netip.AddrPort) told {
	if endpoint != t.endpoint && t.endpoint.Addr().IsLoopback() {
		t.relay = t.endpoint
	}
	if t.relay == endpoint {
		t.relay = netip.AddrPort{}
	}
	t.endpoint = endpoint
	return t
}

// configure makes a WireGuard device equal to what is wanted, touching only what differs: a peer that stays keeps its
// session. sent is what it was told before: a peer that has moved since keeps the address it was seen at.
// It reports whether anything differed.
func configure(client *wgctrl.Client, want Device, sent map[wgtypes.Key]told) (bool, error) {
	have, err := client.Device(want.Link)
	if err != nil {
		return false, fmt.Errorf("read WireGuard device %s: %w", want.Link, err)
	}
	var c wgtypes.Config
	if have.PrivateKey != clamped(want.Key) {
		c.PrivateKey = &want.Key
	}
	if port := int(want.Port); have.ListenPort != port {
		c.ListenPort = &port
	}
	c.Peers = peerChanges(have.Peers, want.Peers, sent)
	if c.PrivateKey == nil && c.ListenPort == nil && len(c.Peers) == 0 {
		return false, nil
	}
	if err := client.ConfigureDevice(want.Link, c); err != nil {
		return false, fmt.Errorf("configure WireGuard device %s: %w", want.Link, err)
	}
	for _, p := range want.Peers {
		sent[p.Key] = sent[p.Key].then(p.Endpoint)
	}
	return true, nil
}

// clamped is how devices keep a private key (RFC 7748, section 5).
func clamped(key wgtypes.Key) wgtypes.Key {
	key[0] &= 248
	key[31] = key[31]&127 | 64
	return key
}

// peerChanges lists what is to be told to the device. Pure. Ranges move before their former peer goes.
func peerChanges(have []wgtypes.Peer, want []DevicePeer, sent map[wgtypes.Key]told) []wgtypes.PeerConfig {
	there := map[wgtypes.Key]wgtypes.Peer{}
	for _, p := range have {
		there[p.PublicKey] = p
	}
	var out []wgtypes.PeerConfig
	wanted := map[wgtypes.Key]bool{}
	every := keepalive
	for _, p := range want {
		wanted[p.Key] = true
		old, ok := there[p.Key]
		if ok && old.Endpoint == nil && p.Endpoint.IsValid() {
			// It has tried to begin without knowing where to, and would try again only after five seconds.
			out = append(out, wgtypes.PeerConfig{PublicKey: p.Key, Remove: true})
			ok = false
		}
		told, known := sent[p.Key]
		strayed := ok && old.Endpoint != nil && told.relay.IsValid() && old.Endpoint.AddrPort() == told.relay
		c := wgtypes.PeerConfig{PublicKey: p.Key, UpdateOnly: ok}
		if !ok || !slices.Equal(allowedOf(old), p.Allowed) {
			c.ReplaceAllowedIPs = true
			for _, r := range p.Allowed {
				c.AllowedIPs = append(c.AllowedIPs, *netOf(r))
			}
		}
		if p.Endpoint.IsValid() && (!ok || !known || strayed || told.endpoint != p.Endpoint) {
			c.Endpoint = net.UDPAddrFromAddrPort(p.Endpoint)
		}
		if !ok || old.PersistentKeepaliveInterval != keepalive {
			c.PersistentKeepaliveInterval = &every
		}
		if c.ReplaceAllowedIPs || c.Endpoint != nil || c.PersistentKeepaliveInterval != nil {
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

func allowedOf(p wgtypes.Peer) []netip.Prefix {
	var out []netip.Prefix
	for _, n := range p.AllowedIPs {
		if r, ok := prefixOf(&n); ok {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// renew takes a peer off its device and puts it back: both begin a new session at once, which a peer whose session
// belongs to a process that is gone does not do by itself for many seconds. A session that is younger than since stays: it may be that of
// another gateway, which has just taken the place of the silent one.
func renew(client *wgctrl.Client, d Device, p DevicePeer, since time.Time) error {
	have, err := client.Device(d.Link)
	if err != nil {
		return fmt.Errorf("read WireGuard device %s: %w", d.Link, err)
	}
	if agreedSince(have.Peers, p.Key, since) {
		return nil
	}
	p.Endpoint = lastSeen(have.Peers, p)
	c := append([]wgtypes.PeerConfig{{PublicKey: p.Key, Remove: true}}, peerChanges(nil, []DevicePeer{p}, nil)...)
	if err := client.ConfigureDevice(d.Link, wgtypes.Config{Peers: c}); err != nil {
		return fmt.Errorf("renew peer %s on %s: %w", p.Peer, d.Link, err)
	}
	return nil
}

// lastSeen is where a peer is put back: at the address that it was last seen at, which may be that of another gateway than the device was told, or
// after a while of silence the next one to try. A relay on this machine is no such address.
func lastSeen(have []wgtypes.Peer, p DevicePeer) netip.AddrPort {
	i := slices.IndexFunc(have, func(h wgtypes.Peer) bool { return h.PublicKey == p.Key && h.Endpoint != nil })
	if i < 0 || !p.Endpoint.IsValid() || p.Endpoint.Addr().IsLoopback() {
		return p.Endpoint
	}
	at := have[i].Endpoint.AddrPort()
	if at.Addr().Unmap().IsLoopback() {
		return p.Endpoint
	}
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

// agreedSince says whether a peer and this device have agreed on keys after since.
func agreedSince(have []wgtypes.Peer, key wgtypes.Key, since time.Time) bool {
	return slices.ContainsFunc(have, func(p wgtypes.Peer) bool { return p.PublicKey == key && p.LastHandshakeTime.After(since) })
}
