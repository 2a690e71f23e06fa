// Package core has the state that the reflector's controllers share: the caches of namespaces, local pods and twins,
// the work queues and their keys, the memory budgets, the expectations and the metrics. It also collects the input for
// deciding whether an object may go to a peer.
//
// A Home is the consumer, a Pair is one peer and its virtual nodes, and a RemoteNamespace is one tenant namespace of
// that peer. The package writes to no API server and imports no controller. It reaches them through HomeHooks,
// PairHooks and Copier.
package core
