// Package install holds the promises about installing Spillway as tests on real nodes: two fresh clusters, Spillway in pods as
// `spillway install` puts them there, then peering, upgrades, leadership and removal.
//
// It is tests only. They share one world, which the first test starts; root only.
//
//	go test -v -run TestInstall ./e2e/install
//
//suite:needs precedence cores=0.55 memory=4GiB takes=4m
//suite:needs cores=0.4 memory=4GiB only=TestUninstall,TestUpgradeFromFirstRelease takes=8m
//suite:needs core memory=4GiB only=TestUpgrade takes=100s
//suite:needs cores=0.3 memory=1GiB only=TestChart,TestChart_ProgramsKnowTheirFlags,TestCommand takes=2m
//suite:needs cores=0.3 memory=3GiB only=TestIdle takes=2m30s
//suite:needs cores=0.3 memory=3GiB only=TestManyPods takes=100s
//suite:needs long machine only=TestUpgrade takes=3m
//suite:needs long machine only=TestUpgradeFromFirstRelease takes=2m
//suite:needs long machine only=TestManyPods takes=5m
package install
