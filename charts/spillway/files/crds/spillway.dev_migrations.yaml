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
          Migration moves workloads of its namespace to a peer, or home, in steps. Each step moves its share of every workload,
          waits for the gate, and then goes on, stops or rolls back. While a Migration exists, it decides where new pods of its
          workloads go, also after it has completed. If you delete it, existing pods stay where they are, and OffloadPolicies
          decide about new ones. If two Migrations name one workload, the newer one counts.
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
            description: spec is the wanted state.
            properties:
              allowUnreachable:
                description: |-
                  allowUnreachable lets the Migration begin although its pods would lose traffic in the peer: that of a cloud load
                  balancer that targets pod IPs, or that which Cilium allows by pod labels. It does not restart a refused Migration.
                  Default false.
                type: boolean
              gate:
                description: gate must hold after each step, before the next one begins
                  or the Migration completes.
                properties:
                  http:
                    description: http asks a URL during the soak time.
                    properties:
                      maxErrorPercent:
                        description: maxErrorPercent is how many percent of the requests
                          may fail. Default 1.
                        format: int32
                        maximum: 100
                        minimum: 0
                        type: integer
                      maxP99:
                        description: 'maxP99 is how long 99 percent of the requests
                          may take at most. Default: no limit.'
                        type: string
                        x-kubernetes-validations:
                        - message: maxP99 is a time such as 300ms, 2s or 1m, and not
                            negative
                          rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                            && duration(self) >= duration('0s')
                      url:
                        description: url to ask.
                        maxLength: 2048
                        pattern: ^https?://.+
                        type: string
                    required:
                    - url
                    type: object
                  job:
                    description: job runs after the soak time, and must succeed.
                    properties:
                      fromCronJob:
                        description: fromCronJob is its name.
                        maxLength: 52
                        minLength: 1
                        type: string
                    required:
                    - fromCronJob
                    type: object
                  prometheus:
                    description: prometheus asks a Prometheus API after the soak time.
                    properties:
                      max:
                        description: max is the largest allowed result, a decimal
                          number.
                        pattern: ^-?[0-9]+(\.[0-9]+)?$
                        type: string
                      min:
                        description: min is the smallest allowed result, a decimal
                          number.
                        pattern: ^-?[0-9]+(\.[0-9]+)?$
                        type: string
                      query:
                        description: query in PromQL.
                        maxLength: 4096
                        minLength: 1
                        type: string
                      url:
                        description: url of the server, without /api/v1.
                        maxLength: 2048
                        pattern: ^https?://.+
                        type: string
                    required:
                    - query
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: say min or max
                      rule: has(self.min) || has(self.max)
                  soak:
                    description: soak is how long all pods of the step must be Ready
                      without a break. Default 10s.
                    type: string
                    x-kubernetes-validations:
                    - message: soak is a time such as 30s, 10m or 1h30m, and not negative
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) >= duration('0s')
                type: object
              maxConcurrent:
                description: 'maxConcurrent is how many pods of one workload may move
                  at the same time. Default: a quarter of them.'
                format: int32
                minimum: 1
                type: integer
              onFailure:
                default: Rollback
                description: |-
                  onFailure says what happens if a step or its gate fails. Rollback: everything goes back. Pause: everything stays,
                  until you set paused or rollback. Default Rollback.
                enum:
                - Rollback
                - Pause
                type: string
              paused:
                description: |-
                  paused stops the Migration where it is: pods that are already moving arrive, and no others leave. If a Migration
                  has paused itself, set this to true and to false again to repeat the step.
                type: boolean
              rollback:
                description: 'rollback moves everything back to where it was. You
                  cannot undo it: create another Migration.'
                type: boolean
              stepTimeout:
                description: stepTimeout is how long a step may take without another
                  pod becoming Ready. Default 10m.
                type: string
                x-kubernetes-validations:
                - message: stepTimeout is a time such as 30s, 10m or 1h30m, and not
                    negative
                  rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                    && duration(self) >= duration('0s')
              steps:
                description: |-
                  steps are the percentages of each workload's pods that have moved after each step. They rise to 100. Default:
                  100.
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
                - message: steps rise to 100, for example [10, 50, 100]
                  rule: self[self.size()-1] == 100 && self.isSorted() && self.all(i,
                    self.exists_one(j, j == i))
              to:
                description: to is the destination.
                properties:
                  home:
                    description: home is this cluster.
                    type: boolean
                  peer:
                    description: peer is the name of a Peering.
                    maxLength: 40
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'give peer, or home: true'
                  rule: has(self.peer) != (has(self.home) && self.home)
              workloads:
                description: workloads to move.
                properties:
                  all:
                    description: all workloads of the namespace.
                    type: boolean
                  names:
                    description: names of workloads.
                    items:
                      description: WorkloadName names a workload.
                      properties:
                        kind:
                          description: kind of it.
                          enum:
                          - Deployment
                          - StatefulSet
                          - CronJob
                          type: string
                        name:
                          description: name of it.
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
                - message: 'give names, or selector, or all: true'
                  rule: '(has(self.names) ? 1 : 0) + (has(self.selector) ? 1 : 0)
                    + (has(self.all) && self.all ? 1 : 0) == 1'
            required:
            - to
            - workloads
            type: object
            x-kubernetes-validations:
            - message: 'what is moved and where to cannot be changed: make another
                Migration'
              rule: self.workloads == oldSelf.workloads && self.to == oldSelf.to
            - message: 'a rollback cannot be taken back: make another Migration'
              rule: '!(has(oldSelf.rollback) && oldSelf.rollback) || (has(self.rollback)
                && self.rollback)'
          status:
            default:
              observedGeneration: -1
            description: status is the last known state. Only the controller writes
              it.
            properties:
              completionTime:
                description: completionTime is when it ended.
                format: date-time
                type: string
              conditions:
                description: |-
                  conditions are Ready, Completed, Progressing and GateHolds. Readable is there while a field of the Migration cannot be read.
                  Reachable is present, and False, while a load balancer or a network policy cuts off its pods in the peer.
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
                description: message says what the Migration does or waits for, or
                  why it ended.
                type: string
              mostMoved:
                description: mostMoved is the highest number of Ready pods that the
                  destination has had in this step.
                format: int32
                type: integer
              moved:
                description: 'moved is how many pods run at the destination, of how
                  many, for people: "5/10".'
                type: string
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  this status is about.
                format: int64
                type: integer
              phase:
                description: phase is where it stands.
                type: string
              progressTime:
                description: progressTime is when there were more Ready pods at the
                  destination than ever in this step. stepTimeout counts from then.
                format: date-time
                type: string
              readyTime:
                description: readyTime is since when all pods of this step have been
                  Ready; empty while they are not.
                format: date-time
                type: string
              share:
                description: share is the part of each workload's pods, in percent,
                  that belongs at the destination now. New pods are divided by it.
                format: int32
                type: integer
              startTime:
                description: startTime is when it began.
                format: date-time
                type: string
              step:
                description: step is the number of the step that is being done, from
                  1.
                format: int32
                type: integer
              stepTime:
                description: stepTime is when this step began.
                format: date-time
                type: string
              to:
                description: to is the peer, or home.
                type: string
              unpeered:
                description: unpeered are peers of this Migration that you have un-peered.
                  New pods go where their OffloadPolicy says instead.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              workloads:
                description: workloads that are moved, found when it began.
                items:
                  description: MigratedWorkload is a workload that a Migration moves.
                  properties:
                    from:
                      description: 'from is where its pods were when it began: a peer,
                        or empty for home. A rollback takes them there.'
                      type: string
                    kind:
                      description: kind of it.
                      enum:
                      - Deployment
                      - StatefulSet
                      - CronJob
                      type: string
                    moved:
                      description: moved is how many of its pods run at the destination,
                        Ready.
                      format: int32
                      type: integer
                    name:
                      description: name of it.
                      maxLength: 253
                      minLength: 1
                      type: string
                    replicas:
                      description: replicas it has.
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
