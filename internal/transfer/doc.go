// Package transfer is the state machine of a VolumeTransfer. It is pure: Plan returns the next single request for a
// transfer and the objects that were read for it. Package controller makes the requests.
//
// A PVC knows its PersistentVolume only by name, so a transfer replaces that object, and never deletes the PVC. Each PVC
// involves three PersistentVolumes:
//
//   - the PVC's own volume;
//   - the retained volume, a second name for the source disk, which the sender mounts through the source PVC;
//   - the target volume, which the receiver mounts through the target PVC.
//
// They change like this:
//
//	before       PVC ─► volume ─────────────────────────────► source disk
//	copying      PVC ─► volume ───────────────────────────┬─► source disk
//	             sender ─► source PVC ─► retained volume ─┘
//	             receiver ─► target PVC ─► target volume ───► target disk
//	completed    PVC ─► new volume, under the old name ─────► target disk
//	             source PVC ─► retained volume ─────────────► source disk
//
// Two invariants hold after every write, so the controller may crash at any time. A simulation crashes it at each write.
//
//   - The PVC leads to the disk that has every acknowledged write, or to nothing. The status write that enters the phase
//     Switching is the commit: it decides which disk that is.
//   - While two PersistentVolumes name one disk, both have the reclaim policy Retain.
//
// Before the final round, a fence points the volume's claimRef at a PVC that does not exist, so that no new pod can mount
// the volume, even while spillwayd is down. After the commit a transfer only goes forward, and the way back is another one.
//
// The receiver has the requests and images of the workload's next pod, so it proves before the stop that the pod can
// start. The old volume must still be detached first: bypassing that would bind a pod whose PVC leads nowhere.
package transfer
