// Package kubelet tests the kubelet API of a virtual node. Logs, exec, attach, port-forward, cp, debug and top must
// give the same results for an offloaded pod through home's API server as through the provider's. Unauthorized requests
// must fail, closed streams must leak nothing, and a log store at home must receive what kubectl logs shows. The lab
// has two clusters, each with a real node and metrics-server.
//
// The package contains only tests, and they require root.
//
//	go test -v ./e2e/kubelet
//	go test -v -run 'TestKubelet/(Logs|Exec)' ./e2e/kubelet
//
//suite:needs presubmit cores=0.6 memory=3GiB takes=4m30s
package kubelet
