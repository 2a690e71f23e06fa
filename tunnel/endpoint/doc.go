//go:build linux

// Package endpoint selects where to send the packets for a peer's gateways: to which of the announced addresses, and
// over UDP or, if UDP is blocked, over TLS (package relay). It resolves host names. It does not probe paths itself; the
// caller reports whether they are up.
//
//	chooser := endpoint.New(endpoint.Options{Port: 51820, Changed: func(endpoint.Key) { wake() }})
//	go chooser.Run(ctx)
//	chooser.Set(map[endpoint.Key]endpoint.Candidates{{Peer: "berlin"}: {UDP: []string{"gw.example.org:51820"}}})
//	sel := chooser.Current(endpoint.Key{Peer: "berlin"}) // sel.Addr is the WireGuard endpoint
//	chooser.Report(endpoint.Key{Peer: "berlin"}, false)  // probes fail, so the next candidate is tried soon
package endpoint
