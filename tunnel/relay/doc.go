//go:build linux

// Package relay carries WireGuard datagrams over one TLS connection, for networks that block UDP. Each end exchanges
// UDP with its WireGuard device on loopback. On the connection, a frame is a two-byte big-endian length followed by a
// datagram. Both devices see a peer on loopback, so the relay works with kernel WireGuard and with wireguard-go.
//
// TLS is used to pass firewalls, not for security; WireGuard encrypts and authenticates the traffic. Certificates are
// not verified and any client may connect, just as any host may send UDP to a WireGuard port. The server limits
// sessions that WireGuard has not authenticated yet; see [Server].
//
//	client, err := relay.Dial(relay.Options{Server: "gw.example.org:443", WireGuard: netip.MustParseAddrPort("127.0.0.1:51820")})
//	go client.Run(ctx) // and give client.LocalAddr() to WireGuard as the peer's endpoint
package relay

// Protocol is the relay's ALPN protocol ID (RFC 7301).
const Protocol = "spillway-tunnel/1"
