// Package volumes tests PVCs of the StorageClass "spillway" on real nodes, with the lab's CSI driver in both clusters.
// Pods write data, and later pods must either read it or be blocked with an Event that gives the reason.
//
// The package contains only tests, and they require root.
//
//	go test -v ./e2e/volumes
//
//suite:needs cores=0.6 memory=3GiB takes=2m
//suite:needs presubmit name=core cores=0.6 memory=3GiB takes=75s only=TestClone,TestRetain,TestLostTwin
package volumes
