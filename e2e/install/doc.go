// Package install tests installation, peering, upgrades, leader election and uninstallation on real nodes. It uses two
// fresh clusters in which Spillway runs in pods, as `spillway install` deploys it.
//
// The package contains only tests. They require root and share one lab, which the first test starts.
//
//	go test -v -run TestInstall ./e2e/install
//
//suite:needs cores=0.75 memory=4GiB takes=11m
//suite:needs cores=0.6 memory=4GiB only=TestUninstall,TestUpgradeFromFirstRelease takes=10m
//suite:needs cores=2 memory=4GiB only=TestUpgrade takes=100s
//suite:needs cores=0.6 memory=1GiB only=TestChart,TestChart_FlagsExist,TestCommand takes=3m30s
//suite:needs cores=0.75 memory=4GiB only=TestUpgradeFromPreviousRelease,TestUpgradeRemovesCopies takes=2m
//suite:needs cores=0.6 memory=3GiB only=TestManyPods takes=90s
package install
