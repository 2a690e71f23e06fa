// Package nfqueue tells whether an nftables base chain can be deleted without harm.
//
// When any netfilter hook is unregistered, the kernel drops all packets of the network namespace that wait in an
// NFQUEUE. Some NetworkPolicy engines decide about new connections there, so a pod that has nothing to do with a peer
// would lose a SYN or a DNS query. On such a node, unused base chains stay until the node is cleaned.
package nfqueue

import "os"

// InUse reports whether a program is bound to an NFQUEUE in the network namespace of the calling thread.
func InUse() bool {
	queues, _ := os.ReadFile("/proc/thread-self/net/netfilter/nfnetlink_queue") // missing until the module is loaded
	return len(queues) > 0
}
