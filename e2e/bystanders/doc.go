// Package bystanders tests that workloads that did not opt in to offloading run exactly as they would without a
// peering, and that a provider's own pods have priority over those of tenants.
//
// Three clusters run the same ordinary workloads (testdata/crowd.yaml): a control without peers, a consumer, and a
// provider that is full of the consumer's pods. In all three, workloads are rolled out and scaled, and nodes are
// drained and killed; finally the peers are disconnected. The observed state of the workloads must not differ. The
// tests know nothing of Spillway's internals, so they cover anything that it adds to a node or a pod. TestKarpenter
// does the same for provisioning and consolidation with the real Karpenter.
//
//	go test -v ./e2e/bystanders
//
//suite:needs presubmit cores=0.6 memory=3GiB takes=5m
//suite:needs cores=0.6 memory=3GiB takes=2m20s only=TestKarpenter
package bystanders
