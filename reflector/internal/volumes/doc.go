// Package volumes provisions the volumes of Spillway's StorageClasses, at home or in a peer, and manages their twin
// PVCs. One Controller serves all pairs, and also works without any.
//
// The decisions are pure functions: planVolume provisions a volume, planTwin keeps its twin PVC, planRecord records that
// twin on the PersistentVolume, and planResize expands the volume.
package volumes
