// Package volumes provisions the volumes of Spillway's StorageClasses, at home or in a peer, and manages their twin
// PVCs. One Controller serves all pairs, and also works without any.
//
// The decisions are pure functions: planVolume provisions a volume, planTwin keeps its twin PVC, planRecord records that
// twin on the PersistentVolume, and planResize expands the volume.
//
// The package uses no provisioner library, which would watch each PVC a second time and miss the events of twins.
//
// Data belongs to the PersistentVolume: its annotations name the twin PVC, whatever the PVC at home is called. A twin is
// identified by its name and origin UID, not by its own UID, so that the provider can restore it from a backup.
package volumes
