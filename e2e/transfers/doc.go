// Package transfers tests that workloads move with their data: on real nodes, with the lab's CSI driver, Spillway in
// pods and the tunnel, through the spillway command. Writers acknowledge records throughout, and none may be lost.
//
// The package contains only tests. They require root and `make prerequisites`, and share one pair of clusters. Those
// that disturb it run one at a time and mostly wait, so the suite gives them their own pair and runs other packages
// beside them. testbed.LabEnv describes how to keep the clusters for debugging. SPILLWAY_SEED repeats the kills of
// the tests TestFaults_*.
//
//	go test -v -timeout 30m ./e2e/transfers
//
//suite:needs cores=1.7 memory=5GiB takes=4m
//suite:needs presubmit cores=0.6 memory=4GiB takes=6m only=TestPostgreSQL
//suite:needs name=serial cores=0.6 memory=4GiB takes=8m only=TestGuards,TestRehearse,TestRollback_DeadPeer,TestRollback_PeeringDeleted
//suite:needs name=upgrade cores=0.8 memory=3GiB takes=5m only=TestUpgrade
//suite:needs name=third-release cores=0.8 memory=3GiB takes=7m only=TestUpgradeFromThirdRelease
//suite:needs cores=0.6 memory=4GiB takes=2m only=TestFaults
//suite:needs long cores=0.6 memory=4GiB takes=8m only=TestFaults_Mover
//suite:needs long cores=0.6 memory=4GiB takes=12m only=TestFaults_Spillwayd
//suite:needs long cores=0.6 memory=4GiB takes=15m only=TestFaults_Node
//suite:needs long cores=0.6 memory=4GiB takes=12m only=TestFaults_Tunnel
//suite:needs long cores=0.6 memory=4GiB takes=8m only=TestFaults_SilentSource
package transfers
