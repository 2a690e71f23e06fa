// Package moves runs the moves of provider/placement against the real Kubernetes controllers, scheduler,
// PodDisruptionBudgets and API server. They must behave as in that package's simulation: a Deployment never has fewer
// Ready pods than replicas, and each pod moves once.
//
// The package contains only tests. They use one cluster, in which some nodes stand in for a peer. New pods have a
// scheduling gate, which the test removes when it assigns their destination.
//
//suite:needs presubmit cores=0.3 memory=1GiB takes=20s
package moves
