//go:build linux

// Package probe checks whether packets pass between two ends of a tunnel: small and full-size ones, in both directions.
// It measures round-trip time, loss and path MTU, and is the only source of a path's health.
//
// One side of a pair, the initiator, sends requests padded to the size under test. The responder answers each with a
// reply of the same size, so one exchange tests both directions. Requests carry the initiator's view of the path, so
// both sides share it. A request that times out is followed by quick rounds of requests of several sizes. Five lost
// rounds mean that the path is down; losing only the large requests means a black hole (RFC 8899). The MTU is searched
// upward from tunnel.BaseMTU, as in RFC 8899.
//
// initiator and responder are pure state machines: they take the time and messages, and return messages. [Prober] adds
// sockets and a clock that pauses while the process is stalled. The package does not know about WireGuard or routes.
//
//	p := probe.New(probe.Options{Log: log, Changed: func(k probe.Key) { … }})
//	p.Set([]probe.Target{{Key: probe.Key{Peer: "b"}, Local: local, Remote: remote, Initiate: true, MaxMTU: 1420}})
//	go p.Run(ctx)
//	state, ok := p.State(probe.Key{Peer: "b"})
package probe
