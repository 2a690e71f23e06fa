// Package placeholders passes a node's capacity from one pod of a tenant to another: from the receiver of a volume
// transfer to the workload's twin. The two never exist together, so a Pending pod could take the capacity between them.
//
// The scheduler counts a Pending pod against its status.nominatedNodeName for all pods of equal or lower priority. It may
// clear that field after an attempt to schedule the pod, and makes no attempt while the pod has a scheduling gate. A
// placeholder is such a pod, with the receiver's requests and priority. It never runs.
//
//  1. The consumer labels the receiver. The provider nominates a placeholder to its node, and confirms that.
//  2. The consumer deletes the receiver, and creates the successor with a gate.
//  3. The provider nominates the successor, withdraws the placeholder's nomination, and removes the gate.
//
// The scheduler sees these writes in order, through one watch. So after each of them one of the three pods holds the
// capacity, and the successor never competes with its placeholder.
//
// A placeholder is in Spillway's namespace, because a full quota would reject it beside the receiver. It belongs to a Job,
// whose deadline removes it while this controller is down.
package placeholders
