// Package publish tests .ci/publish against a real registry on loopback. It starts no cluster, and needs docker-registry,
// skopeo and helm in PATH.
//
//	go test -v ./e2e/publish
//
//suite:needs presubmit cores=0.5 memory=1GiB takes=25s
package publish
