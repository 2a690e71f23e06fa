// Package burst tests bursting, returning home, staged migration and draining a peer on real nodes. Two clusters are
// connected by the tunnel, and requests go through Services while pods move.
//
// The package contains only tests, and they require root. They share one lab, which the first test starts. Tests that
// kill spillwayd or use invalid input need only simulated nodes, and are in package scenario.
//
//	go test -v -run TestStagedMigration ./e2e/burst
//
// TestStagedMigration needs two cores. It allows no failed request, and its pods drain for a fixed time, which is too
// short for a kube-proxy that is starved of CPU.
//
//suite:needs cores=0.6 memory=3GiB pair=tunnel takes=4m15s
//suite:needs cores=2 memory=3GiB only=TestStagedMigration takes=100s
package burst
