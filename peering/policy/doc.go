// Package policy evaluates the OffloadPolicies and Migrations of a namespace for its pods. It uses no client, clock or
// global state: every function depends only on its arguments and listers, and is safe for concurrent use.
//
// It also computes a namespace's grant to a peer (grant.go), which is the input of residency.Decide. Steering expresses
// peers as node affinity on labels, so that the set of peers can change while a pod is pending.
//
//	set := state.PolicySet(reader, namespace)
//	reason := set.ClosedReason(namespace)         // empty if its pods may be offloaded
//	steered, ok := set.Steer(pod)                 // at admission
//	verdict := set.Evaluate(namespace, pod, node) // once the pod is bound to a virtual node
package policy
