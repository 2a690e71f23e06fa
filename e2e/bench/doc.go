//go:build linux

// Command bench measures Spillway against plain Kubernetes on the same machine, in the same run.
//
// By default it starts two clusters, and two controls without Spillway. Each has one real node. Spillway is installed from
// the chart and runs in pods there, with the tunnel up. The measured pods run on simulated nodes and get a ServiceAccount token. Run it on an
// idle machine:
//
//	go run ./e2e/bench          # starts its clusters; needs root
//	go run ./e2e/bench -quick   # a short run
//	go run ./e2e/bench -scale   # more pods, namespaces and peers; see scale.go
//	go run ./e2e/bench -kubeconfig ~/.kube/config -consumer-context home -provider-context cloud -node spillway-cloud
//
// A missed target is reported but is not an error.
//
// Three loads are interleaved, so that noise on the machine affects all of them alike:
//
//	plain     a Deployment in one control
//	floor     two independent plain Deployments at once, one in each control: the minimum cost of any
//	          transparent offloader when both clusters share the machine
//	spillway  a Deployment in the consumer, on the virtual node
//
// With -only-bursts, it instead compares pods that overflow with pods that are always offloaded (burst.go).
//
// # Overhead
//
// Objects that do not use Spillway are measured first, in clusters of their own (overhead.go). The consumer, the provider
// and a control get the same objects at the same time, so that the machine's speed cancels out. The CPU time includes
// what the Peerings cost meanwhile without any load, such as Leases and health checks. The first Peering has a tunnel.
// The others are with light clusters, as under Scale.
//
// # Method
//
// Rounds follow one warm-up, and rotate the order of the loads. The provider's API server is reached directly, not
// through the tunnel, and a proxy adds the longer round trips. The rate limits of the controller-manager and scheduler
// are raised, because they would otherwise set the pace.
//
//   - Ready ends when every pod is Ready at home and has its token. Gone ends when no pod is left in either cluster. Token
//     Secrets can outlive their pods, so they have a time of their own; CPU and writes include their deletion.
//   - The benchmark stands in for the kubelet: it requests a plain pod's token, and reads and verifies a twin's Secret.
//     Omitting the kubelet's watch on that Secret favors Spillway; skipping the Node authorizer favors plain and floor.
//   - Memory is the container's working set: cgroup usage minus inactive_file. It excludes executable pages that are
//     charged to the container runtime. CPU comes from cgroups and /proc.
//   - Writes come from apiserver_request_total, without Leases. Those of spillwayd come from audit logs, in an untimed pass.
//
// In existing clusters it needs no root, runs plain and floor there, and reports no CPU, memory or writes.
//
// # Scale
//
// With -scale, each point is measured once, right after its floor, which creates the same objects in both clusters.
// Only the dimension pods has controls for that.
// Each dimension, and each number of namespaces, gets new clusters.
//
//	pods        one Deployment on the virtual node
//	namespaces  empty open namespaces, until the provider reports all tenant namespaces; then one Service in each,
//	            until all are copied; then 200 pods, spread over at most 200 of them
//	peers       200 pods of one namespace, spread over the virtual nodes
//
// Peers after the first have one simulated node, few controllers, a low CPU priority and one spillwayd outside the
// cluster. They have no tunnel, so no pod of that dimension has a token. The provider's writes, watches and API server
// CPU are sums over all peers; its leader and gateway agent are those of the first. A deletecollection counts as one write.
//
// Watches come from apiserver_longrunning_requests while the pods run, and are those added since the first peering, or
// since a further peer started. Watches of Spillway's own kinds are left out, because the garbage collector starts some at
// an unknown time. Up to eight watches of pods in each cluster come and go with the pods that the tunnel probes.
package main
