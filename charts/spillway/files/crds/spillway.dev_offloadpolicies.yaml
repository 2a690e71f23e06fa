---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.22.0
  name: offloadpolicies.spillway.dev
spec:
  group: spillway.dev
  names:
    categories:
    - spillway
    kind: OffloadPolicy
    listKind: OffloadPolicyList
    plural: offloadpolicies
    shortNames:
    - swo
    singular: offloadpolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .spec.when
      name: When
      type: string
    - jsonPath: .status.conditions[?(@.type=="Fits")].status
      name: Fits
      type: string
    - jsonPath: .status.remotePods
      name: Remote
      type: integer
    - jsonPath: .status.misfitCount
      name: Misfits
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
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
          OffloadPolicy specifies which pods of its namespace run in peers, in which peers, and how. It enables offloading for
          the namespace, like the label spillway.dev/offload=enabled. The label values disabled and services override all
          policies.

          The policies of a namespace are evaluated in name order, and the first whose podSelector matches a pod applies to it.
          For a pod that matches none, only the namespace's label applies.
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
            description: spec is the desired state of the policy.
            properties:
              burst:
                description: |-
                  burst specifies when pods overflow to peers and when they return. It requires when: Burst. If unset, the defaults
                  of its fields apply.
                properties:
                  after:
                    description: |-
                      after is how long a pod must be unschedulable at home before it overflows, and how long it waits for one peer
                      before the next is tried. Pods that wait for a scheduling gate, a quota or a PVC do not overflow. Defaults to
                      10s.
                    type: string
                    x-kubernetes-validations:
                    - message: after must be a duration such as 30s, 10m or 1h30m,
                        and not negative
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) >= duration('0s')
                  autoscalerWait:
                    description: |-
                      autoscalerWait is how long Spillway waits for the autoscaler (First), or the autoscaler for Spillway (Last).
                      Defaults to 2m.
                    type: string
                    x-kubernetes-validations:
                    - message: autoscalerWait must be a duration such as 30s, 10m
                        or 1h30m, and not negative
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) >= duration('0s')
                  choose:
                    default: InOrder
                    description: |-
                      choose selects one of the peers that have capacity for a pod. InOrder: the first in spec.peers. Weighted: in
                      proportion to their weights. Both use the peer's pool that the pod's preferred node affinity favors, and
                      otherwise the first in borrow.pools. Cheapest: the virtual node with the lowest spillway.dev/price label, which
                      you set in the Peering's borrow.labels or borrow.pools[].labels; nodes without the label come last. Defaults to
                      InOrder.
                    enum:
                    - InOrder
                    - Weighted
                    - Cheapest
                    type: string
                  clusterAutoscaler:
                    default: None
                    description: |-
                      clusterAutoscaler specifies whether a cluster autoscaler at home acts before or after Spillway. None: there is no
                      coordination. First: a pod overflows only after the autoscaler declines to add a node (Event NotTriggerScaleUp),
                      or after autoscalerWait. Last: nodes are added only for pods that fit in no peer. New pods then wait at a
                      scheduling gate, as with a threshold, and go to a peer if home is full. Pods that stay at home ask the
                      autoscaler to wait for autoscalerWait, in case they do not fit after all (annotation
                      cluster-autoscaler.kubernetes.io/pod-scale-up-delay, which Karpenter ignores). Defaults to None.
                    enum:
                    - None
                    - First
                    - Last
                    type: string
                  comeHome:
                    description: comeHome specifies when overflowed pods return home.
                      Within a peer, the most expensive pool empties first.
                    properties:
                      headroomPercent:
                        description: |-
                          headroomPercent is the percentage of home's capacity that must remain free after pods return, so that they do not
                          overflow again soon. `spillway repatriate` ignores it. 0 to 90. If unset, it is 10 until a pod has fit at home for six
                          times stabilization, and then 0.
                        format: int32
                        maximum: 90
                        minimum: 0
                        type: integer
                      maxConcurrent:
                        description: maxConcurrent is the maximum number of pods that
                          move at the same time. At least 1. Defaults to 5.
                        format: int32
                        minimum: 1
                        type: integer
                      stabilization:
                        description: |-
                          stabilization is how long home must have free capacity without interruption before pods return. It doubles each
                          time that a returning pod does not fit after all, and starts again when spillwayd restarts. `spillway repatriate`
                          ignores it. Defaults to 5m.
                        type: string
                        x-kubernetes-validations:
                        - message: stabilization must be a duration such as 30s, 10m
                            or 1h30m, and not negative
                          rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                            && duration(self) >= duration('0s')
                      when:
                        default: Automatic
                        description: |-
                          when is Automatic (as soon as home has capacity) or OnRequest (after `spillway repatriate`). Defaults to
                          Automatic.
                        enum:
                        - Automatic
                        - OnRequest
                        type: string
                    type: object
                  threshold:
                    description: |-
                      threshold limits this policy's pods at home. Pods beyond it overflow immediately, even if home has free capacity.
                      With a threshold, new pods wait at a scheduling gate until Spillway places them, and stay there if it goes down. A
                      pod that it sends to a peer can be bound only there. Pods that cannot run in any peer ignore the threshold.
                      Defaults to no limit.
                    properties:
                      pods:
                        description: pods is the maximum number of pods at home. At
                          least 0.
                        format: int32
                        minimum: 0
                        type: integer
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: requests is the maximum sum of the resource requests
                          of the pods at home.
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: set pods, requests or both
                      rule: has(self.pods) || has(self.requests)
                  together:
                    description: |-
                      together keeps groups of pods in one place. The pods of a group wait at a scheduling gate until the group is
                      complete, and then all stay at home or all go to one pool. Later pods follow the others. A group is taken back
                      only as a whole, while none of its twins has a node. The pods of a PodGroup (scheduling.k8s.io/v1beta1) with a
                      gang policy are always kept together, and are complete with the gang's minCount.
                    properties:
                      label:
                        description: |-
                          label is the key of a pod label. Pods with the same value form a group, for example batch.kubernetes.io/job-name.
                          Pods without the label are placed singly.
                        maxLength: 317
                        type: string
                        x-kubernetes-validations:
                        - message: label must be a label key such as batch.kubernetes.io/job-name
                          rule: self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$')
                      minCount:
                        description: |-
                          minCount is the number of pods with which a group is complete. At least 1. Defaults to the number of pods that
                          the group's Jobs run in parallel, counting only Jobs that already have a pod. A group without a Job is complete
                          at once.
                        format: int32
                        minimum: 1
                        type: integer
                    required:
                    - label
                    type: object
                  wait:
                    description: |-
                      wait specifies when a pod waits for after before it first overflows. Always: every pod does. IfCapacityExpected:
                      only if it could get a node at home, because pods there are terminating or being preempted, or a new node is not
                      Ready yet. Other pods overflow at once, unless clusterAutoscaler is First. Defaults to Always.
                    enum:
                    - Always
                    - IfCapacityExpected
                    type: string
                  zoneSpread:
                    description: |-
                      zoneSpread specifies what happens to topology spread constraints over zones and regions with whenUnsatisfiable:
                      DoNotSchedule. Keep: they are unchanged, so such pods do not overflow. Prefer: they become ScheduleAnyway, at home
                      too. Defaults to Keep.
                    enum:
                    - Keep
                    - Prefer
                    type: string
                type: object
              failurePolicy:
                default: Ignore
                description: |-
                  failurePolicy specifies what happens to new pods of this policy while Spillway is down. Ignore: they are created
                  as if there were no policy, and stay at home unless they tolerate virtual nodes. Fail: their creation is
                  rejected, and their controllers retry. Defaults to Ignore.
                enum:
                - Ignore
                - Fail
                type: string
              misfits:
                default: Keep
                description: |-
                  misfits specifies what happens to pods that run in a peer which this policy or a data residency rule no longer
                  allows. Keep: they keep running, and the status lists them. Evict: Spillway moves a tenth of each workload at a
                  time, within its PodDisruptionBudgets, once an allowed place has capacity. Defaults to Keep.
                enum:
                - Keep
                - Evict
                type: string
              namespace:
                description: |-
                  namespace specifies the name of this namespace in a provider, if the provider allows it
                  (spec.share.namespaceNames of its Peering, or `spillway peer --same-namespaces`). A namespace that already exists
                  there is not renamed. If several policies set this field, the first applies.
                properties:
                  name:
                    description: name is the requested name in the provider. Required
                      if and only if naming is Chosen.
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  naming:
                    description: |-
                      naming selects how the name is formed. Suffixed: the name at home, plus a suffix that identifies the consumer.
                      SameIfFree: the name at home if it is available, otherwise Suffixed. Chosen: the value of name if it is
                      available, otherwise Suffixed.
                    enum:
                    - Suffixed
                    - SameIfFree
                    - Chosen
                    type: string
                required:
                - naming
                type: object
                x-kubernetes-validations:
                - message: name must be set if and only if naming is Chosen
                  rule: (self.naming == 'Chosen') == has(self.name)
              onPeerLost:
                description: |-
                  onPeerLost specifies what happens to pods whose peer is unreachable. It does not apply to pods with a transferred
                  volume.
                properties:
                  action:
                    default: Keep
                    description: |-
                      action is Keep or RecreateAfter. Keep: the pods stay bound to the peer indefinitely. RecreateAfter: after a
                      timeout, Spillway deletes the pods that have a controller, which recreates them elsewhere. The old pods may keep
                      running in the peer until it is reachable again, and then terminate within seconds. Defaults to Keep.
                    enum:
                    - Keep
                    - RecreateAfter
                    type: string
                  after:
                    description: |-
                      after is how long the peer must be unreachable before pods are recreated. It requires action: RecreateAfter. At
                      least 10s, which is how long it takes to detect a lost peer. Defaults to 5m.
                    type: string
                    x-kubernetes-validations:
                    - message: after must be a duration such as 30s, 10m or 1h30m,
                        and at least 10s
                      rule: self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$')
                        && duration(self) >= duration('10s')
                type: object
                x-kubernetes-validations:
                - message: 'after requires action: RecreateAfter'
                  rule: '!has(self.after) || self.action == ''RecreateAfter'''
              peers:
                description: |-
                  peers lists the peers where the pods may run, in order of preference. With when: Always or Allowed, the scheduler
                  weighs that order against its other rules. Defaults to any peer, which when: Burst tries in order of name.
                items:
                  description: PeerChoice selects peers, by name or by the labels
                    of their virtual nodes, and holds the settings for them.
                  properties:
                    maxPods:
                      description: |-
                        maxPods is the maximum number of this policy's pods that overflow to each of these peers. It requires when:
                        Burst. Defaults to no limit.
                      format: int32
                      minimum: 0
                      type: integer
                    maxRequests:
                      additionalProperties:
                        anyOf:
                        - type: integer
                        - type: string
                        pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                        x-kubernetes-int-or-string: true
                      description: |-
                        maxRequests is the maximum sum of the resource requests of this policy's pods that overflow to each of these
                        peers, for example cpu: 40. It requires when: Burst. Defaults to no limit.
                      type: object
                    name:
                      description: name is the name of a Peering. It allows all pools
                        of that peer.
                      maxLength: 40
                      minLength: 1
                      type: string
                    patch:
                      description: patch modifies the twins of pods in these peers.
                      properties:
                        env:
                          additionalProperties:
                            type: string
                          description: |-
                            env sets environment variables in every container, overriding the pod's own. For example, it can redirect pods
                            from a node-local agent at home to a Service in the peer.
                          maxProperties: 32
                          type: object
                        imageMirrors:
                          description: imageMirrors rewrites the twin's images. At
                            most 16. They take precedence over those of the Peering.
                          items:
                            description: ImageMirror replaces the prefix of an image.
                              If several match, the longest prefix applies.
                            properties:
                              prefix:
                                description: |-
                                  prefix is a registry with an optional path, such as registry.corp.internal or docker.io/library. It matches whole
                                  path segments of the image's full name, so docker.io also matches the image nginx.
                                maxLength: 255
                                type: string
                                x-kubernetes-validations:
                                - message: must be a registry with an optional path,
                                    without a scheme, a tag or a trailing slash, such
                                    as registry.example.com/team
                                  rule: self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')
                              replacement:
                                description: replacement replaces prefix, for example
                                  mirror.example.com/corp.
                                maxLength: 255
                                type: string
                                x-kubernetes-validations:
                                - message: must be a registry with an optional path,
                                    without a scheme, a tag or a trailing slash, such
                                    as registry.example.com/team
                                  rule: self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')
                            required:
                            - prefix
                            - replacement
                            type: object
                          maxItems: 16
                          type: array
                          x-kubernetes-list-type: atomic
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: nodeSelector selects nodes of the provider,
                            in addition to the pod's own hardware requirements.
                          maxProperties: 16
                          type: object
                        runtimeClassName:
                          description: runtimeClassName sets the twin's RuntimeClass,
                            overriding that of the pod.
                          maxLength: 253
                          type: string
                        storageClassName:
                          description: |-
                            storageClassName is the provider's StorageClass for the PVCs of this namespace. The annotation
                            spillway.dev/remote-class on a PVC overrides it. If several policies set this field, the first applies.
                          maxLength: 253
                          type: string
                        tolerations:
                          description: tolerations are added to the twin, for taints
                            of the provider's nodes.
                          items:
                            description: |-
                              The pod this Toleration is attached to tolerates any taint that matches
                              the triple <key,value,effect> using the matching operator <operator>.
                            properties:
                              effect:
                                description: |-
                                  Effect indicates the taint effect to match. Empty means match all taint effects.
                                  When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                                type: string
                              key:
                                description: |-
                                  Key is the taint key that the toleration applies to. Empty means match all taint keys.
                                  If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                                type: string
                              operator:
                                description: |-
                                  Operator represents a key's relationship to the value.
                                  Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal.
                                  Exists is equivalent to wildcard for value, so that a pod can
                                  tolerate all taints of a particular category.
                                  Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                                type: string
                              tolerationSeconds:
                                description: |-
                                  TolerationSeconds represents the period of time the toleration (which must be
                                  of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default,
                                  it is not set, which means tolerate the taint forever (do not evict). Zero and
                                  negative values will be treated as 0 (evict immediately) by the system.
                                format: int64
                                type: integer
                              value:
                                description: |-
                                  Value is the taint value the toleration matches to.
                                  If the operator is Exists, the value should be empty, otherwise just a regular string.
                                type: string
                            type: object
                          maxItems: 16
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    selector:
                      description: |-
                        selector selects virtual nodes by their labels, for example spillway.dev/region or a label from the Peering's
                        spec.borrow.labels. If name is also set, both must match.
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
                    weight:
                      description: |-
                        weight is the relative share of overflowing pods that each of these peers receives with burst.choose: Weighted. 1
                        to 1000. Defaults to 1.
                      format: int32
                      maximum: 1000
                      minimum: 1
                      type: integer
                  type: object
                  x-kubernetes-validations:
                  - message: set name, selector or both
                    rule: has(self.name) || has(self.selector)
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              podSelector:
                description: podSelector selects pods in the namespace by their labels.
                  Defaults to all pods.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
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
              reflect:
                description: |-
                  reflect specifies which objects are copied to peers. If the policies of a namespace differ, the setting that
                  copies more applies.
                properties:
                  configMaps:
                    default: Used
                    description: |-
                      configMaps selects the ConfigMaps to copy. Used: those that pods in the peer reference. All: all of them.
                      Defaults to Used.
                    enum:
                    - Used
                    - All
                    type: string
                  ingresses:
                    default: All
                    description: |-
                      ingresses selects the Ingresses to copy, with their TLS Secrets, to providers that serve Ingresses: All or None.
                      Defaults to All.
                    enum:
                    - All
                    - None
                    type: string
                  networkPolicies:
                    default: All
                    description: 'networkPolicies selects the NetworkPolicies to copy:
                      All or None. Defaults to All.'
                    enum:
                    - All
                    - None
                    type: string
                  secrets:
                    default: Used
                    description: |-
                      secrets selects the Secrets to copy. Used: those that pods or Ingresses in the peer reference. All: all of them,
                      except Helm releases and ServiceAccount tokens that no pod mounts. Defaults to Used.
                    enum:
                    - Used
                    - All
                    type: string
                  services:
                    default: All
                    description: 'services selects the Services to copy, with their
                      EndpointSlices: All or None. Defaults to All.'
                    enum:
                    - All
                    - None
                    type: string
                  tokens:
                    default: Used
                    description: |-
                      tokens selects the ServiceAccount tokens that new pods get in the peer. A token is valid for at most one hour.
                      Used: those that the pods mount. None: no tokens, so the pods cannot use the API server at home; those of
                      running pods are not renewed. Defaults to Used.
                    enum:
                    - Used
                    - None
                    type: string
                type: object
              when:
                default: Always
                description: |-
                  when specifies where new pods run. Always: only in peers; pods stay pending if the peers are full. Allowed: at
                  home or in peers, as the scheduler decides. Burst: at home, and in peers while home is full. Never: only at home.
                  For pods that are already running, see misfits. Defaults to Always.
                enum:
                - Always
                - Allowed
                - Burst
                - Never
                type: string
            type: object
            x-kubernetes-validations:
            - message: 'burst requires when: Burst'
              rule: '!has(self.burst) || self.when == ''Burst'''
            - message: 'weight, maxPods and maxRequests require when: Burst'
              rule: self.when == 'Burst' || !has(self.peers) || self.peers.all(p,
                !has(p.weight) && !has(p.maxPods) && !has(p.maxRequests))
          status:
            default:
              observedGeneration: -1
            description: status is the observed state of the policy. Read-only.
            properties:
              conditions:
                description: |-
                  conditions are Ready, Fits and, for when: Burst, Bursting and ComingHome. Bursting is True (Overflowed) while
                  pods are in peers, and otherwise False (AtHome). ComingHome is True (Returning) while pods return, and otherwise
                  False (NothingToReturn, or Held with the cause). Four more are present only while they are False: Readable, if a
                  field cannot be parsed; IdentityKept, if pods in peers lack their cloud role; NetworkPoliciesKept, if a network
                  policy cannot follow its pods; and, for when: Burst, Reachable, if a
                  load balancer or a network policy would cut off the pods in a peer, and PodsPlaced, if the burst is stalled.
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
              misfitCount:
                description: misfitCount is the number of this policy's pods that
                  run in a peer which it does not allow.
                format: int32
                type: integer
              misfits:
                description: misfits lists up to 50 of the pods that misfitCount counts,
                  sorted by name.
                items:
                  description: Misfit is a pod that runs in a peer which its policy
                    does not allow.
                  properties:
                    message:
                      description: message explains why the pod is not allowed there.
                      type: string
                    node:
                      description: node is the virtual node that the pod is bound
                        to.
                      type: string
                    pod:
                      description: pod is the name of the pod.
                      type: string
                  required:
                  - message
                  - node
                  - pod
                  type: object
                maxItems: 50
                type: array
                x-kubernetes-list-map-keys:
                - pod
                x-kubernetes-list-type: map
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  this status is based on.
                format: int64
                type: integer
              remotePods:
                description: remotePods is the number of this policy's pods that are
                  bound to virtual nodes.
                format: int32
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
