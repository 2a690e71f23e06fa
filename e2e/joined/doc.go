// Package joined tests the tunnel on real nodes, with real pods and an agent on each
// node. There are three clusters: two have the same CIDRs, and the third partly overlaps them.
//
// The package contains only tests. They require root and share one lab, which the first test starts.
//
//	go test -v -run TestMatrix ./e2e/joined
//
//suite:needs cores=0.7 memory=5GiB takes=14m
//suite:needs cores=0.6 memory=4GiB only=TestNetworks takes=2m
//suite:needs cores=0.6 memory=3GiB only=TestIPTables takes=1m
package joined
