// Package soak mixes users' operations and faults at random, and checks the promises of package invariants.
//
// It contains only tests. Home has two controller replicas, and borrows two pools from cloud and the nodes of edge. All
// nodes are simulated, and pods start slowly. A round has its own seed and namespaces, and these phases:
//
//   - setup: each user deploys a Deployment and a StatefulSet, under a policy, a Migration or neither.
//   - operations: during faults, users set pods in motion, and then aim at one that is moving or waiting.
//   - departure, in some rounds: home leaves a peer, and peers again.
//   - teardown: the namespaces are deleted.
//
// Each phase must converge once its faults have ended. One namespace never opts in, as a control: a violation there is
// Kubernetes' own, or a mistake in an invariant. A failed round does not end the run.
//
//	make soak ROUNDS=20
//	make soak SEED=7 ROUNDS=1 RELEASE=previous
//
//suite:needs presubmit name=fixed cores=0.9 memory=3GiB takes=3m15s only=TestFixedSeed
//suite:needs cores=0.9 memory=3GiB takes=13m
package soak
