// Package link is a consumer's connection to one peer. A Link holds the client and its credential, probes the peer,
// watches the peer's Peering, publishes this cluster's network and requests tenant namespaces.
//
// It reports when a peer is lost. Package peering decides how to react and which namespaces to request.
//
//	l, err := link.Dial(ctx, peering, credential, log, onChange)
//	defer l.Close()
//	state := l.State()
package link
