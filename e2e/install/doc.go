// Package install tests installation, peering, upgrades, leader election and uninstallation on real nodes. It uses two
// fresh clusters in which Spillway runs in pods, as `spillway install` deploys it.
//
// The package contains only tests. They require root and share one lab, which the first test starts.
//
//	go test -v -run TestInstall ./e2e/install
//
//suite:needs cores=0.65 memory=4GiB takes=7m
//suite:needs presubmit name=core cores=0.65 memory=4GiB takes=5m30s only=TestInstall,TestGatewayKeys,TestLeader_Killed,TestUninstall
//suite:needs presubmit name=chart cores=0.6 memory=1GiB takes=85s only=TestChart,TestChart_FlagsExist,TestReleaseManifest
//suite:needs presubmit cores=0.65 memory=4GiB takes=2m45s only=TestUpgradeFromPreviousRelease
//suite:needs cores=0.6 memory=1GiB takes=3m only=TestCommand
//suite:needs cores=2 memory=4GiB takes=100s only=TestUpgrade
//suite:needs cores=2 memory=4GiB takes=9m only=TestUpgradeFromFirstRelease
//suite:needs cores=0.6 memory=4GiB takes=7m only=TestRollBackToSecondRelease
//suite:needs cores=0.65 memory=4GiB takes=3m only=TestUpgradeFromThirdRelease
//suite:needs name=second-release cores=0.65 memory=4GiB takes=4m only=TestUpgradeFromSecondRelease,TestUpgradeRemovesCopies
//suite:needs cores=2 memory=4GiB takes=7m only=TestOrdinaryDay
//suite:needs cores=0.6 memory=3GiB takes=90s only=TestManyPods
//suite:needs name=surroundings cores=0.65 memory=4GiB takes=3m only=TestBehindProxy,TestNetworksWithThirdRelease
package install
