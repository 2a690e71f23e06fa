---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.22.0
  name: migrations.spillway.dev
spec:
  group: spillway.dev
  names:
    categories:
    - spillway
    kind: Migration
    listKind: MigrationList
    plural: migrations
    shortNames:
    - swm
    singular: migration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.to
      name: To
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.share
      name: Share
      type: integer
    - jsonPath: .status.moved
      name: Moved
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
          Migration moves workloads in its namespace to a peer, or back home, in steps. Each step moves a percentage of every
          workload and waits for the gate. The Migration then continues, pauses or rolls back.

          As long as a Migration exists, even after it has completed, it decides where new pods of its workloads run. If you
          delete it, existing pods stay where they are and OffloadPolicies apply to new ones. If two Migrations name the same
          workload, the newer one takes precedence, and the older one pauses. Policies also apply again once a Migration has
          finished with the pods at home, or its peer is un-peered.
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
            description: spec is the desired state of the migration.
            properties:
              allowUnreachable:
                description: |-
                  allowUnreachable lets the Migration start even if its pods would lose traffic in the peer: traffic from a cloud
                  load balancer that targets pod IPs, or traffic that a network policy allows only at home. Moves home and rollbacks never
                  need it. Setting it does not restart a refused Migration. Defaults to false.
                type: boolean
              gate:
                description: gate specifies the checks that must pass after each step,
                  including the last.
                properties:
                  http:
                    description: |-
                      http probes a URL ten times a second during the soak period. A 5xx response, or no response within one second,
                      counts as an error.
                    properties:
                      maxErrorPercent:
                        description: maxErrorPercent is the percentage of requests
                          that may fail, 0 to 100. Defaults to 1.
                        format: int32
                        maximum: 100
                        minimum: 0
                        type: integer
                      maxP99:
                        description: maxP99 is the maximum 99th percentile of the
                          request latency. Defaults to no limit.
                        type: string
                        x-kubernetes-validations:
                        - message: maxP99 must be a duration such as 300ms, 2s or
                            1m, and not negative
                          rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                            && duration(self) >= duration('0s')
                      url:
                        description: url is the http or https URL to probe.
                        maxLength: 2048
                        pattern: ^https?://.+
                        type: string
                    required:
                    - url
                    type: object
                  job:
                    description: job runs a Job after the soak period and the Prometheus
                      query. The Job must succeed.
                    properties:
                      fromCronJob:
                        description: fromCronJob is the name of a CronJob in the Migration's
                          namespace. It may be suspended.
                        maxLength: 52
                        minLength: 1
                        type: string
                    required:
                    - fromCronJob
                    type: object
                  prometheus:
                    description: prometheus evaluates a query after the soak period.
                    properties:
                      max:
                        description: max is the highest result that passes, as a decimal
                          number. Defaults to no limit.
                        pattern: ^-?[0-9]+(\.[0-9]+)?$
                        type: string
                      min:
                        description: min is the lowest result that passes, as a decimal
                          number. Defaults to no limit.
                        pattern: ^-?[0-9]+(\.[0-9]+)?$
                        type: string
                      query:
                        description: |-
                          query is a PromQL expression that returns one number, not a native histogram. An empty result fails a step, but
                          does not refuse the Migration. With Thanos or VictoriaMetrics, the step fails while one of their stores is down.
                        maxLength: 4096
                        minLength: 1
                        type: string
                      url:
                        description: url is the base URL of the Prometheus server,
                          without /api/v1.
                        maxLength: 2048
                        pattern: ^https?://.+
                        type: string
                    required:
                    - query
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: set min, max or both
                      rule: has(self.min) || has(self.max)
                  soak:
                    description: soak is how long all pods of the step must stay Ready
                      without interruption. Defaults to 10s.
                    type: string
                    x-kubernetes-validations:
                    - message: soak must be a duration such as 30s, 10m or 1h30m,
                        and not negative
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) >= duration('0s')
                type: object
              maxConcurrent:
                description: |-
                  maxConcurrent is the maximum number of pods of one workload that move at the same time. At least 1. Defaults to a
                  quarter of its pods. A rollback moves at least half of them at a time.
                format: int32
                minimum: 1
                type: integer
              onFailure:
                default: Rollback
                description: |-
                  onFailure specifies what happens when a step or its gate fails. Rollback: move all pods back. Pause: leave the
                  pods where they are until you change the spec. Defaults to Rollback.
                enum:
                - Rollback
                - Pause
                type: string
              paused:
                description: |-
                  paused suspends the Migration: pods that are already moving finish, and no others start to move. A volume
                  transfer stops reading, and does not stop its pod. To retry a step after the Migration has paused itself, set
                  paused to true and back to false. Defaults to false.
                type: boolean
              rollback:
                description: |-
                  rollback moves all pods back to where most pods of their workload were, without a time limit. It cannot be unset;
                  create another Migration instead. It waits while a data residency rule forbids the source; delete the Migration to
                  leave the pods where they are. Defaults to false.
                type: boolean
              stepTimeout:
                description: |-
                  stepTimeout is how long a step may go without another pod becoming Ready, or a transfer of volumes advancing,
                  before it fails. Defaults to 10m.
                type: string
                x-kubernetes-validations:
                - message: stepTimeout must be a duration such as 30s, 10m or 1h30m,
                    and not negative
                  rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                    && duration(self) >= duration('0s')
              steps:
                description: |-
                  steps lists, for each step, the percentage of every workload's pods that is at the destination afterwards. The
                  values must increase and end at 100. Defaults to [100].
                items:
                  format: int32
                  maximum: 100
                  minimum: 1
                  type: integer
                maxItems: 20
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: steps must increase and end at 100, for example [10, 50,
                    100]
                  rule: self[self.size()-1] == 100 && self.isSorted() && self.all(i,
                    self.exists_one(j, j == i))
              to:
                description: to is the destination. Immutable.
                properties:
                  home:
                    description: home selects this cluster.
                    type: boolean
                  peer:
                    description: peer is the name of a Peering.
                    maxLength: 40
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: set exactly one of peer and home
                  rule: has(self.peer) != (has(self.home) && self.home)
              volumes:
                description: |-
                  volumes, if set, moves the PVCs of the workloads with their data. Otherwise a workload whose PVCs cannot follow
                  it is refused. If it gets such a PVC later, its new pods stay at home, and a running Migration pauses. It cannot
                  be added or removed later.
                properties:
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
                  maxDowntime:
                    description: |-
                      maxDowntime is how long the final copy may take, without the time that the pod takes to stop and start. The pod
                      is stopped only if the predicted time is shorter, and starts again at the source if the copy takes longer. For an
                      offline copy it must cover the whole copy, which is predicted from the capacity of the volumes. Defaults to 5m.
                    type: string
                    x-kubernetes-validations:
                    - message: maxDowntime must be a positive duration such as 30s,
                        10m or 1h30m
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) > duration('0s')
                  offlineCopy:
                    description: |-
                      offlineCopy mounts the source only after the pod has stopped, for drivers that cannot mount a disk twice. It is
                      implied for ReadWriteOncePod volumes, and for drivers that are known to need it. Defaults to false.
                    type: boolean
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
                      release restores the original reclaim policy of the retained disks, which usually deletes them, once the Migration
                      has completed or rolled back. Defaults to false.
                    type: boolean
                  rollbackMethod:
                    description: |-
                      rollbackMethod specifies how spec.rollback brings volumes back. Copy: into new volumes. OverwriteRetained: into
                      the retained disks, whose content is lost; only changed blocks are sent. DiscardWrites: to the retained disks as
                      they are, so all writes at the destination are lost. Until the release, the disks at the destination are retained
                      if their cluster is reachable. A rollback by onFailure always uses Copy, and so do PVCs without a retained disk.
                      Copy returns to the retained disks as they are if no pod has been able to use the new ones. Defaults to Copy.
                    enum:
                    - Copy
                    - OverwriteRetained
                    - DiscardWrites
                    type: string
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
                      description: TransferCheck is a check of a transfer that can
                        be overridden.
                      enum:
                      - FSGroup
                      - PodSecurity
                      - Reservation
                      - Audit
                      type: string
                    maxItems: 4
                    type: array
                    x-kubernetes-list-type: set
                  storageClasses:
                    additionalProperties:
                      type: string
                    description: |-
                      storageClasses maps the StorageClass of a PVC to the class of its new volume at the destination. Without an entry,
                      a volume gets the peer's default class, and at home the PVC's own class.
                    maxProperties: 32
                    type: object
                  targetSizes:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      targetSizes maps the name of a PVC, in which * matches any text, to the minimum size of its new volume. The
                      largest match applies. Without one, the new volume is as large as the source.
                    maxProperties: 32
                    type: object
                type: object
              workloads:
                description: workloads selects the workloads to move. Immutable.
                properties:
                  all:
                    description: all selects every workload in the namespace.
                    type: boolean
                  names:
                    description: names selects workloads by kind and name.
                    items:
                      description: WorkloadName identifies a workload in a namespace.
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
                    maxItems: 64
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  selector:
                    description: selector selects workloads by their labels.
                    properties:
                      matchExpressions:
                        description: matchExpressions is a list of label selector
                          requirements. The requirements are ANDed.
                        items:
                          description: |-
                            A label selector requirement is a selector that contains values, a key, and an operator that
                            relates the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector
                                applies to.
                              type: string
                            operator:
                              description: |-
                                operator represents a key's relationship to a set of values.
                                Valid operators are In, NotIn, Exists and DoesNotExist.
                              type: string
                            values:
                              description: |-
                                values is an array of string values. If the operator is In or NotIn,
                                the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                the values array must be empty. This array is replaced during a strategic
                                merge patch.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: |-
                          matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                          map is equivalent to an element of matchExpressions, whose key field is "key", the
                          operator is "In", and the values array contains only "value". The requirements are ANDed.
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                type: object
                x-kubernetes-validations:
                - message: set exactly one of names, selector and all
                  rule: '(has(self.names) ? 1 : 0) + (has(self.selector) ? 1 : 0)
                    + (has(self.all) && self.all ? 1 : 0) == 1'
            required:
            - to
            - workloads
            type: object
            x-kubernetes-validations:
            - message: 'workloads and to are immutable: create another Migration'
              rule: self.workloads == oldSelf.workloads && self.to == oldSelf.to
            - message: 'rollback cannot be unset: create another Migration'
              rule: '!(has(oldSelf.rollback) && oldSelf.rollback) || (has(self.rollback)
                && self.rollback)'
            - message: 'volumes cannot be added or removed: create another Migration'
              rule: has(self.volumes) == has(oldSelf.volumes)
          status:
            default:
              observedGeneration: -1
            description: status is the observed state of the migration. Read-only.
            properties:
              completionTime:
                description: completionTime is when the Migration reached a final
                  phase.
                format: date-time
                type: string
              conditions:
                description: |-
                  conditions are Ready, Completed, Progressing and GateHolds, and Stalled once the Migration is refused or rolled back.
                  Two more are present only while they are False:
                  Readable, if a field cannot be parsed, which pauses the Migration, and Reachable, if a load balancer or a network
                  policy cuts off the pods in the peer.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              detail:
                description: detail is message without the leading phase and current
                  step, for clients that show phase and step themselves.
                type: string
              message:
                description: message describes what the Migration is doing or waiting
                  for, or why it ended.
                type: string
              mostMoved:
                description: mostMoved is the highest number of Ready pods that the
                  destination has had in this step.
                format: int32
                type: integer
              moved:
                description: 'moved is the number of pods at the destination and the
                  total, for display: "5/10".'
                type: string
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  this status is based on.
                format: int64
                type: integer
              phase:
                description: phase is Pending, Moving, Gating, Paused, RollingBack,
                  Refused, RolledBack or Completed.
                type: string
              progressTime:
                description: |-
                  progressTime is when mostMoved last increased, or a transfer last advanced. stepTimeout is measured from this time
                  or from stepTime, whichever is later.
                format: date-time
                type: string
              readyTime:
                description: readyTime is when all pods of this step became Ready.
                  It is unset while any of them is not.
                format: date-time
                type: string
              releaseIgnored:
                description: |-
                  releaseIgnored is true if spec.volumes.release was set before the rollback ended, and so does not apply to the disks
                  that are retained now. To release those, unset it, and set it again once this field is false.
                type: boolean
              share:
                description: |-
                  share is the percentage of each workload's pods that should currently run at the destination. New pods are placed
                  accordingly.
                format: int32
                type: integer
              startTime:
                description: startTime is when the Migration started.
                format: date-time
                type: string
              step:
                description: step is the number of the current step, starting at 1.
                format: int32
                type: integer
              stepTime:
                description: stepTime is when the current step started.
                format: date-time
                type: string
              to:
                description: to is the name of the destination peer, or "home".
                type: string
              transfers:
                description: transfers lists the Migration's VolumeTransfers, oldest
                  first. Of more than 50, finished ones are left out first.
                items:
                  description: MigratedVolumes is the state of one VolumeTransfer
                    of a Migration.
                  properties:
                    audit:
                      description: |-
                        audit is Required, Running, Passed or Failed if the final round skipped files, and empty otherwise. The release
                        reads the retained disks in full, and keeps them unless they match the digest.
                      type: string
                    commitTime:
                      description: commitTime is when the copy at the destination
                        became the current one. The retained disks have no later writes.
                      format: date-time
                      type: string
                    message:
                      description: message describes what the transfer is doing or
                        waiting for, or why it was aborted.
                      type: string
                    method:
                      description: method is the method of the transfer, unless that
                        is Copy.
                      enum:
                      - Copy
                      - OverwriteRetained
                      - DiscardWrites
                      type: string
                    name:
                      description: name is the name of the VolumeTransfer.
                      type: string
                    phase:
                      description: |-
                        phase is Preparing, Copying, Stopping, Fencing, Finalizing, Switching, Completed, Releasing, Released, Aborting or
                        Aborted. From Switching on, the copy at the destination is the current one.
                      type: string
                    progress:
                      description: progress is the progress of the copy.
                      properties:
                        bytesPerSecond:
                          description: bytesPerSecond is the recent rate of copiedBytes.
                          format: int64
                          type: integer
                        copiedBytes:
                          description: copiedBytes is how much of totalBytes this
                            round has copied or found unchanged.
                          format: int64
                          type: integer
                        predictedDowntimeSeconds:
                          description: |-
                            predictedDowntimeSeconds is the estimated duration of the final copy, without the time that the pod takes to stop
                            and start. It is 0 while unknown.
                          format: int64
                          type: integer
                        readsAll:
                          description: readsAll is true if finalCopy is Changed, but
                            a volume is read in full because it is neither ext4 nor
                            xfs.
                          type: boolean
                        remainingSeconds:
                          description: remainingSeconds is the estimated time until
                            the end of this round.
                          format: int64
                          type: integer
                        round:
                          description: round is the number of the current round, starting
                            at 1. Each round sends what has changed.
                          format: int32
                          type: integer
                        sentBytes:
                          description: sentBytes is the amount of data that all rounds
                            have sent.
                          format: int64
                          type: integer
                        skippedBytes:
                          description: |-
                            skippedBytes is how much data the last complete round did not read, because finalCopy is Changed and the files
                            were proved unchanged.
                          format: int64
                          type: integer
                        totalBytes:
                          description: totalBytes is the amount of data at the source,
                            not counting the holes of sparse files.
                          format: int64
                          type: integer
                      type: object
                    progressTime:
                      description: 'progressTime is when the transfer last advanced:
                        it entered a phase, or a copy that it waits for made progress.'
                      format: date-time
                      type: string
                    pvcs:
                      description: pvcs lists the names of its PVCs.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    reason:
                      description: reason is the cause of an abort, or of a wait,
                        in CamelCase.
                      type: string
                    reverts:
                      description: reverts is the name of the VolumeTransfer whose
                        retained disks this one returns to, if any.
                      type: string
                    stopTime:
                      description: stopTime is when the pod was evicted.
                      format: date-time
                      type: string
                    to:
                      description: to is the name of the destination peer, or empty
                        for home.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              unpeered:
                description: |-
                  unpeered lists the peers of this Migration that this cluster no longer borrows from. New pods that would go there
                  follow their OffloadPolicy instead.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              workloads:
                description: workloads lists the workloads that were selected when
                  the Migration started.
                items:
                  description: MigratedWorkload is a workload that a Migration moves.
                  properties:
                    from:
                      description: |-
                        from is the peer where the workload's pods ran when the Migration started, or empty for home. A rollback moves
                        them back there.
                      type: string
                    kind:
                      description: kind is the kind of the workload.
                      enum:
                      - Deployment
                      - StatefulSet
                      - CronJob
                      type: string
                    moved:
                      description: moved is the number of its pods that are Ready
                        at the destination.
                      format: int32
                      type: integer
                    name:
                      description: name is the name of the workload.
                      maxLength: 253
                      minLength: 1
                      type: string
                    replicas:
                      description: replicas is the workload's desired number of pods.
                      format: int32
                      type: integer
                    transferAttempt:
                      description: |-
                        transferAttempt is the number with which the names of the workload's current VolumeTransfers end. Those with another
                        number are aborted, unless they are committed.
                      format: int32
                      type: integer
                  required:
                  - kind
                  - name
                  type: object
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
