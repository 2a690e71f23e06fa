// Package podnet determines the pod CIDRs of each node, whether Kubernetes, the CNI's own IPAM objects or a cloud
// assigns the addresses. It publishes them for the gateways, which must route each packet to the node of its pod.
//
// [AssignCIDRs] is pure. [Finder] feeds it from watches and calls it again only when an event contradicts the last
// result.
//
//	f := podnet.NewFinder(onChange)
//	f.SetNode(node.Name, node)
//	network := f.Network() // network.Nodes["worker-1"] has that node's pod CIDRs
package podnet
