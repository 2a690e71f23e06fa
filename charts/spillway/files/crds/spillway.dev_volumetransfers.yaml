---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.22.0
  name: volumetransfers.spillway.dev
spec:
  group: spillway.dev
  names:
    categories:
    - spillway
    kind: VolumeTransfer
    listKind: VolumeTransferList
    plural: volumetransfers
    shortNames:
    - swvt
    singular: volumetransfer
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespace
      name: Namespace
      type: string
    - jsonPath: .spec.pvcs[0].name
      name: PVC
      type: string
    - jsonPath: .spec.from
      name: From
      type: string
    - jsonPath: .spec.to
      name: To
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          VolumeTransfer moves the PVCs of one pod between home and a peer. It copies their data while the pod runs, stops the
          pod, copies the rest, and replaces the PersistentVolume of each PVC. The PVCs themselves are never deleted, and the
          source disks are retained until spec.release is set.

          Migrations create VolumeTransfers. They are cluster-scoped, like PersistentVolumes, so that the record of which copy
          is current outlives the Migration and the namespace.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: spec is the desired state of the transfer.
            properties:
              abort:
                description: abort undoes the transfer, unless it is committed. It
                  cannot be unset. Defaults to false.
                type: boolean
              bandwidthLimit:
                anyOf:
                - type: integer
                - type: string
                description: |-
                  bandwidthLimit is the maximum number of bytes per second that a transfer sends while the pod runs, such as 50Mi.
                  Defaults to no limit.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                x-kubernetes-int-or-string: true
              finalCopy:
                description: |-
                  finalCopy is what the final round reads while the pod is down. All: every file. Changed: on ext4 and xfs, only files
                  that are not proved unchanged; the release then audits the retained disks. Defaults to All.
                enum:
                - All
                - Changed
                type: string
              from:
                description: from is the peer that has the volumes, or empty for home.
                  Exactly one of from and to is set. Immutable.
                maxLength: 253
                minLength: 1
                type: string
              maxDowntime:
                description: |-
                  maxDowntime is how long the final copy may take, without the time that the pod takes to stop and start. The pod
                  is stopped only if the predicted time is shorter, and starts again at the source if the copy takes longer. For an
                  offline copy it must cover the whole copy, which is predicted from the capacity of the volumes. Defaults to 5m.
                type: string
                x-kubernetes-validations:
                - message: maxDowntime must be a positive duration such as 30s, 10m
                    or 1h30m
                  rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                    && duration(self) > duration('0s')
              method:
                default: Copy
                description: method is Copy, OverwriteRetained or DiscardWrites. Defaults
                  to Copy. Immutable.
                enum:
                - Copy
                - OverwriteRetained
                - DiscardWrites
                type: string
              namespace:
                description: namespace is the namespace of the PVCs. Immutable.
                maxLength: 63
                minLength: 1
                type: string
              offlineCopy:
                description: |-
                  offlineCopy mounts the source only after the pod has stopped, for drivers that cannot mount a disk twice. It is
                  implied for ReadWriteOncePod volumes, and for drivers that are known to need it. Defaults to false.
                type: boolean
              paused:
                description: |-
                  paused suspends the copy, and keeps the transfer from stopping the pod. Once the pod is stopped, it has no effect.
                  Defaults to false.
                type: boolean
              pvcs:
                description: pvcs lists the PVCs, which are switched together. Immutable,
                  except that the controller updates the UIDs after a restore.
                items:
                  description: TransferPVC is a PVC of a VolumeTransfer.
                  properties:
                    name:
                      description: name is the name of the PVC.
                      maxLength: 253
                      minLength: 1
                      type: string
                    size:
                      anyOf:
                      - type: integer
                      - type: string
                      description: size is the minimum size of the new volume. Defaults
                        to the size of the source.
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    storageClassName:
                      description: |-
                        storageClassName is the StorageClass of the new volume at the destination. Defaults to the peer's default class,
                        and at home to the PVC's own class.
                      maxLength: 253
                      type: string
                    uid:
                      description: uid is the UID of the PVC. The transfer does not
                        touch another PVC of that name.
                      maxLength: 64
                      minLength: 1
                      type: string
                  required:
                  - name
                  - uid
                  type: object
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              readLimit:
                anyOf:
                - type: integer
                - type: string
                description: |-
                  readLimit is the maximum number of bytes per second that a transfer reads from the source while the pod runs, and
                  that the audit reads, such as 100Mi. Defaults to no limit.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                x-kubernetes-int-or-string: true
              release:
                description: |-
                  release restores the original reclaim policy of a completed transfer's source disks, which usually deletes
                  them. The controller first checks that the PVCs have the recorded volumes and that their pod is Ready, and runs
                  the audit if status.audit requires it. Defaults to false.
                type: boolean
              requireUnused:
                description: |-
                  requireUnused aborts the method DiscardWrites, unless no pod has ever been able to use the source. Nothing is then
                  lost. Defaults to false. Immutable.
                type: boolean
              reverts:
                description: |-
                  reverts is the name of the VolumeTransfer whose retained disks are the target. It is required unless method is
                  Copy. Immutable.
                maxLength: 63
                minLength: 1
                type: string
              rollback:
                description: |-
                  rollback marks a transfer that undoes an earlier one. Like a transfer to home, it is a way back: checks do not
                  block it, and maxDowntime does not apply to a pod that is not Ready. Defaults to false.
                type: boolean
              runAsWorkloadUser:
                description: |-
                  runAsWorkloadUser runs the movers as the workload's user instead of root, as NFS with root_squash requires. That
                  user must own all files. It applies to movers that have not started. Defaults to false.
                type: boolean
              skipChecks:
                description: |-
                  skipChecks lists the checks to override. FSGroup: the pod's fsGroup would change file modes at the destination.
                  PodSecurity: the pod violates the peer's Pod Security Standard. Reservation: the pod's requests and images are held
                  at the destination before it is stopped. Audit: the retained disks must match the digest before their release.
                items:
                  description: TransferCheck is a check of a transfer that can be
                    overridden.
                  enum:
                  - FSGroup
                  - PodSecurity
                  - Reservation
                  - Audit
                  type: string
                maxItems: 4
                type: array
                x-kubernetes-list-type: set
              to:
                description: to is the destination peer, or empty for home. Immutable.
                maxLength: 253
                minLength: 1
                type: string
              workload:
                description: |-
                  workload is the workload that mounts the PVCs. Its pod template gives the movers their scheduling constraints and
                  their user. Immutable.
                properties:
                  kind:
                    description: kind is the kind of the workload.
                    enum:
                    - Deployment
                    - StatefulSet
                    - CronJob
                    type: string
                  name:
                    description: name is the name of the workload.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - kind
                - name
                type: object
            required:
            - namespace
            - pvcs
            - workload
            type: object
            x-kubernetes-validations:
            - message: 'set exactly one of from and to: volumes move between home
                and a peer'
              rule: has(self.from) != has(self.to)
            - message: set reverts if, and only if, method is OverwriteRetained or
                DiscardWrites
              rule: has(self.reverts) == (self.method != 'Copy')
            - message: workload must be a Deployment or a StatefulSet
              rule: self.workload.kind != 'CronJob'
            - message: 'namespace, workload, pvcs, from, to, method and reverts are
                immutable: create another VolumeTransfer'
              rule: 'self.__namespace__ == oldSelf.__namespace__ && self.workload
                == oldSelf.workload && self.pvcs.map(p, p.name) == oldSelf.pvcs.map(p,
                p.name) && (has(self.from) ? has(oldSelf.from) && self.from == oldSelf.from
                : !has(oldSelf.from)) && (has(self.to) ? has(oldSelf.to) && self.to
                == oldSelf.to : !has(oldSelf.to)) && self.method == oldSelf.method
                && (has(self.reverts) ? has(oldSelf.reverts) && self.reverts == oldSelf.reverts
                : !has(oldSelf.reverts))'
            - message: 'requireUnused is immutable: create another VolumeTransfer'
              rule: self.?requireUnused.orValue(false) == oldSelf.?requireUnused.orValue(false)
            - message: 'abort cannot be unset: create another VolumeTransfer'
              rule: '!oldSelf.?abort.orValue(false) || self.?abort.orValue(false)'
          status:
            description: status is the observed state of the transfer, and the only
              record of its progress. Read-only.
            properties:
              abortCause:
                description: abortCause describes why the transfer was aborted.
                type: string
              audit:
                description: |-
                  audit is Required, Running, Passed or Failed if the final round skipped files, and empty otherwise. The release
                  reads the retained disks in full, and keeps them unless they match the digest.
                type: string
              commitTime:
                description: commitTime is when the copy at the destination became
                  the current one. The retained disks have no later writes.
                format: date-time
                type: string
              digest:
                description: digest is the checksum of all files that both ends reported
                  after the final round.
                type: string
              fenceTime:
                description: fenceTime is when the transfer began to unbind the PVCs.
                  maxDowntime counts from then.
                format: date-time
                type: string
              message:
                description: message describes what the transfer is doing or waiting
                  for, or why it was aborted.
                type: string
              nonce:
                description: nonce identifies the final round. It is chosen after
                  verifying that no pod uses the PVCs.
                type: string
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  this status is based on.
                format: int64
                type: integer
              phase:
                description: |-
                  phase is Preparing, Copying, Stopping, Fencing, Finalizing, Switching, Completed, Releasing, Released, Aborting or
                  Aborted. From Switching on, the copy at the destination is the current one.
                type: string
              podDown:
                description: podDown is true if a way back has found the pod not Ready.
                  It then has no live rounds and no maxDowntime.
                type: boolean
              pods:
                description: pods lists the pods that use the PVCs, until their containers
                  are known to have stopped.
                items:
                  description: TransferPod is a pod that may still write to the source.
                  properties:
                    goneTime:
                      description: goneTime is when the pod was found deleted although
                        its node had not reported that its containers stopped.
                      format: date-time
                      type: string
                    gracePeriodSeconds:
                      description: gracePeriodSeconds is the termination grace period
                        of the pod.
                      format: int64
                      type: integer
                    name:
                      description: name is the name of the pod.
                      type: string
                    node:
                      description: node is the node of the pod, if it has one.
                      type: string
                    uid:
                      description: uid is the UID of the pod.
                      type: string
                  required:
                  - name
                  - uid
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              progress:
                description: progress is the progress of the copy.
                properties:
                  bytesPerSecond:
                    description: bytesPerSecond is the recent rate of copiedBytes.
                    format: int64
                    type: integer
                  copiedBytes:
                    description: copiedBytes is how much of totalBytes this round
                      has copied or found unchanged.
                    format: int64
                    type: integer
                  predictedDowntimeSeconds:
                    description: |-
                      predictedDowntimeSeconds is the estimated duration of the final copy, without the time that the pod takes to stop
                      and start. It is 0 while unknown.
                    format: int64
                    type: integer
                  readsAll:
                    description: readsAll is true if finalCopy is Changed, but a volume
                      is read in full because it is neither ext4 nor xfs.
                    type: boolean
                  remainingSeconds:
                    description: remainingSeconds is the estimated time until the
                      end of this round.
                    format: int64
                    type: integer
                  round:
                    description: round is the number of the current round, starting
                      at 1. Each round sends what has changed.
                    format: int32
                    type: integer
                  sentBytes:
                    description: sentBytes is the amount of data that all rounds have
                      sent.
                    format: int64
                    type: integer
                  skippedBytes:
                    description: |-
                      skippedBytes is how much data the last complete round did not read, because finalCopy is Changed and the files
                      were proved unchanged.
                    format: int64
                    type: integer
                  totalBytes:
                    description: totalBytes is the amount of data at the source, not
                      counting the holes of sparse files.
                    format: int64
                    type: integer
                type: object
              progressTime:
                description: 'progressTime is when the transfer last advanced: it
                  entered a phase, or a copy that it waits for made progress.'
                format: date-time
                type: string
              reason:
                description: reason is the cause of an abort, or of a wait, in CamelCase.
                type: string
              restricted:
                description: restricted is true if the movers ran as the workload's
                  user, so that digest leaves out what that user cannot copy.
                type: boolean
              stopTime:
                description: stopTime is when the pod was evicted.
                format: date-time
                type: string
              unreserved:
                description: unreserved is true if a way back goes on without holding
                  the pod's requests and images at the destination.
                type: boolean
              volumes:
                description: volumes records the objects and disks of each PVC.
                items:
                  description: TransferVolume records one PVC of a transfer.
                  properties:
                    capacity:
                      anyOf:
                      - type: integer
                      - type: string
                      description: capacity is the size of the source volume.
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    offline:
                      description: offline is true if the source's driver is known
                        to be unable to mount a disk twice.
                      type: boolean
                    previousTransfer:
                      description: previousTransfer is the name of the VolumeTransfer
                        that bound the PVC to the source disk, if any.
                      type: string
                    pvc:
                      description: pvc is the name of the PVC.
                      type: string
                    reclaimPolicy:
                      description: reclaimPolicy is the policy that the PVC's volume
                        had before the transfer. The release restores it.
                      type: string
                    retainedVolume:
                      description: |-
                        retainedVolume is the name of the PersistentVolume that retains the source disk. It is cleared if that no longer
                        exists, for example because a later transfer has bound the PVC to that disk again.
                      type: string
                    sourcePVC:
                      description: sourcePVC is the name of the PVC through which
                        the sender mounts retainedVolume. It exists until the release.
                      type: string
                    sourceTwin:
                      description: sourceTwin is the name of the source's twin PVC,
                        if the source is in a peer.
                      type: string
                    targetClass:
                      description: targetClass is the StorageClass of targetPVC, if
                        the transfer provisions it.
                      type: string
                    targetPVC:
                      description: targetPVC is the name of the PVC through which
                        the receiver mounts targetVolume.
                      type: string
                    targetTwin:
                      description: targetTwin is the name of the target's twin PVC,
                        if the target is in a peer.
                      type: string
                    targetTwinUID:
                      description: targetTwinUID is the UID of targetTwin. The commit
                        and the release verify it.
                      type: string
                    targetVolume:
                      description: |-
                        targetVolume is the name of the PersistentVolume that receives the copy. It is removed, like targetPVC, once the
                        PVC is bound to its disk.
                      type: string
                    targetVolumeUID:
                      description: targetVolumeUID is the UID of targetVolume.
                      type: string
                    volume:
                      description: volume is the name of the PVC's PersistentVolume,
                        before and after the transfer.
                      type: string
                    volumeUID:
                      description: volumeUID is the UID that it had before the transfer.
                      type: string
                  required:
                  - pvc
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - pvc
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: the name must have at most 63 characters, because it is used as
            a label value
          rule: self.metadata.name.size() <= 63
        - message: 'spec.pvcs is immutable once the transfer has started: create another
            VolumeTransfer'
          rule: self.spec.pvcs == oldSelf.spec.pvcs || !oldSelf.?status.?phase.hasValue()
    served: true
    storage: true
    subresources:
      status: {}
