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
//suite:needs cores=1.5 memory=6GiB takes=10m
//suite:needs main cores=0.6 memory=6GiB takes=4m only=TestPeer,TestPolicy,TestOffloadOnlyWhereAllowed,TestReferencesFollow,TestBurstKinds,TestMigrationKinds,TestBurstAfterMigration,TestUnpeerDeadProvider,TestKilledController,TestKilledDuringBurstAndMigration,TestProviderUnreachable,TestWriteBudget
package scenario
