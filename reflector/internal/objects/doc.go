// Package objects copies what offloaded pods depend on to their peers: ConfigMaps, Secrets, ServiceAccount tokens,
// Services, EndpointSlices, Ingresses, NetworkPolicies and PodDisruptionBudgets. One Controller serves all pairs.
//
// Each kind has a file with its copier.Config, which New registers. PVCs belong to package volumes.
package objects
