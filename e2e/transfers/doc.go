// Package transfers tests that workloads move with their data: on real nodes, with the lab's CSI driver, Spillway in
// pods and the tunnel, through the spillway command. Writers acknowledge records throughout, and none may be lost.
//
// The package contains only tests. They require root and `make prerequisites`, and share one pair of clusters. Those
// that disturb it run one at a time and mostly wait, so the suite gives them their own pair and runs other packages
// beside them. testbed.LabEnv describes how to keep the clusters for debugging. SPILLWAY_SEED repeats the kills of
// TestFaults.
//
//	go test -v -timeout 30m ./e2e/transfers
//
//suite:needs cores=1.7 memory=5GiB takes=5m
//suite:needs cores=0.6 memory=4GiB takes=14m only=TestFaults,TestGuards,TestRehearse,TestRollback_DeadPeer,TestRollback_PeeringDeleted
package transfers
