// Package scenario tests Spillway's guarantees on real clusters: crashes, outages, rejections, bad
// input and write budgets.
//
// It contains only tests. Most take a lab from a shared pool, which starts labs on demand. A lab has two clusters with
// simulated nodes, consumer east and provider west, each with a spillwayd that has the chart's RBAC permissions. A test
// uses its own namespace, peers the clusters if necessary, and leaves them usable. It waits for conditions instead of
// sleeping.
//
//	go test -v -run TestForeignPod ./e2e/scenario
//
// TestDisruptions and TestPodDeletion_RealNodes have their own process: the first would leave the other labs idle, and
// the API servers of many labs starve a real node.
//
//suite:needs presubmit cores=1.7 memory=9GiB takes=5m
//suite:needs name=slow cores=0.6 memory=4GiB takes=4m only=TestDisruptions,TestPodDeletion_RealNodes
//suite:needs name=edge-cases cores=1.3 memory=9GiB takes=3m30s only=TestFleet,TestRecreateAfter,TestBadInput,TestClockSkew,TestMissingObjects,TestMigrationWithWorkloadChanges,TestPermanentRejection,TestPlatformSettings,TestUnenforcedPolicies
//suite:needs main name=main cores=1.7 memory=7GiB takes=3m only=TestPeer,TestPolicy,TestOffloadOnlyWhereAllowed,TestReferencesFollow,TestBurstKinds,TestMigrationKinds,TestBurstAfterMigration,TestUnpeerDeadProvider,TestKilledController,TestKilledDuringBurstAndMigration,TestProviderUnreachable,TestWriteBudget
package scenario
