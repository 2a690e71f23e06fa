// Package objects copies what offloaded pods depend on to their peers: ConfigMaps, Secrets, ServiceAccount tokens,
// Services, EndpointSlices, Ingresses, NetworkPolicies and PodDisruptionBudgets. One Controller serves all pairs.
//
// Each kind has a file with its copier.Config, which New registers. PVCs belong to package volumes.
//
// A Service is copied with its selector, so that the provider's EndpointSlice controller selects the twins even while
// home is down. Only the other endpoints are copied.
package objects
