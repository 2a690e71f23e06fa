// Package joined tests the tunnel on real nodes, with real pods and an agent on each
// node. There are three clusters: two have the same CIDRs, and the third partly overlaps them.
//
// The package contains only tests. They require root and share one lab, which the first test starts.
//
//	go test -v -run TestMatrix ./e2e/joined
//
//suite:needs cores=0.65 memory=5GiB takes=10m
//suite:needs presubmit name=core cores=0.65 memory=5GiB takes=8m30s only=TestHomeNetworks,TestOpenPods,TestMatrix,TestIsolation,TestServices,TestOpenByPolicy,TestHomeDNS,TestHomeAPI,TestNonTenantPods,TestExchange,TestFailover,TestOverTLS
//suite:needs cores=0.6 memory=4GiB takes=2m15s only=TestNetworks
//suite:needs cores=0.6 memory=3GiB takes=1m only=TestIPTables
//suite:needs cores=0.6 memory=5GiB takes=1m only=TestManyExports
//suite:needs cores=0.6 memory=3GiB takes=4m only=TestNoNetwork
package joined
