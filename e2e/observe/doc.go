// Package observe tests Spillway's metrics and traces, and compares its request counts with those of the API servers.
//
//	go test -v ./e2e/observe
//
//suite:needs presubmit cores=0.6 memory=2GiB takes=30s
package observe
