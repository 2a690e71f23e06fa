// Package v1alpha1 contains the types of the spillway.dev API group, and the well-known labels, annotations, taints and
// object names that Spillway uses.
//
// These types are Spillway's whole user interface: the spillway command only reads and writes them. Package client has
// typed clients for them.
//
// +kubebuilder:object:generate=true
// +groupName=spillway.dev
package v1alpha1
