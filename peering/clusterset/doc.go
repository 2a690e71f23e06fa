// Package clusterset implements the rules of the Multi-Cluster Services API (KEP-1645). It builds a cluster's export of
// a Service, merges all exports of one name into an import, and generates the objects for that import. The package does
// no I/O.
//
// Pods of two clusters may share a hostname, so a headless import has two sets of EndpointSlices: one with the hostnames,
// for CoreDNS, and one with hashes of hostname and cluster, for the agents.
package clusterset
