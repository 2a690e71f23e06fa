// Package fuzz generates up to ten thousand random pods and validates their translated twins against a real API server.
//
// The package contains only tests. Each pod is determined by a seed and its index; every run picks a new seed and
// prints it. TestCoverage checks that every user-settable pod field is set in some pod. The pods are valid, so their
// twins must be too: a lab cluster without nodes receives each pod in home's namespace and its twin in a tenant
// namespace, both as dry runs.
//
//	go test -v ./e2e/fuzz -args -seed 7 -pods 100000
//	go test -v ./e2e/fuzz -args -seed 7 -pod 4711   # prints that pod and its twin
//
//suite:needs presubmit cores=0.5 memory=1GiB takes=45s
package fuzz
