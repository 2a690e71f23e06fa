// Package handover tests a migration to its end on real nodes: Spillway in pods, the tunnel between overlapping CIDRs,
// enforced NetworkPolicies, and the spillway command. Requests and a PostgreSQL writer run throughout.
//
// The package contains only tests. They require root, `make prerequisites` and helm.
//
//	go test -v -timeout 30m ./e2e/handover
//
//suite:needs cores=1.7 memory=5GiB takes=9m
//suite:needs cores=0.8 memory=3GiB takes=5m only=TestMistakes
//suite:needs cores=0.8 memory=3GiB takes=6m only=TestBegunByPreviousRelease
//suite:needs cores=1.2 memory=3GiB takes=5m only=TestSoak
package handover
