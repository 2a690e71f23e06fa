// Package usage serves tenants the resource usage of their pods, as reported by this cluster's kubelets.
//
// Kubelet metrics cover a whole node, so tenants must not scrape kubelets. This package scrapes them with spillwayd's
// credentials, on demand and at most once per interval for all tenants, and serves each tenant only the samples of its
// own pods. Values, names and timestamps are unchanged; the consumer translates the names of twins.
//
// Tenants connect through the API server's Service proxy, because an aggregated API would block the deletion of
// namespaces while it is down. The proxy strips the Authorization header, so they repeat the token in another one:
//
//	GET /api/v1/namespaces/spillway-system/services/https:spillway-usage:usage/proxy/v1/resource
//	Spillway-Authorization: Bearer …
package usage
