// Package twindisks keeps the disk of a transferred volume when something in the provider deletes its twin PVC.
//
// The consumer asks for this with v1alpha1.AnnotationRetainDisk, and withdraws the request before it deletes a twin
// itself. The controller gives such a twin a finalizer, which holds it even while the controller is down. When the twin
// is deleted, the controller:
//
//  1. gives the PersistentVolume the reclaim policy Retain, and records the twin on it;
//  2. removes the finalizer, once no pod uses the twin;
//  3. creates the twin again, which the tenant's quota must admit, and binds the PersistentVolume to it;
//  4. restores the reclaim policy, and removes the record.
//
// The PersistentVolume is unchanged at all other times. So a deletion by the consumer frees the disk as usual, and a
// handover reads the provider's own policy. The controller never changes the policy of a PersistentVolume whose
// claimRef names another PVC, as during and after a handover.
package twindisks
