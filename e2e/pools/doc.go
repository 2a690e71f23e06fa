// Package pools tests bursting into providers that have node pools, grow on demand, or have their capacity in pieces.
//
// It contains only tests. They share one lab with simulated nodes, in which home borrows from all other clusters: cloud
// runs Karpenter, mixed has pools and no autoscaler, plain has no pools, and old runs version 0.2. Each test
// brings its own namespace, nodes and pools, and removes them afterwards. Its pods select a label that only its own
// nodes and virtual nodes have, so that tests can run in parallel.
//
//	go test -v -run 'TestWithPools/gang' ./e2e/pools
//
//suite:needs cores=1.7 memory=6GiB takes=3m
//suite:needs presubmit name=core cores=1.7 memory=6GiB takes=2m30s only=TestKarpenterPeak,TestWithPools,TestWrongPools,TestCommands
//suite:needs name=disruptions cores=1.2 memory=6GiB takes=3m only=TestKarpenterSlowStop,TestKarpenterDriftWithBudget,TestKarpenterDoNotDisrupt,TestKarpenterNodeVanishes,TestKarpenterHoldLimit
//suite:needs name=edges cores=1.5 memory=6GiB takes=2m30s only=TestKarpenterSpotLimit,TestKarpenterRoomAtHome,TestKarpenterOneMisfit,TestKarpenterPriority,TestKarpenterNodeRequirements,TestKarpenterLastNode,TestKarpenterNoIdleWait
package pools
