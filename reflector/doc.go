// Package reflector runs the pods of virtual nodes as twins in peers, and copies the objects that they use, with as few
// API writes as possible. It does not know why a pod is on a virtual node or how the peer is reached, and reads no
// resource of spillway.dev.
//
// A Home is the consumer's side, which all pairs share. A Pair is one peer and its virtual nodes. This package only wires
// together the controllers in internal, which share the caches and queues of internal/core and do not import each
// other:
//
//   - pods reconciles pods with their twins.
//   - objects copies ConfigMaps, Secrets, tokens, Services and the other kinds that pods depend on.
//   - volumes provisions volumes and manages twin PVCs.
//   - events forwards the peers' Events.
//   - inventory counts the objects in a peer.
//
// All pools of a peer share one Pair, because two Pairs would take each other's twins for orphans.
//
// Example:
//
//	home := reflector.NewHome(reflector.HomeConfig{Client: client, Origin: clusterID, Log: log})
//	go home.Run(ctx)
//	pair := home.Attach(reflector.PairConfig{Node: "spillway-cloud", Peer: "cloud", Remote: remote})
//	go pair.Run(ctx)
//	pair.Set(reflector.State{Namespaces: map[string]string{"shop": "shop-1f2e3d4c"}})
package reflector
