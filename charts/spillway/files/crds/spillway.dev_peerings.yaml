---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.22.0
  name: peerings.spillway.dev
spec:
  group: spillway.dev
  names:
    categories:
    - spillway
    kind: Peering
    listKind: PeeringList
    plural: peerings
    shortNames:
    - swp
    singular: peering
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.nodes[*].name
      name: Nodes
      type: string
    - jsonPath: .status.offer.cpu
      name: Offered-CPU
      priority: 1
      type: string
    - jsonPath: .status.offer.memory
      name: Offered-Memory
      priority: 1
      type: string
    - jsonPath: .spec.clusterID
      name: Cluster
      priority: 1
      type: string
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
          Peering describes this cluster's relationship with one other cluster: which cluster it is, how to reach it, and what
          this cluster borrows from it or shares with it. Each of the two clusters has its own Peering.

          A cluster that borrows is the consumer: it represents the peer as a virtual node and runs pods there. A cluster that
          shares is the provider. A cluster can have both roles.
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
            description: spec is the desired state of the peering.
            properties:
              api:
                description: api specifies how this cluster reaches the peer's API
                  server. Required if borrow is set.
                properties:
                  caBundle:
                    description: |-
                      caBundle is the PEM-encoded CA bundle used to verify the server's certificate. If it is set, the CAs that the peer
                      later publishes in kube-root-ca.crt are trusted too; they are read every 10 minutes, and a change reconnects to the
                      peer once. Defaults to the system's trust roots.
                    format: byte
                    maxLength: 1048576
                    type: string
                  peeringName:
                    description: peeringName is the name of the peer's Peering for
                      this cluster. Its status contains the offer.
                    maxLength: 40
                    minLength: 1
                    type: string
                  rotateAfterDays:
                    description: |-
                      rotateAfterDays is the age in days at which the credential is replaced, 0 to 3650. With 0 it is replaced only on
                      request. The old credential works until this cluster has confirmed the new one. Defaults to 30.
                    format: int32
                    maximum: 3650
                    minimum: 0
                    type: integer
                  secretName:
                    description: |-
                      secretName is the name of the Secret in this cluster's spillway-system namespace that holds an invitation under
                      the key "invitation", or a long-lived credential under the key "token". The controller never writes to it, and
                      keeps the credentials that it receives in the Secret spillway-credential-PEERING.
                    maxLength: 253
                    minLength: 1
                    type: string
                  server:
                    description: |-
                      server is the URL of the peer's API server as seen from this cluster's pods, for example
                      https://203.0.113.7:6443.
                    maxLength: 512
                    type: string
                    x-kubernetes-validations:
                    - message: server must be an https URL, for example https://203.0.113.7:6443
                      rule: isURL(self) && url(self).getScheme() == 'https'
                  tenantNamespace:
                    description: tenantNamespace is the namespace in the peer that
                      holds this cluster's ServiceAccount.
                    maxLength: 63
                    minLength: 1
                    type: string
                  tlsServerName:
                    description: |-
                      tlsServerName is the name used to verify the server's certificate, like tls-server-name in a kubeconfig. It is
                      ignored if via is Tunnel. Defaults to the host of server.
                    maxLength: 253
                    type: string
                  via:
                    default: Direct
                    description: |-
                      via selects the controller's route to the API server. Direct: connect to server. Tunnel: connect through the
                      tunnel to the peer's default/kubernetes Service, so that only the tunnel's port must be open; requires tunnel
                      mode Tunnel. Defaults to Direct.
                    enum:
                    - Direct
                    - Tunnel
                    type: string
                required:
                - peeringName
                - secretName
                - server
                - tenantNamespace
                type: object
              borrow:
                description: 'borrow makes this cluster a consumer: the peer appears
                  in it as a virtual node.'
                properties:
                  acceptUnenforcedPolicies:
                    description: |-
                      acceptUnenforcedPolicies lists up to 256 network policies without which pods may run in this peer. The policies of
                      Calico, Cilium, Antrea and policy.networking.k8s.io do not follow a pod, so a new pod that an unlisted one may select
                      does not go to the peer. An entry is RESOURCE.GROUP/NAMESPACE/NAME, RESOURCE.GROUP/NAME for a cluster-wide policy,
                      RESOURCE.GROUP for a whole kind, or "*" for all. Defaults to none, or to all for a Peering from chart 0.4 or earlier.
                    items:
                      maxLength: 400
                      type: string
                      x-kubernetes-validations:
                      - message: an entry must be * or a policy as spillway explain
                          names it, such as networkpolicies.crd.projectcalico.org/shop/db
                        rule: self.matches('^([*]|[a-z]+policies[.][a-z0-9.]+(/[^/*
                          ]+){0,2})$')
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  dnsZones:
                    description: |-
                      dnsZones lists up to 32 DNS zones, such as corp.internal, that this cluster's DNS resolves for twins. The cluster
                      domains are always excluded. It requires tunnel mode Tunnel. Defaults to none.
                    items:
                      maxLength: 253
                      type: string
                      x-kubernetes-validations:
                      - message: a zone must be a DNS name in lower case, without
                          a wildcard or a trailing dot, such as corp.internal
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  imageMirrors:
                    description: imageMirrors rewrites the images of twins in this
                      peer. At most 16. Those of an OffloadPolicy take precedence.
                    items:
                      description: ImageMirror replaces the prefix of an image. If
                        several match, the longest prefix applies.
                      properties:
                        prefix:
                          description: |-
                            prefix is a registry with an optional path, such as registry.corp.internal or docker.io/library. It matches whole
                            path segments of the image's full name, so docker.io also matches the image nginx.
                          maxLength: 255
                          type: string
                          x-kubernetes-validations:
                          - message: must be a registry with an optional path, without
                              a scheme, a tag or a trailing slash, such as registry.example.com/team
                            rule: self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')
                        replacement:
                          description: replacement replaces prefix, for example mirror.example.com/corp.
                          maxLength: 255
                          type: string
                          x-kubernetes-validations:
                          - message: must be a registry with an optional path, without
                              a scheme, a tag or a trailing slash, such as registry.example.com/team
                            rule: self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')
                      required:
                      - prefix
                      - replacement
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  labels:
                    additionalProperties:
                      type: string
                    description: labels are added to the virtual node, in addition
                      to those that Spillway sets.
                    maxProperties: 64
                    type: object
                  networks:
                    description: |-
                      networks lists up to 32 networks outside this cluster that twins reach through its gateways, under their real
                      addresses. This cluster's pod and Service CIDRs and the addresses of its nodes are always excluded. It requires
                      tunnel mode Tunnel. Defaults to none.
                    items:
                      description: HomeNetwork is a network outside the cluster that
                        twins reach through home.
                      properties:
                        cidr:
                          description: |-
                            cidr is the block of addresses, for example 192.168.77.0/24, or 192.168.77.10/32 for one host. At most a /8 (IPv6:
                            /16).
                          maxLength: 49
                          type: string
                          x-kubernetes-validations:
                          - message: cidr must be a CIDR without host bits, such as
                              192.168.77.0/24, or 192.168.77.10/32 for one host
                            rule: isCIDR(self) && cidr(self) in [cidr(self).masked()]
                        ports:
                          description: ports lists the ports that twins may connect
                            to. 1 to 16 entries.
                          items:
                            description: NetworkPort is a port or a range of ports.
                            properties:
                              endPort:
                                description: endPort is the last port of the range.
                                  Defaults to port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              port:
                                description: port is the port, or the first one of
                                  the range.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              protocol:
                                description: protocol is TCP, UDP or SCTP. Defaults
                                  to TCP.
                                enum:
                                - TCP
                                - UDP
                                - SCTP
                                type: string
                            required:
                            - port
                            type: object
                            x-kubernetes-validations:
                            - message: endPort must not be less than port
                              rule: '!has(self.endPort) || self.endPort >= self.port'
                          maxItems: 16
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - cidr
                      - ports
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  nodeName:
                    description: nodeName is the name of the virtual node. Defaults
                      to "spillway-" followed by the name of the Peering. Immutable.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'nodeName must be a valid node name: a-z, 0-9, - and
                        ., starting and ending with a letter or digit'
                      rule: size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  openPods:
                    description: |-
                      openPods specifies which pods of this cluster the peer can reach by IP, on any port, although no Service selects
                      them. Namespace: those of namespaces in which an OffloadPolicy or a Migration sends pods to this peer, except pods
                      that must stay at home. None: no pod. It applies only to tunnel mode Tunnel. Defaults to Namespace, or to None for a
                      Peering from chart 0.3 or earlier.
                    enum:
                    - Namespace
                    - None
                    type: string
                  openPorts:
                    description: |-
                      openPorts specifies on which ports pods in the peer can reach the endpoints of this cluster's Services. Service:
                      the Service's ports, or every port for a headless Service. All: every port. It applies only to tunnel mode Tunnel.
                      Defaults to Service, or to All for a Peering from the first build of chart 0.2.
                    enum:
                    - Service
                    - All
                    type: string
                  openServices:
                    description: |-
                      openServices specifies which namespaces' Services are copied to the peer and reachable from it. Allowed: namespaces
                      that may run pods in this peer, and those labeled spillway.dev/offload=services. All: also namespaces that may run
                      pods only in other peers, as long as this peer runs or may run pods of this cluster. Defaults to Allowed, or to All
                      for a Peering from chart 0.2.
                    enum:
                    - Allowed
                    - All
                    type: string
                  pools:
                    description: |-
                      pools lists the provider's pools that this cluster uses, in order of preference. The first is represented by the
                      node nodeName, and each other one by a node named NODENAME.POOL. If there are several, each node also has the taint
                      spillway.dev/pool=POOL. At most 16. Defaults to the provider's first pool, if it has any.
                    items:
                      description: BorrowedPool specifies how one of the provider's
                        pools appears in the consumer.
                      properties:
                        labels:
                          additionalProperties:
                            type: string
                          description: |-
                            labels are added to the pool's virtual node, and override borrow.labels. Use them for what pods select, such as a
                            GPU model, and for spillway.dev/price.
                          maxProperties: 64
                          type: object
                        name:
                          description: name is the name of a pool in the provider's
                            share.pools.
                          maxLength: 13
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        prices:
                          description: |-
                            prices apply to the pods in this pool. A price that is not set defaults to that of borrow.prices, if the currency is
                            the same.
                          properties:
                            cpuHour:
                              description: cpuHour is the price of one CPU for one
                                hour.
                              maxLength: 32
                              type: string
                              x-kubernetes-validations:
                              - message: a price must be a decimal number with a point
                                  and without a unit, such as "0.04"
                                rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                            currency:
                              description: currency is the ISO 4217 code of the prices,
                                such as USD or EUR. Amounts in different currencies
                                are never added.
                              maxLength: 16
                              type: string
                              x-kubernetes-validations:
                              - message: currency must be three capital letters, such
                                  as USD or EUR
                                rule: self.matches('^[A-Z]{3}$')
                            gibHour:
                              description: gibHour is the price of one GiB of memory
                                for one hour.
                              maxLength: 32
                              type: string
                              x-kubernetes-validations:
                              - message: a price must be a decimal number with a point
                                  and without a unit, such as "0.04"
                                rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                            gpuHour:
                              description: |-
                                gpuHour is the price of one GPU for one hour. A GPU is one unit of an extended resource named VENDOR/gpu, such as
                                nvidia.com/gpu, or gpu.intel.com/i915 or gpu.intel.com/xe.
                              maxLength: 32
                              type: string
                              x-kubernetes-validations:
                              - message: a price must be a decimal number with a point
                                  and without a unit, such as "0.04"
                                rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                          required:
                          - currency
                          type: object
                        taints:
                          description: |-
                            taints are added to the pool's virtual node with the effect NoSchedule, as KEY or KEY=VALUE. The node also has
                            those of the provider's taints whose key is an extended resource of the pool, such as nvidia.com/gpu.
                          items:
                            maxLength: 381
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: set
                          x-kubernetes-validations:
                          - message: taints must have the form KEY or KEY=VALUE, without
                              an effect, for example kubernetes.io/arch=arm64
                            rule: self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))
                          - message: 'taints in spillway.dev/ and node.kubernetes.io/
                              are reserved for Spillway and Kubernetes: remove them'
                            rule: self.all(t, !t.startsWith('spillway.dev/') && !t.startsWith('node.kubernetes.io/'))
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'at most 16 pools can be borrowed: remove some'
                      rule: size(self) <= 16
                  prices:
                    description: prices apply to all pods in this peer, unless their
                      pool has its own. Without prices, the cost is unknown.
                    properties:
                      cpuHour:
                        description: cpuHour is the price of one CPU for one hour.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: a price must be a decimal number with a point and
                            without a unit, such as "0.04"
                          rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                      currency:
                        description: currency is the ISO 4217 code of the prices,
                          such as USD or EUR. Amounts in different currencies are
                          never added.
                        maxLength: 16
                        type: string
                        x-kubernetes-validations:
                        - message: currency must be three capital letters, such as
                            USD or EUR
                          rule: self.matches('^[A-Z]{3}$')
                      gibHour:
                        description: gibHour is the price of one GiB of memory for
                          one hour.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: a price must be a decimal number with a point and
                            without a unit, such as "0.04"
                          rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                      gpuHour:
                        description: |-
                          gpuHour is the price of one GPU for one hour. A GPU is one unit of an extended resource named VENDOR/gpu, such as
                          nvidia.com/gpu, or gpu.intel.com/i915 or gpu.intel.com/xe.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: a price must be a decimal number with a point and
                            without a unit, such as "0.04"
                          rule: self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')
                    required:
                    - currency
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .nodeName
                  message: 'nodeName is immutable, because pods may be bound to the
                    node: delete the Peering and peer again'
                  rule: '(has(self.nodeName) ? self.nodeName : "") == (has(oldSelf.nodeName)
                    ? oldSelf.nodeName : "")'
                - fieldPath: .pools
                  message: 'the node name NODENAME.POOL must have at most 63 characters:
                    use shorter pool names, or peer again with a shorter nodeName'
                  rule: '!has(self.nodeName) || !has(self.pools) || self.pools.all(p,
                    p.name == self.pools[0].name || size(self.nodeName) + size(p.name)
                    < 63)'
              clusterID:
                description: |-
                  clusterID identifies the peer. It is the value of the peer's ClusterProperty cluster.clusterset.k8s.io (KEP-2149)
                  if that exists, otherwise the UID of its kube-system namespace. Required with borrow. If a provider leaves it
                  unset, the controller sets it to the ID of the cluster that redeems the invitation. Immutable once set.
                maxLength: 63
                minLength: 1
                pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: 'clusterID is immutable: delete the Peering and peer again'
                  rule: self == oldSelf
              services:
                description: |-
                  services specifies which exported Services (multicluster.x-k8s.io) the two clusters exchange. It requires tunnel
                  mode Tunnel, and must also be set in the peer's Peering for this cluster. If unset, none are exchanged.
                properties:
                  maxImports:
                    description: |-
                      maxImports is the maximum number of Services imported from the peer, 1 to 5000. Each import that is not headless
                      uses a ClusterIP. Lowering the limit keeps existing imports. Exports beyond it are rejected, which the
                      ServicesExchanged condition reports. Defaults to 1000.
                    format: int32
                    maximum: 5000
                    minimum: 1
                    type: integer
                  namespaces:
                    description: |-
                      namespaces lists the namespaces in which Services are exported to the peer and imported from it. "*" matches
                      every namespace whose name does not start with kube-, spillway- or openshift.
                    items:
                      maxLength: 63
                      pattern: ^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  networkNamespaces:
                    description: |-
                      networkNamespaces lists namespaces of the provider whose pods may use the consumer's borrow.networks, as twins do.
                      Both Peerings must list a namespace. spillway handover adds those that it hands over.
                    items:
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - namespaces
                type: object
              share:
                description: 'share makes this cluster a provider: the peer may run
                  pods in it, within these limits.'
                properties:
                  cniAnnotations:
                    description: |-
                      cniAnnotations specifies whether the tenant may set the pod annotations of network plugins, such as Calico's IP pools
                      or Multus' networks. Set Allowed if this cluster's admission adds them to new pods, or if a consumer with chart 0.4
                      or older copies its own. Defaults to Refused, or to Allowed for a tenant from chart 0.4 or older.
                    enum:
                    - Refused
                    - Allowed
                    type: string
                  disruptionProtection:
                    description: |-
                      disruptionProtection specifies where the tenant's pods are protected from autoscalers and drains like this cluster's
                      own: by PodDisruptionBudgets, by the annotations do-not-disrupt and safe-to-evict, and by the cluster autoscaler's
                      rules for bare pods and local storage. This can delay consolidation and drift without a limit; holdDrainsSeconds
                      limits how long it delays a drain. GrowingPools: in pools that grow. All: on all nodes. JobsOnly: only the
                      annotations of Jobs' pods in pools that grow. None: nowhere. Defaults to GrowingPools, or to JobsOnly for a tenant
                      from chart 0.3 or older.
                    enum:
                    - None
                    - JobsOnly
                    - GrowingPools
                    - All
                    type: string
                  endpointCIDRs:
                    description: |-
                      endpointCIDRs lists the private CIDRs that the tenant's EndpointSlices may point to, in addition to those of the
                      tunnel. If set, other private addresses are rejected. With tunnel mode External, list the consumer's pod CIDRs.
                      Defaults to none.
                    items:
                      maxLength: 49
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: endpointCIDRs must be CIDRs such as 10.101.0.0/16
                      rule: self.all(c, isCIDR(c))
                  enforceTerms:
                    description: |-
                      enforceTerms specifies whether this cluster rejects tenant pods that violate priorityClassName, nodeSelector,
                      maxGracePeriodSeconds, tolerableTaints, cniAnnotations or volumes. Consumers with the first build of chart 0.2
                      ignore these fields, so all their new pods would be rejected. Defaults to true. For a tenant from that build,
                      defaults to false until its pods comply.
                    type: boolean
                  holdDrainsSeconds:
                    description: |-
                      holdDrainsSeconds is how long the tenant's pods may hold a node, in seconds since it was cordoned, or tainted by
                      Karpenter or the cluster autoscaler. After that, PodDisruptionBudgets and annotations no longer protect the pods on
                      that node, and their grace periods are capped at this value or 30 s, whichever is longer. If it is set, the tenant's
                      budgets apply on all nodes, regardless of disruptionProtection. Where they apply nowhere, Spillway deletes every
                      budget in the tenant's namespaces, including your own. At least 1. Defaults to 3600, or to no limit for a tenant
                      from chart 0.3 or older while disruptionProtection is unset.
                    format: int64
                    minimum: 1
                    type: integer
                  ingressAnnotations:
                    description: |-
                      ingressAnnotations lists the annotations that the tenant's Ingresses may have, as NAME or PREFIX*, for example
                      nginx.ingress.kubernetes.io/*. Many controllers act on such annotations, including DNS and certificate
                      controllers. Defaults to any annotation.
                    items:
                      maxLength: 317
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: ingressAnnotations must be keys or prefixes such as
                        example.com/name or example.com/*
                      rule: self.all(a, a.matches('^[a-zA-Z0-9][-a-zA-Z0-9_./]*[*]?$'))
                  ingressClassName:
                    description: |-
                      ingressClassName is the IngressClass that serves the tenant's Ingresses. The Ingresses of its offloaded
                      namespaces are copied with their TLS Secrets, and can use no other class. The class must serve any host that the
                      tenant uses. Label the ingress controller's namespace with spillway.dev/ingress-controller=CLASS, so that it can
                      reach the tenant's pods in both clusters. If empty (the default), no Ingresses are copied.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'ingressClassName must be a valid IngressClass name:
                        a-z, 0-9, - and ., starting and ending with a letter or digit'
                      rule: size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  ingressEndpoints:
                    description: |-
                      ingressEndpoints restricts the addresses in the tenant's EndpointSlices if ingressClassName is set, because your
                      ingress controller connects to them from inside this cluster. Restricted: only the tenant's cluster through the
                      tunnel, endpointCIDRs and public addresses, and no DNS names. Any: also DNS names and, if there is neither a tunnel
                      nor endpointCIDRs, any address. Defaults to Restricted, or to Any for a tenant from chart 0.2.
                    enum:
                    - Restricted
                    - Any
                    type: string
                  ingressExternalNames:
                    description: |-
                      ingressExternalNames specifies whether the tenant's Ingresses may use ExternalName Services as backends. Your
                      ingress controller may resolve such a name to one of your own Services. Refused: rules with such a backend are not
                      copied; the tenant's pods can still use these Services. Allowed: they are copied. Defaults to Refused, or to
                      Allowed for a tenant from the first build of chart 0.2.
                    enum:
                    - Refused
                    - Allowed
                    type: string
                  ingressHosts:
                    description: |-
                      ingressHosts lists the hosts that the tenant's Ingresses may use, as HOST or *.DOMAIN. If set, every rule must
                      have a host. Defaults to any host.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: ingressHosts must be host names such as shop.example.com
                        or *.example.com
                      rule: self.all(h, h.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))
                  maxGracePeriodSeconds:
                    description: |-
                      maxGracePeriodSeconds is the maximum termination grace period of the tenant's pods, in seconds, so that node drains
                      finish. At least 1. Defaults to no limit, except that the pods get at most an hour when the tenant is removed.
                    format: int64
                    minimum: 1
                    type: integer
                  maxNamespaces:
                    description: |-
                      maxNamespaces is the maximum number of namespaces that the tenant may have. Lowering it keeps existing namespaces.
                      At least 1; values above 4000 count as 4000. Defaults to 1000, or to 4000 for a tenant from chart 0.2.
                    format: int32
                    minimum: 1
                    type: integer
                  namespaceNames:
                    default: Suffixed
                    description: |-
                      namespaceNames specifies how the tenant's namespaces are named in this cluster. Suffixed: the name at home,
                      plus a suffix that identifies the consumer. SameIfFree: the name at home if it is available, so that
                      SERVICE.NAMESPACE.svc.cluster.local is the same in both clusters; the tenant can then take names that you may
                      want later. Names that Kubernetes or Spillway reserve are never used, and existing namespaces are not renamed.
                      Defaults to Suffixed.
                    enum:
                    - Suffixed
                    - SameIfFree
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: |-
                      nodeSelector selects the offered nodes by their labels. The tenant's pods run only on these nodes. Defaults to
                      all schedulable nodes.
                    maxProperties: 64
                    type: object
                  percent:
                    default: 100
                    description: |-
                      percent is the percentage of the selected nodes' free capacity that the tenant may use. Free capacity is
                      allocatable minus the requests of all pods that are not the tenant's. 1 to 100. Defaults to 100.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  podSecurity:
                    default: baseline
                    description: podSecurity is the Pod Security Standard enforced
                      in the tenant's namespaces. Defaults to baseline.
                    enum:
                    - privileged
                    - baseline
                    - restricted
                    type: string
                  pools:
                    description: |-
                      pools divides the offered nodes into groups that the consumer sees as separate virtual nodes, and that can grow on
                      demand. Nodes that no pool selects are not offered. percent applies to each pool that does not grow, and resources
                      to all pools together. A consumer that names no pools gets the first. At most 16. Defaults to none.
                    items:
                      description: SharedPool is a group of similar nodes that a provider
                        offers separately.
                      properties:
                        grows:
                          description: |-
                            grows states that an autoscaler adds nodes to the pool, and lets the tenant's pods trigger it. By default, those
                            pods have the PriorityClass spillway-tenant-scale-up (-10), which the cluster autoscaler does not ignore. If
                            unset, only the free capacity of existing nodes is offered.
                          properties:
                            nodeSize:
                              additionalProperties:
                                anyOf:
                                - type: integer
                                - type: string
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                x-kubernetes-int-or-string: true
                              description: |-
                                nodeSize is what the largest new node has free for one pod, after its DaemonSets. It must list cpu and memory, and
                                must not exceed upTo. Other resources default to their value in upTo.
                              maxProperties: 32
                              type: object
                            startsWithin:
                              description: |-
                                startsWithin is how long a pod waits for a new node. After that, the pool is exhausted for five minutes, and
                                gets a pod that needs a new node only if no other place has capacity. The cause is not examined, so a pod that is
                                unschedulable for its volume or affinity also exhausts the pool, once. 1s to 1h. Defaults to 10m.
                              maxLength: 32
                              type: string
                              x-kubernetes-validations:
                              - message: startsWithin must be a duration from 1s to
                                  1h, such as 90s or 10m
                                rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+$')
                                  && duration(self) >= duration('1s') && duration(self)
                                  <= duration('1h')
                            upTo:
                              additionalProperties:
                                anyOf:
                                - type: integer
                                - type: string
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                x-kubernetes-int-or-string: true
                              description: |-
                                upTo is the pool's offer: the maximum sum of the requests of the tenant's pods in it. It must list cpu and memory.
                                Extended resources that are not listed are not offered. pods defaults to 10 for each CPU, and at least 110.
                                ephemeral-storage defaults to 100Ti. At most 16 resources, each from 0 to 256Ti.
                              maxProperties: 32
                              type: object
                          required:
                          - nodeSize
                          - upTo
                          type: object
                          x-kubernetes-validations:
                          - message: 'upTo must list cpu and memory, for example {cpu:
                              64, memory: 256Gi}'
                            rule: '''cpu'' in self.upTo && ''memory'' in self.upTo'
                          - message: 'nodeSize must list cpu and memory, for example
                              {cpu: 15, memory: 60Gi}'
                            rule: '''cpu'' in self.nodeSize && ''memory'' in self.nodeSize'
                          - message: upTo and nodeSize must each list at most 16 resources
                            rule: size(self.upTo) <= 16 && size(self.nodeSize) <=
                              16
                          - message: upTo and nodeSize must not have negative values
                            rule: 'self.upTo.all(r, type(self.upTo[r]) == int ? self.upTo[r]
                              >= 0 : self.upTo[r] < ''-'' || self.upTo[r] >= ''.'')
                              && self.nodeSize.all(r, type(self.nodeSize[r]) == int
                              ? self.nodeSize[r] >= 0 : self.nodeSize[r] < ''-'' ||
                              self.nodeSize[r] >= ''.'')'
                          - message: 'nodeSize lists a resource that upTo does not:
                              add it to upTo'
                            rule: self.nodeSize.all(r, r in self.upTo || r == 'pods'
                              || r == 'ephemeral-storage')
                          - message: 'nodeSize must not exceed upTo: lower nodeSize
                              or raise upTo'
                            rule: self.nodeSize.all(r, !(r in self.upTo) || type(self.nodeSize[r])
                              != int || type(self.upTo[r]) != int || int(self.nodeSize[r])
                              <= int(self.upTo[r]))
                        name:
                          description: name identifies the pool. It has at most 13
                            characters, because it becomes part of a node name.
                          maxLength: 13
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: |-
                            nodeSelector selects the pool's nodes by their labels, in addition to share.nodeSelector. A node belongs to the
                            first pool that selects it and lists its taints. The pool's pods get this selector, so an autoscaler must know
                            these labels.
                          maxProperties: 16
                          type: object
                          x-kubernetes-validations:
                          - message: 'nodeSelector must not be empty: name a label
                              of the pool''s nodes, or kubernetes.io/os: linux for
                              all nodes'
                            rule: size(self) > 0
                        taints:
                          description: |-
                            taints lists the taints of the pool's nodes, as KEY (any value) or KEY=VALUE. Such nodes count towards the pool's
                            offer, and its pods tolerate them. Defaults to none.
                          items:
                            maxLength: 381
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: set
                          x-kubernetes-validations:
                          - message: taints must have the form KEY or KEY=VALUE, without
                              an effect, for example nvidia.com/gpu
                            rule: self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))
                          - message: 'taints in spillway.dev/ and node.kubernetes.io/
                              are reserved for Spillway and Kubernetes: remove them'
                            rule: self.all(t, !t.startsWith('spillway.dev/') && !t.startsWith('node.kubernetes.io/'))
                      required:
                      - name
                      - nodeSelector
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'a share has at most 16 pools: merge similar pools,
                        or remove some'
                      rule: size(self) <= 16
                  priorityClassName:
                    description: |-
                      priorityClassName is the PriorityClass of the tenant's pods. With a negative value, this cluster's pods, whose
                      default priority is 0, are scheduled first and can preempt them. A cluster autoscaler adds nodes for the tenant's
                      pods only if the value is at least -10. With pools, such a class applies only to those that grow, and a lower one
                      only to the others. A class with the value 0 and preemptionPolicy Never, such as spillway-tenant-trusted, applies to
                      all pools. Other classes are refused. Defaults to spillway-tenant (-1000000), and for pools that grow to
                      spillway-tenant-scale-up (-10). All three are installed with Spillway.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'priorityClassName must be a valid PriorityClass name:
                        a-z, 0-9, - and ., starting and ending with a letter or digit'
                      rule: size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  resources:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      resources caps the tenant's total requests, regardless of free capacity. Resources that are not listed are not
                      capped. "storage" caps the requests of the tenant's PVCs. If CPU or memory is capped, containers that do not
                      request it get a default request of a tenth of the cap, at most 100m and 128Mi, so that they count too.
                    type: object
                  revoked:
                    description: |-
                      revoked ends the tenant's access to the API server, withdraws its invitation and closes the tunnel, even if this
                      cluster also borrows from the peer. Its pods keep running, and its namespaces and volumes are kept. Unsetting it
                      restores access with the same credential. Defaults to false.
                    type: boolean
                  tokenRenewal:
                    description: |-
                      tokenRenewal specifies what can request the tenant's one-hour tokens. Credential: only its long-lived credential,
                      so that a stolen token expires. Any: also such a token, so a stolen one can be renewed until you discard the
                      credential; a rotation does not end it. Consumers with chart 0.2 try the token first; with Credential they keep
                      working, but are slower for 12 minutes of each hour. Defaults to Credential. For a tenant from chart 0.2, defaults
                      to Any until its consumer is upgraded.
                    enum:
                    - Credential
                    - Any
                    type: string
                  tolerableTaints:
                    description: |-
                      tolerableTaints lists the node taints that the tenant's pods may tolerate, as KEY (any value) or KEY=VALUE. Pods
                      get such tolerations from the patch of an OffloadPolicy, or from this cluster's admission. Nodes with these
                      taints do not count towards the offer. Defaults to none. The not-ready, unreachable and memory-pressure taints
                      may always be tolerated, and so may kubernetes.io/arch=amd64.
                    items:
                      maxLength: 381
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: tolerableTaints must have the form KEY or KEY=VALUE,
                        without an effect, for example dedicated=tenants
                      rule: self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))
                  volumes:
                    description: |-
                      volumes specifies which volume types the tenant's pods may mount. Portable: those that Kubernetes provides, such as
                      ConfigMaps, Secrets, PVCs and emptyDir, and inline CSI volumes. Any: also those that the node mounts from a server
                      named in the pod, such as NFS and iSCSI, using the node's access to your network. Defaults to Portable, or to Any
                      for a tenant from the first build of chart 0.2.
                    enum:
                    - Portable
                    - Any
                    type: string
                type: object
              tunnel:
                description: tunnel specifies how the pod networks of the two clusters
                  are connected. If unset, they are not (mode Off).
                properties:
                  acceptedRanges:
                    description: |-
                      acceptedRanges lists the peer's pod CIDRs that this cluster may route to the peer without translation, for
                      example 10.101.0.0/16. `spillway peer` adds those that are unused here. Any other CIDR gets an alias, as does one
                      that overlaps a CIDR of this cluster or of another peer, or a route of a node. A CIDR keeps its alias if you accept
                      it later. Defaults to none.
                    items:
                      maxLength: 49
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  aliases:
                    description: |-
                      aliases maps each CIDR of the peer to the CIDR under which this cluster sees it. The controller adds the entries.
                      If a CIDR needs no translation (see acceptedRanges), `as` equals `range`; otherwise `as` is allocated from the
                      chart's network.aliasPools. Node and API server addresses are always translated. An entry is kept as long as the
                      peer has the CIDR and the alias overlaps no CIDR or node route of this cluster. Entries that you set are never
                      changed, and their aliases may overlap node routes. No traffic is sent to a CIDR without an entry.
                    items:
                      description: Alias maps a CIDR one-to-one to another of the
                        same size, preserving the host bits.
                      properties:
                        as:
                          description: as is the CIDR under which the other cluster
                            sees range.
                          maxLength: 49
                          type: string
                        range:
                          description: range is the real CIDR, in the cluster that
                            owns it.
                          maxLength: 49
                          type: string
                      required:
                      - as
                      - range
                      type: object
                      x-kubernetes-validations:
                      - message: range and as must be CIDRs of the same size and IP
                          family, for example 10.244.0.0/16 and 100.64.0.0/16
                        rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                          == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                          == cidr(self.__as__).ip().family()
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - range
                    x-kubernetes-list-type: map
                  endpoints:
                    description: |-
                      endpoints lists the addresses at which the peer reaches this cluster's gateways, one per gateway slot starting at
                      slot 0, as HOST:PORT with an IP address or a DNS name. The single entry "none" means that this cluster accepts no
                      inbound connections and initiates the tunnel itself. Defaults to the addresses of the gateway nodes, external
                      ones first, or of the Services spillway-gateway-0, spillway-gateway-1 and so on.
                    items:
                      maxLength: 261
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  mode:
                    default: Tunnel
                    description: |-
                      mode is Tunnel, External or Off. Tunnel: Spillway connects the networks. External: you route between them;
                      Spillway configures nothing and uses the peer's addresses untranslated. Off: pods cannot reach the other cluster,
                      and the agents remove what they have created for the tunnel. Defaults to Tunnel.
                    enum:
                    - Tunnel
                    - External
                    - "Off"
                    type: string
                  remote:
                    description: |-
                      remote describes the peer's network. It is a copy of status.tunnel.local of the peer's Peering. `spillway peer`
                      writes it first, and the controllers keep it up to date. You can also set it by hand. In its fields, the
                      advertiser is the peer, and the recipient is this cluster.
                    properties:
                      aliases:
                        description: |-
                          aliases maps CIDRs of the recipient to the CIDRs under which the advertiser sees them. A CIDR that is in
                          seenRanges and has no entry is not translated.
                        items:
                          description: Alias maps a CIDR one-to-one to another of
                            the same size, preserving the host bits.
                          properties:
                            as:
                              description: as is the CIDR under which the other cluster
                                sees range.
                              maxLength: 49
                              type: string
                            range:
                              description: range is the real CIDR, in the cluster
                                that owns it.
                              maxLength: 49
                              type: string
                          required:
                          - as
                          - range
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be CIDRs of the same size and
                              IP family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - range
                        x-kubernetes-list-type: map
                      dnsZones:
                        description: dnsZones lists the DNS zones that the advertiser
                          resolves for its twins.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      gateways:
                        description: |-
                          gateways lists the advertiser's gateway slots. Slot k of one cluster connects to slot k of the other. Slots that
                          exist in only one cluster carry no traffic.
                        items:
                          description: |-
                            GatewaySlot is a tunnel endpoint that one gateway node holds at a time. It keeps its key when another gateway takes
                            over.
                          properties:
                            endpoints:
                              description: |-
                                endpoints lists UDP addresses in order of preference, as HOST:PORT with an IP address or a DNS name. If empty,
                                the slot accepts no inbound connections and initiates the tunnel itself. The recipient resolves a name again while
                                the tunnel is down. It never uses loopback, link-local or multicast addresses, or those of its own pods and Services.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                            nextPublicKey:
                              description: |-
                                nextPublicKey is the key that is about to replace publicKey. The recipient's gateways accept both, and drop
                                publicKey at the first handshake with this one.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            publicKey:
                              description: publicKey is the slot's WireGuard public
                                key, base64-encoded.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            tlsEndpoints:
                              description: |-
                                tlsEndpoints lists TCP addresses in order of preference, as HOST:PORT. They carry the same packets over TLS where
                                UDP is blocked.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - publicKey
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      keyVersion:
                        description: |-
                          keyVersion increases whenever a key in gateways changes, so that the recipient can determine which of two
                          announcements has the newer keys. Chart 0.2 does not set it.
                        format: int64
                        type: integer
                      networkAliases:
                        description: networkAliases answers the recipient's networks.
                          Chart 0.3 does not set it.
                        items:
                          description: NetworkAlias is a provider's answer to one
                            of a tenant's networks.
                          properties:
                            as:
                              description: as is the CIDR that stands for range in
                                the tunnel. Pods never see it. It is empty if range
                                was refused.
                              maxLength: 49
                              type: string
                            except:
                              description: except lists the provider's own CIDRs that
                                overlap range. Twins reach those in the provider.
                              items:
                                maxLength: 49
                                type: string
                              maxItems: 128
                              type: array
                              x-kubernetes-list-type: atomic
                            range:
                              description: range is the CIDR that the tenant has announced.
                              maxLength: 49
                              type: string
                          required:
                          - range
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      networkNamespaces:
                        description: networkNamespaces is the advertiser's services.networkNamespaces,
                          if it has networks.
                        items:
                          maxLength: 63
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: atomic
                      networks:
                        description: networks lists the CIDRs of the advertiser's
                          borrow.networks, without those that another one contains.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      openShortcuts:
                        description: openShortcuts lists the recipient's shortcuts
                          that the advertiser has accepted, by their `as` CIDR.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      ranges:
                        description: ranges lists the advertiser's CIDRs.
                        items:
                          description: NetworkRange is a CIDR of a cluster.
                          properties:
                            cidr:
                              description: cidr is the block of addresses, for example
                                10.244.0.0/16.
                              maxLength: 49
                              type: string
                              x-kubernetes-validations:
                              - message: cidr must be a CIDR such as 10.244.0.0/16
                                  or fd00:1::/48
                                rule: isCIDR(self)
                            kind:
                              description: 'kind specifies what the addresses are
                                used for: Pods, Nodes or API (the default/kubernetes
                                Service).'
                              enum:
                              - Pods
                              - Nodes
                              - API
                              type: string
                            standsFor:
                              description: |-
                                standsFor is set on a transit CIDR. It is a hash of the third cluster's ID and its real CIDR, and reveals nothing
                                to a cluster that does not know both.
                              maxLength: 32
                              type: string
                          required:
                          - cidr
                          - kind
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - cidr
                        x-kubernetes-list-type: map
                      sampleNodes:
                        description: |-
                          sampleNodes lists the untranslated addresses of some of the advertiser's nodes, both gateways and others. The
                          recipient's nodes probe them to test the whole path between nodes.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: set
                      samplePods:
                        description: samplePods lists pods on some of the advertiser's
                          nodes. The recipient's gateways probe them.
                        items:
                          description: SamplePod is a probe target. Its addresses
                            are untranslated.
                          properties:
                            address:
                              description: address is the IP address of the pod.
                              maxLength: 45
                              type: string
                            node:
                              description: node is an IP address of the pod's node.
                              maxLength: 45
                              type: string
                          required:
                          - address
                          - node
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      seenDNSZones:
                        description: seenDNSZones lists the recipient's DNS zones
                          that the advertiser forwards to it. Chart 0.3 does not set
                          it.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      seenKeys:
                        description: |-
                          seenKeys lists the public keys of the recipient that the advertiser has accepted: for each slot the current key,
                          then the next one if there is one. The recipient switches to its next keys only when they are listed.
                        items:
                          maxLength: 44
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      seenRanges:
                        description: |-
                          seenRanges lists the CIDRs of the recipient that the advertiser has processed. The recipient uses it to check
                          that aliases is up to date.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      shortcuts:
                        description: |-
                          shortcuts lists the direct routes that the advertiser requests. If both clusters run pods of the same consumer, a
                          shortcut lets these pods reach each other without a detour through that consumer.
                        items:
                          description: |-
                            Shortcut is a direct route between two providers of the same tenant. It lets the tenant's pods in the advertiser
                            reach its pods in the recipient, and the Services that the recipient exports to the tenant's cluster.
                          properties:
                            as:
                              description: as is the CIDR under which the tenant's
                                pods see range.
                              maxLength: 49
                              type: string
                            range:
                              description: range is the CIDR in the recipient.
                              maxLength: 49
                              type: string
                            tenant:
                              description: |-
                                tenant is a hash of the CIDR and the tenant's cluster ID. It reveals nothing to a cluster that does not know
                                both.
                              maxLength: 32
                              type: string
                          required:
                          - as
                          - range
                          - tenant
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be CIDRs of the same size and
                              IP family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - as
                        x-kubernetes-list-type: map
                      takenRanges:
                        description: |-
                          takenRanges lists CIDRs that the advertiser already uses for other clusters, and that the recipient must not use
                          as aliases for the advertiser. A CIDR is listed only while it collides with such an alias, which makes packets
                          ambiguous.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      takesOthers:
                        description: |-
                          takesOthers is true if the advertiser accepts transit CIDRs and can allocate aliases for them. Transit CIDRs
                          belong to third clusters in which the recipient's Services have pods. The first build of chart 0.2 does not set it.
                        type: boolean
                    type: object
                type: object
            type: object
            x-kubernetes-validations:
            - message: set borrow (run pods in the peer), share (let the peer run
                pods here), or both
              rule: has(self.borrow) || has(self.share)
            - message: 'borrow requires api: the address of the peer''s API server
                and the Secret with its credential'
              rule: '!has(self.borrow) || has(self.api)'
            - message: 'api.via: Tunnel requires tunnel.mode: Tunnel'
              rule: '!has(self.api) || !has(self.api.via) || self.api.via != ''Tunnel''
                || (has(self.tunnel) && (!has(self.tunnel.mode) || self.tunnel.mode
                == ''Tunnel''))'
            - fieldPath: .clusterID
              message: 'borrow requires clusterID: the ID of the peer'
              rule: has(self.clusterID) || !has(self.borrow)
            - fieldPath: .clusterID
              message: 'clusterID cannot be removed: add it to the manifest, or apply
                the manifest instead of replacing the object'
              rule: has(self.clusterID) || !has(oldSelf.clusterID)
          status:
            default:
              observedGeneration: -1
            description: status is the observed state of the peering. Read-only.
            properties:
              capacity:
                description: capacity describes how the offer is divided among nodes.
                  Set only with share, and without share.pools.
                properties:
                  exhaustedBy:
                    description: exhaustedBy is the pod that got no node, as NAMESPACE/NAME
                      in the consumer. It is set only with exhaustedUntil.
                    type: string
                  exhaustedUntil:
                    description: |-
                      exhaustedUntil is set while the pool is the last choice for pods that need a new node, because none was added in
                      time.
                    format: date-time
                    type: string
                  freeNodes:
                    description: |-
                      freeNodes groups the existing nodes by their free resources, rounded down, largest first. While the pool can grow,
                      it lists only nodes with more free resources than a new node, and does not subtract the requests of the tenant's
                      pods.
                    items:
                      description: FreeNodes is a group of nodes with about the same
                        free resources.
                      properties:
                        count:
                          description: count is the number of nodes.
                          format: int32
                          type: integer
                        free:
                          additionalProperties:
                            anyOf:
                            - type: integer
                            - type: string
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                            x-kubernetes-int-or-string: true
                          description: free is the minimum that each of them has free.
                          type: object
                      required:
                      - count
                      - free
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  grows:
                    description: grows is the effective value of the pool's grows,
                      with defaults. It is also set while the pool is exhausted.
                    properties:
                      nodeSize:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: |-
                          nodeSize is what the largest new node has free for one pod, after its DaemonSets. It must list cpu and memory, and
                          must not exceed upTo. Other resources default to their value in upTo.
                        maxProperties: 32
                        type: object
                      startsWithin:
                        description: |-
                          startsWithin is how long a pod waits for a new node. After that, the pool is exhausted for five minutes, and
                          gets a pod that needs a new node only if no other place has capacity. The cause is not examined, so a pod that is
                          unschedulable for its volume or affinity also exhausts the pool, once. 1s to 1h. Defaults to 10m.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: startsWithin must be a duration from 1s to 1h,
                            such as 90s or 10m
                          rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+$')
                            && duration(self) >= duration('1s') && duration(self)
                            <= duration('1h')
                      upTo:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: |-
                          upTo is the pool's offer: the maximum sum of the requests of the tenant's pods in it. It must list cpu and memory.
                          Extended resources that are not listed are not offered. pods defaults to 10 for each CPU, and at least 110.
                          ephemeral-storage defaults to 100Ti. At most 16 resources, each from 0 to 256Ti.
                        maxProperties: 32
                        type: object
                    required:
                    - nodeSize
                    - upTo
                    type: object
                  largestNode:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      largestNode is, for each resource, the most that one node can give to a pod of the tenant: its allocatable amount
                      minus the requests of other pods, or the size of a new node if the pool grows.
                    type: object
                  nodes:
                    description: nodes is the number of offered nodes that exist.
                    format: int32
                    type: integer
                  scheduledPods:
                    description: |-
                      scheduledPods is the number of the tenant's pods whose requests are subtracted in freeNodes. It is set only
                      with freeNodes.
                    format: int32
                    type: integer
                type: object
              clusterID:
                description: clusterID is the ID of the cluster that holds this Peering.
                  A consumer uses it to verify the provider's identity.
                type: string
              conditions:
                description: |-
                  conditions are Ready and, where they apply, TenantReady, Authenticated, NodeReady, TunnelUp and
                  ServicesExchanged and NetworksOpen. NodeGuarded, PoolsOffered, CredentialRotated, PodsRemoved, VolumesRemoved, TenantRemoved and
                  Readable are present only while they are False.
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
              credential:
                description: credential describes this cluster's credential for the
                  peer. Set only with borrow.
                properties:
                  invitation:
                    description: invitation describes the invitation in the Secret
                      api.secretName, if there is one.
                    properties:
                      expirationTime:
                        description: expirationTime is when the invitation can no
                          longer be redeemed.
                        format: date-time
                        type: string
                      id:
                        description: id identifies the invitation in both clusters.
                          It is empty if the invitation cannot be parsed.
                        type: string
                      message:
                        description: message says why the invitation is Expired or
                          Refused, or why a consumer has not redeemed it yet.
                        type: string
                      state:
                        description: state is Open (not redeemed yet), Redeemed, Expired
                          or Refused.
                        type: string
                    required:
                    - state
                    type: object
                  issueTime:
                    description: issueTime is when the provider issued the credential.
                    format: date-time
                    type: string
                  name:
                    description: |-
                      name is the name of the provider's Secret for the credential. It changes with each rotation. It is empty if the
                      provider runs chart 0.2, which cannot rotate credentials, or has not responded yet.
                    type: string
                type: object
              invitation:
                description: invitation describes the latest invitation that this
                  cluster has issued to the peer. Set only with share.
                properties:
                  expirationTime:
                    description: expirationTime is when the invitation can no longer
                      be redeemed.
                    format: date-time
                    type: string
                  id:
                    description: id identifies the invitation in both clusters. It
                      is empty if the invitation cannot be parsed.
                    type: string
                  message:
                    description: message says why the invitation is Expired or Refused,
                      or why a consumer has not redeemed it yet.
                    type: string
                  state:
                    description: state is Open (not redeemed yet), Redeemed, Expired
                      or Refused.
                    type: string
                required:
                - state
                type: object
              namespaceNames:
                description: namespaceNames is the provider's share.namespaceNames.
                  Set only with borrow.
                type: string
              nodeFeatures:
                description: |-
                  nodeFeatures lists the features in status.declaredFeatures of all nodes that are offered or still run the
                  tenant's pods. Set only with share.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              nodeLabels:
                additionalProperties:
                  type: string
                description: |-
                  nodeLabels are the labels that all offered nodes have in common, out of kubernetes.io/arch, kubernetes.io/os,
                  topology.kubernetes.io/region and topology.kubernetes.io/zone. Set only with share.
                type: object
              nodes:
                description: nodes lists the virtual nodes that represent the peer.
                  Set only with borrow.
                items:
                  description: VirtualNode is a Node of this cluster that represents
                    the peer.
                  properties:
                    name:
                      description: name is the name of the Node.
                      type: string
                    pool:
                      description: pool is the provider's pool that the Node represents,
                        if the provider has pools.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  this status is based on.
                format: int64
                type: integer
              offer:
                additionalProperties:
                  anyOf:
                  - type: integer
                  - type: string
                  pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                  x-kubernetes-int-or-string: true
                description: |-
                  offer is the total capacity that the tenant may use, including what it already uses. It is updated at most once a
                  second. Set only with share.
                type: object
              openNamespaces:
                description: |-
                  openNamespaces lists the namespaces of this cluster whose Service endpoints the peer may reach. Set only with
                  borrow.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              openPodNamespaces:
                description: openPodNamespaces lists the namespaces whose pods the
                  peer may reach because of spec.borrow.openPods.
                items:
                  description: OpenPodNamespace is a namespace whose pods the peer
                    may reach by IP, with the exceptions.
                  properties:
                    disabledDigests:
                      description: disabledDigests has a digest of each Secret and
                        ConfigMap that must stay at home. Pods that reference one
                        are closed.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    name:
                      description: name is the name of the namespace.
                      type: string
                    rules:
                      description: |-
                        rules are derived from the OffloadPolicies. The first one that selects a pod applies, and a pod that none selects is
                        open.
                      items:
                        description: OpenPodRule opens or closes the pods that it
                          selects.
                        properties:
                          open:
                            description: open is true if the peer may reach the pods.
                            type: boolean
                          selector:
                            description: selector is a label selector in the syntax
                              of kubectl. If empty, it selects all pods.
                            type: string
                        type: object
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              openServices:
                description: openServices is the effective value of spec.borrow.openServices.
                  Set only with borrow.
                type: string
              podRestrictions:
                description: podRestrictions describes which pods the peer refuses.
                  Set only with borrow.
                properties:
                  podSecurity:
                    description: podSecurity is the Pod Security Standard that the
                      pods must meet.
                    type: string
                  volumes:
                    description: volumes is the provider's share.volumes.
                    type: string
                type: object
              pools:
                description: |-
                  pools lists what each of share.pools offers. offer, nodeLabels and tenant.terms then describe the first pool, for
                  consumers that do not know pools.
                items:
                  description: PoolStatus is what a provider offers in one pool.
                  properties:
                    capacity:
                      description: capacity describes how the offer is divided among
                        nodes.
                      properties:
                        exhaustedBy:
                          description: exhaustedBy is the pod that got no node, as
                            NAMESPACE/NAME in the consumer. It is set only with exhaustedUntil.
                          type: string
                        exhaustedUntil:
                          description: |-
                            exhaustedUntil is set while the pool is the last choice for pods that need a new node, because none was added in
                            time.
                          format: date-time
                          type: string
                        freeNodes:
                          description: |-
                            freeNodes groups the existing nodes by their free resources, rounded down, largest first. While the pool can grow,
                            it lists only nodes with more free resources than a new node, and does not subtract the requests of the tenant's
                            pods.
                          items:
                            description: FreeNodes is a group of nodes with about
                              the same free resources.
                            properties:
                              count:
                                description: count is the number of nodes.
                                format: int32
                                type: integer
                              free:
                                additionalProperties:
                                  anyOf:
                                  - type: integer
                                  - type: string
                                  pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                  x-kubernetes-int-or-string: true
                                description: free is the minimum that each of them
                                  has free.
                                type: object
                            required:
                            - count
                            - free
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        grows:
                          description: grows is the effective value of the pool's
                            grows, with defaults. It is also set while the pool is
                            exhausted.
                          properties:
                            nodeSize:
                              additionalProperties:
                                anyOf:
                                - type: integer
                                - type: string
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                x-kubernetes-int-or-string: true
                              description: |-
                                nodeSize is what the largest new node has free for one pod, after its DaemonSets. It must list cpu and memory, and
                                must not exceed upTo. Other resources default to their value in upTo.
                              maxProperties: 32
                              type: object
                            startsWithin:
                              description: |-
                                startsWithin is how long a pod waits for a new node. After that, the pool is exhausted for five minutes, and
                                gets a pod that needs a new node only if no other place has capacity. The cause is not examined, so a pod that is
                                unschedulable for its volume or affinity also exhausts the pool, once. 1s to 1h. Defaults to 10m.
                              maxLength: 32
                              type: string
                              x-kubernetes-validations:
                              - message: startsWithin must be a duration from 1s to
                                  1h, such as 90s or 10m
                                rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+$')
                                  && duration(self) >= duration('1s') && duration(self)
                                  <= duration('1h')
                            upTo:
                              additionalProperties:
                                anyOf:
                                - type: integer
                                - type: string
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                x-kubernetes-int-or-string: true
                              description: |-
                                upTo is the pool's offer: the maximum sum of the requests of the tenant's pods in it. It must list cpu and memory.
                                Extended resources that are not listed are not offered. pods defaults to 10 for each CPU, and at least 110.
                                ephemeral-storage defaults to 100Ti. At most 16 resources, each from 0 to 256Ti.
                              maxProperties: 32
                              type: object
                          required:
                          - nodeSize
                          - upTo
                          type: object
                        largestNode:
                          additionalProperties:
                            anyOf:
                            - type: integer
                            - type: string
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                            x-kubernetes-int-or-string: true
                          description: |-
                            largestNode is, for each resource, the most that one node can give to a pod of the tenant: its allocatable amount
                            minus the requests of other pods, or the size of a new node if the pool grows.
                          type: object
                        nodes:
                          description: nodes is the number of offered nodes that exist.
                          format: int32
                          type: integer
                        scheduledPods:
                          description: |-
                            scheduledPods is the number of the tenant's pods whose requests are subtracted in freeNodes. It is set only
                            with freeNodes.
                          format: int32
                          type: integer
                      type: object
                    name:
                      description: name is the name of the pool in share.pools.
                      type: string
                    nodeLabelDigests:
                      description: |-
                        nodeLabelDigests are hashes of the labels of the pool's nodes, so that the consumer can tell which requirements of
                        a pod are about them. A pool without nodes keeps its last ones. At most 256.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    nodeLabels:
                      additionalProperties:
                        type: string
                      description: nodeLabels are the labels that the pool's nodes
                        have in common, out of those listed for status.nodeLabels.
                      type: object
                    nodeSelector:
                      additionalProperties:
                        type: string
                      description: nodeSelector holds the labels that the pool's pods
                        must select, including those of share.nodeSelector.
                      type: object
                    offer:
                      additionalProperties:
                        anyOf:
                        - type: integer
                        - type: string
                        pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                        x-kubernetes-int-or-string: true
                      description: offer is the capacity that the tenant may use in
                        the pool, including what it already uses.
                      type: object
                    priorityClassName:
                      description: priorityClassName is the PriorityClass that the
                        pool's pods must have. If empty, they have none.
                      type: string
                    taints:
                      description: taints lists the taints that the pool's pods tolerate,
                        as KEY or KEY=VALUE.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: set
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              tenant:
                description: tenant describes what this cluster has created for the
                  peer. Set only with share.
                properties:
                  credentialIssueTime:
                    description: |-
                      credentialIssueTime is when that credential was issued or, if chart 0.2 issued it, when the provider was upgraded.
                      A provider that does not set it cannot rotate credentials.
                    format: date-time
                    type: string
                  dns:
                    description: |-
                      dns specifies the name servers that resolve the consumer's DNS names for the tenant's pods, even where its
                      namespaces have other names in this cluster. If unset, the pods use this cluster's DNS.
                    properties:
                      clusterDomain:
                        description: clusterDomain is the provider's cluster domain,
                          for example cluster.local.
                        maxLength: 253
                        minLength: 1
                        type: string
                      nameservers:
                        description: nameservers lists IP addresses, in order of preference.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 3
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      upstream:
                        description: |-
                          upstream lists the provider's cluster DNS servers as ADDRESS:PORT, in order of preference. Node agents forward
                          queries to them. If unset, they use the kube-system/kube-dns Service.
                        items:
                          maxLength: 53
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - clusterDomain
                    - nameservers
                    type: object
                  exchange:
                    description: exchange is true if the consumer may publish its
                      exported Services in the namespace of its ServiceAccount.
                    type: boolean
                  ingressClassName:
                    description: ingressClassName is the IngressClass that serves
                      the tenant's Ingresses. If empty, they are not served.
                    type: string
                  ingressEndpoints:
                    description: ingressEndpoints is the effective value of share.ingressEndpoints.
                    type: string
                  joinTime:
                    description: |-
                      joinTime is when the consumer got access: when it last redeemed an invitation, or else when the tenant
                      was created. It is unset while an invited consumer has not joined.
                    format: date-time
                    type: string
                  maxNamespaces:
                    description: maxNamespaces is the effective value of share.maxNamespaces.
                    format: int32
                    type: integer
                  namespace:
                    description: namespace is the namespace that holds the tenant's
                      ServiceAccount and its namespace requests.
                    type: string
                  namespaces:
                    description: namespaces lists the namespaces that the tenant has
                      requested and may use.
                    items:
                      description: TenantNamespace maps a namespace of the consumer
                        to its twin in the provider.
                      properties:
                        name:
                          description: name is the name of the namespace in the consumer.
                          type: string
                        remoteName:
                          description: remoteName is the name of the namespace in
                            the provider.
                          type: string
                        uid:
                          description: uid is the UID of the namespace in the provider.
                            Twin pods use it in their controller owner reference.
                          type: string
                      required:
                      - name
                      - remoteName
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  renewalSecretName:
                    description: |-
                      renewalSecretName is the name of the Secret in that namespace that holds the consumer's long-lived credential.
                      It changes with each rotation.
                    type: string
                  terms:
                    description: terms are the requirements that the tenant's pods
                      must meet. If unset, there are none.
                    properties:
                      budgetPools:
                        description: budgetPools lists the pools to which keepsBudgets
                          applies. If empty, it applies to all nodes.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: set
                      cniAnnotations:
                        description: cniAnnotations is the effective value of share.cniAnnotations.
                          Empty means Allowed.
                        type: string
                      disruptionProtection:
                        description: disruptionProtection is the effective value of
                          share.disruptionProtection. Empty means JobsOnly.
                        type: string
                      enforced:
                        description: enforced is true if the provider rejects pods
                          that violate these terms.
                        type: boolean
                      homeReadiness:
                        description: |-
                          homeReadiness is true if the provider supports the readiness gate spillway.dev/ReadyAtHome. It sets that
                          condition from a pod's spillway.dev/ready-at-home annotation.
                        type: boolean
                      ingressExternalNames:
                        description: ingressExternalNames is the effective value of
                          share.ingressExternalNames. Empty means Allowed.
                        type: string
                      keepsBudgets:
                        description: keepsBudgets is true if the consumer's PodDisruptionBudgets
                          can delay node drains in the provider.
                        type: boolean
                      maxGracePeriodSeconds:
                        description: maxGracePeriodSeconds is the maximum termination
                          grace period, in seconds. If unset, there is no limit.
                        format: int64
                        type: integer
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: nodeSelector holds the labels of the offered
                          nodes. If empty, all nodes are offered.
                        type: object
                      podSecurity:
                        description: podSecurity is the Pod Security Standard that
                          the pods must meet. If empty, it is unknown.
                        type: string
                      priority:
                        description: |-
                          priority describes the priority of the pods outside pools that grow. Equal: that of the provider's own pods.
                          Expendable: so low that the provider's cluster autoscaler deletes nodes that run nothing else. Empty: below that of
                          the provider's own pods.
                        type: string
                      priorityClassName:
                        description: priorityClassName is the PriorityClass that the
                          pods must have. If empty, they have none.
                        type: string
                      tolerableTaints:
                        description: tolerableTaints lists the node taints that a
                          pod may tolerate, as KEY or KEY=VALUE.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: set
                      volumes:
                        description: volumes is the effective value of share.volumes.
                          Empty means Any.
                        type: string
                    type: object
                  tokenRenewal:
                    description: tokenRenewal is the effective value of share.tokenRenewal.
                    type: string
                  warnings:
                    description: warnings lists problems that do not make the TenantReady
                      condition False.
                    items:
                      description: TenantWarning describes a problem of a tenant that
                        is otherwise ready.
                      properties:
                        message:
                          description: message is a human-readable description of
                            the problem.
                          type: string
                        reason:
                          description: |-
                            reason identifies the problem. NamespacesRetained: namespaces that the tenant has released are kept because they
                            contain PVCs. NamespaceLimitExceeded: the tenant requests more namespaces than share.maxNamespaces allows.
                            InvalidPool: a pool in share.pools is invalid and offers nothing. NoScaleUpPriorityClass: the PriorityClass for
                            pools that grow is missing or has a wrong value. CredentialDenied: admission control denies the next credential.
                            CredentialInvalid: the API server rejects the current one. ConsumerUnpeered: the consumer has removed its Peering.
                            ConsumerSilent: the consumer has pods here, and has sent no heartbeat for five minutes.
                          type: string
                      required:
                      - message
                      - reason
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - reason
                    x-kubernetes-list-type: map
                required:
                - namespace
                type: object
              tunnel:
                description: |-
                  tunnel describes this cluster's network to the peer, and reports the state of the tunnel. Set only with
                  spec.tunnel.
                properties:
                  apiAddress:
                    description: |-
                      apiAddress is the address at which this cluster's pods and nodes reach the peer's API server through the tunnel,
                      for example 100.127.3.9:443. The server's certificate is valid for kubernetes.default.svc.
                    type: string
                  dnsUpstream:
                    description: dnsUpstream lists the addresses of this cluster's
                      DNS, which resolves spec.borrow.dnsZones.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  excludedCIDRs:
                    description: |-
                      excludedCIDRs lists this cluster's pod and Service CIDRs that overlap spec.borrow.networks. They stay closed, like
                      the addresses of its nodes.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  isolatedNodes:
                    description: |-
                      isolatedNodes lists the nodes of this cluster whose agents have reached no gateway for 20s. A consumer reports its
                      pods on these nodes as not Ready. Agents before chart 0.5 report nothing.
                    items:
                      description: IsolatedNode is a node that cannot reach a gateway
                        of its cluster, and therefore no peer.
                      properties:
                        name:
                          description: name is the name of the node.
                          maxLength: 253
                          type: string
                        port:
                          description: port is the protocol and port on which the
                            gateways do not answer, for example "UDP 5380".
                          maxLength: 32
                          type: string
                      required:
                      - name
                      - port
                      type: object
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-type: atomic
                  keyRotation:
                    description: keyRotation is the progress of the latest rotation
                      of this cluster's keys.
                    properties:
                      peer:
                        description: |-
                          peer is Acknowledged if the peer has accepted the keys that this cluster announces now, and Pending if it has
                          not yet. Unsupported: the peer runs chart 0.2, which acknowledges no keys. NoTunnel: the peer has no tunnel that
                          the rotation could break, for example because it is revoked or its network is unknown. Pending and Unsupported
                          delay the switch.
                        type: string
                      request:
                        description: request is the value of the annotation spillway.dev/rotate-tunnel-keys
                          on the namespace spillway-node.
                        type: string
                      switched:
                        description: switched is false while the new keys are only
                          announced, and true once they have replaced the old ones.
                        type: boolean
                    required:
                    - peer
                    - request
                    type: object
                  local:
                    description: |-
                      local describes this cluster's network. It belongs in spec.tunnel.remote of the peer's Peering. In its fields,
                      the advertiser is this cluster, and the recipient is the peer.
                    properties:
                      aliases:
                        description: |-
                          aliases maps CIDRs of the recipient to the CIDRs under which the advertiser sees them. A CIDR that is in
                          seenRanges and has no entry is not translated.
                        items:
                          description: Alias maps a CIDR one-to-one to another of
                            the same size, preserving the host bits.
                          properties:
                            as:
                              description: as is the CIDR under which the other cluster
                                sees range.
                              maxLength: 49
                              type: string
                            range:
                              description: range is the real CIDR, in the cluster
                                that owns it.
                              maxLength: 49
                              type: string
                          required:
                          - as
                          - range
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be CIDRs of the same size and
                              IP family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - range
                        x-kubernetes-list-type: map
                      dnsZones:
                        description: dnsZones lists the DNS zones that the advertiser
                          resolves for its twins.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      gateways:
                        description: |-
                          gateways lists the advertiser's gateway slots. Slot k of one cluster connects to slot k of the other. Slots that
                          exist in only one cluster carry no traffic.
                        items:
                          description: |-
                            GatewaySlot is a tunnel endpoint that one gateway node holds at a time. It keeps its key when another gateway takes
                            over.
                          properties:
                            endpoints:
                              description: |-
                                endpoints lists UDP addresses in order of preference, as HOST:PORT with an IP address or a DNS name. If empty,
                                the slot accepts no inbound connections and initiates the tunnel itself. The recipient resolves a name again while
                                the tunnel is down. It never uses loopback, link-local or multicast addresses, or those of its own pods and Services.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                            nextPublicKey:
                              description: |-
                                nextPublicKey is the key that is about to replace publicKey. The recipient's gateways accept both, and drop
                                publicKey at the first handshake with this one.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            publicKey:
                              description: publicKey is the slot's WireGuard public
                                key, base64-encoded.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            tlsEndpoints:
                              description: |-
                                tlsEndpoints lists TCP addresses in order of preference, as HOST:PORT. They carry the same packets over TLS where
                                UDP is blocked.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - publicKey
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      keyVersion:
                        description: |-
                          keyVersion increases whenever a key in gateways changes, so that the recipient can determine which of two
                          announcements has the newer keys. Chart 0.2 does not set it.
                        format: int64
                        type: integer
                      networkAliases:
                        description: networkAliases answers the recipient's networks.
                          Chart 0.3 does not set it.
                        items:
                          description: NetworkAlias is a provider's answer to one
                            of a tenant's networks.
                          properties:
                            as:
                              description: as is the CIDR that stands for range in
                                the tunnel. Pods never see it. It is empty if range
                                was refused.
                              maxLength: 49
                              type: string
                            except:
                              description: except lists the provider's own CIDRs that
                                overlap range. Twins reach those in the provider.
                              items:
                                maxLength: 49
                                type: string
                              maxItems: 128
                              type: array
                              x-kubernetes-list-type: atomic
                            range:
                              description: range is the CIDR that the tenant has announced.
                              maxLength: 49
                              type: string
                          required:
                          - range
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      networkNamespaces:
                        description: networkNamespaces is the advertiser's services.networkNamespaces,
                          if it has networks.
                        items:
                          maxLength: 63
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: atomic
                      networks:
                        description: networks lists the CIDRs of the advertiser's
                          borrow.networks, without those that another one contains.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      openShortcuts:
                        description: openShortcuts lists the recipient's shortcuts
                          that the advertiser has accepted, by their `as` CIDR.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      ranges:
                        description: ranges lists the advertiser's CIDRs.
                        items:
                          description: NetworkRange is a CIDR of a cluster.
                          properties:
                            cidr:
                              description: cidr is the block of addresses, for example
                                10.244.0.0/16.
                              maxLength: 49
                              type: string
                              x-kubernetes-validations:
                              - message: cidr must be a CIDR such as 10.244.0.0/16
                                  or fd00:1::/48
                                rule: isCIDR(self)
                            kind:
                              description: 'kind specifies what the addresses are
                                used for: Pods, Nodes or API (the default/kubernetes
                                Service).'
                              enum:
                              - Pods
                              - Nodes
                              - API
                              type: string
                            standsFor:
                              description: |-
                                standsFor is set on a transit CIDR. It is a hash of the third cluster's ID and its real CIDR, and reveals nothing
                                to a cluster that does not know both.
                              maxLength: 32
                              type: string
                          required:
                          - cidr
                          - kind
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - cidr
                        x-kubernetes-list-type: map
                      sampleNodes:
                        description: |-
                          sampleNodes lists the untranslated addresses of some of the advertiser's nodes, both gateways and others. The
                          recipient's nodes probe them to test the whole path between nodes.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: set
                      samplePods:
                        description: samplePods lists pods on some of the advertiser's
                          nodes. The recipient's gateways probe them.
                        items:
                          description: SamplePod is a probe target. Its addresses
                            are untranslated.
                          properties:
                            address:
                              description: address is the IP address of the pod.
                              maxLength: 45
                              type: string
                            node:
                              description: node is an IP address of the pod's node.
                              maxLength: 45
                              type: string
                          required:
                          - address
                          - node
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      seenDNSZones:
                        description: seenDNSZones lists the recipient's DNS zones
                          that the advertiser forwards to it. Chart 0.3 does not set
                          it.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      seenKeys:
                        description: |-
                          seenKeys lists the public keys of the recipient that the advertiser has accepted: for each slot the current key,
                          then the next one if there is one. The recipient switches to its next keys only when they are listed.
                        items:
                          maxLength: 44
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      seenRanges:
                        description: |-
                          seenRanges lists the CIDRs of the recipient that the advertiser has processed. The recipient uses it to check
                          that aliases is up to date.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      shortcuts:
                        description: |-
                          shortcuts lists the direct routes that the advertiser requests. If both clusters run pods of the same consumer, a
                          shortcut lets these pods reach each other without a detour through that consumer.
                        items:
                          description: |-
                            Shortcut is a direct route between two providers of the same tenant. It lets the tenant's pods in the advertiser
                            reach its pods in the recipient, and the Services that the recipient exports to the tenant's cluster.
                          properties:
                            as:
                              description: as is the CIDR under which the tenant's
                                pods see range.
                              maxLength: 49
                              type: string
                            range:
                              description: range is the CIDR in the recipient.
                              maxLength: 49
                              type: string
                            tenant:
                              description: |-
                                tenant is a hash of the CIDR and the tenant's cluster ID. It reveals nothing to a cluster that does not know
                                both.
                              maxLength: 32
                              type: string
                          required:
                          - as
                          - range
                          - tenant
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be CIDRs of the same size and
                              IP family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - as
                        x-kubernetes-list-type: map
                      takenRanges:
                        description: |-
                          takenRanges lists CIDRs that the advertiser already uses for other clusters, and that the recipient must not use
                          as aliases for the advertiser. A CIDR is listed only while it collides with such an alias, which makes packets
                          ambiguous.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      takesOthers:
                        description: |-
                          takesOthers is true if the advertiser accepts transit CIDRs and can allocate aliases for them. Transit CIDRs
                          belong to third clusters in which the recipient's Services have pods. The first build of chart 0.2 does not set it.
                        type: boolean
                    type: object
                  openPods:
                    description: openPods is the effective value of spec.borrow.openPods.
                      Empty means None.
                    type: string
                  openPorts:
                    description: openPorts is the effective value of spec.borrow.openPorts.
                      Empty means All.
                    type: string
                  paths:
                    description: |-
                      paths reports the tunnel of each gateway slot, as measured by the gateway that holds the slot. A gateway updates
                      its entry when the state changes, and at most once a minute for statistics alone.
                    items:
                      description: TunnelPath is the tunnel between the two clusters'
                        gateway slots of the same number.
                      properties:
                        endpoint:
                          description: endpoint is the peer's address in use, as HOST:PORT.
                          type: string
                        lastChangeTime:
                          description: lastChangeTime is when up last changed.
                          format: date-time
                          type: string
                        leadsOn:
                          description: |-
                            leadsOn is true if the gateway forwards the peer's packets to pods in other peers. The first build of chart 0.2
                            does not.
                          type: boolean
                        lossPercent:
                          description: lossPercent is the percentage of the last 100
                            probes that were lost.
                          format: int32
                          type: integer
                        mtu:
                          description: |-
                            mtu is the size of the largest packet that fits through the tunnel, in bytes. It is up to 80 less than the MTU of
                            the path, and 1200 until that has been measured.
                          format: int32
                          type: integer
                        node:
                          description: node is the node of this cluster that holds
                            the slot.
                          type: string
                        reason:
                          description: |-
                            reason is why the path is down: NoHandshake, ProbesLost or LargePacketsLost, as in the TunnelUp condition. It is
                            empty while the path is up.
                          maxLength: 64
                          type: string
                        receivedBytes:
                          description: receivedBytes is the number of bytes received
                            since the gateway acquired the slot.
                          format: int64
                          type: integer
                        rtt:
                          description: rtt is the median round-trip time of recent
                            probes.
                          type: string
                        sentBytes:
                          description: sentBytes is the number of bytes sent since
                            the gateway acquired the slot.
                          format: int64
                          type: integer
                        slot:
                          description: slot is the number of the gateway slot, starting
                            at 0.
                          format: int32
                          type: integer
                        transport:
                          description: transport is UDP, or TLS if UDP is blocked.
                            UDP is then retried every 5 minutes.
                          type: string
                        unreached:
                          description: unreached lists the peer's samplePods that
                            are unreachable, by their addresses as seen from this
                            cluster.
                          items:
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: atomic
                        up:
                          description: up is true if packets of size mtu pass in both
                            directions.
                          type: boolean
                      required:
                      - node
                      - slot
                      - up
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - slot
                    x-kubernetes-list-type: map
                  podSource:
                    description: |-
                      podSource is where Spillway finds the pod addresses of each node. PodCIDRs: the Node's spec. Calico:
                      BlockAffinities. Cilium: CiliumNodes. OVN: an annotation of the Node. Pods: the pods themselves. Empty means
                      PodCIDRs.
                    type: string
                  remoteKeys:
                    description: |-
                      remoteKeys holds the keys that the peer last announced. The gateways use them while spec.tunnel.remote has older
                      ones, for example from Git.
                    properties:
                      gateways:
                        description: gateways lists the peer's gateway slots.
                        items:
                          description: |-
                            GatewaySlot is a tunnel endpoint that one gateway node holds at a time. It keeps its key when another gateway takes
                            over.
                          properties:
                            endpoints:
                              description: |-
                                endpoints lists UDP addresses in order of preference, as HOST:PORT with an IP address or a DNS name. If empty,
                                the slot accepts no inbound connections and initiates the tunnel itself. The recipient resolves a name again while
                                the tunnel is down. It never uses loopback, link-local or multicast addresses, or those of its own pods and Services.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                            nextPublicKey:
                              description: |-
                                nextPublicKey is the key that is about to replace publicKey. The recipient's gateways accept both, and drop
                                publicKey at the first handshake with this one.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            publicKey:
                              description: publicKey is the slot's WireGuard public
                                key, base64-encoded.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            tlsEndpoints:
                              description: |-
                                tlsEndpoints lists TCP addresses in order of preference, as HOST:PORT. They carry the same packets over TLS where
                                UDP is blocked.
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - publicKey
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      keyVersion:
                        description: keyVersion is the keyVersion of the announcement.
                        format: int64
                        type: integer
                    required:
                    - keyVersion
                    type: object
                type: object
              unenforcedPolicies:
                description: |-
                  unenforcedPolicies applies while spec.borrow.acceptUnenforcedPolicies is unset. KeepAtHome: no policy is accepted.
                  Warn: all are, because the Peering is from chart 0.4 or earlier. Set only with borrow.
                type: string
              violations:
                description: |-
                  violations lists up to 20 namespaces that have objects in the peer although a data residency rule forbids it.
                  `spillway audit` lists all of them. Set only with borrow.
                items:
                  description: Violation is a namespace that has objects in a peer
                    although a data residency rule forbids it.
                  properties:
                    message:
                      description: message describes the violated rule.
                      type: string
                    namespace:
                      description: namespace is the name of the namespace in this
                        cluster.
                      type: string
                    pods:
                      description: pods is the number of running pods that prevent
                        the cleanup.
                      format: int32
                      type: integer
                  required:
                  - message
                  - namespace
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: name must have at most 40 characters, because it becomes part of
            node and namespace names
          rule: size(self.metadata.name) <= 40
        - message: name must not contain dots, because it becomes part of namespace
            names
          rule: '!self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}
