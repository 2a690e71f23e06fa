// Package cost tests the totals of `spillway cost` against a real Prometheus, which gets the samples of the
// controller's counters from three hours on a fake clock. It starts no cluster, and needs prometheus in PATH.
//
//	go test -v ./e2e/cost
//
//suite:needs presubmit cores=0.2 memory=256MiB takes=5s
package cost
