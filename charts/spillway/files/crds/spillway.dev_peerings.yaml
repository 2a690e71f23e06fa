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
          Peering describes the relation of this cluster with one other cluster: who it is, how to reach it, what this
          cluster borrows from it and what this cluster shares with it. Each of the two clusters holds its own Peering.

          A cluster that borrows is the consumer: it shows the peer as a virtual node and runs pods there. A cluster that
          shares is the provider. Both parts may be set; then pods go both ways.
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
              api:
                description: api says how this cluster reaches the API server of the
                  peer. Needed with borrow.
                properties:
                  caBundle:
                    description: 'caBundle is the PEM bundle that signs the certificate
                      of server. Empty: the roots of the machine.'
                    format: byte
                    maxLength: 1048576
                    type: string
                  peeringName:
                    description: peeringName is the name of the Peering at the peer
                      that stands for this cluster. Its status carries the offer.
                    maxLength: 40
                    minLength: 1
                    type: string
                  secretName:
                    description: |-
                      secretName names the Secret in the namespace spillway-system of this cluster with the long-lived credential,
                      under the key token. That credential can do one thing at the peer: request the short-lived token used for
                      everything else.
                    maxLength: 253
                    minLength: 1
                    type: string
                  server:
                    description: |-
                      server is the address of the peer's API server as seen from the pods of this cluster, for example
                      https://203.0.113.7:6443.
                    maxLength: 512
                    type: string
                    x-kubernetes-validations:
                    - message: server must be an https URL, for example https://203.0.113.7:6443
                      rule: isURL(self) && url(self).getScheme() == 'https'
                  tenantNamespace:
                    description: tenantNamespace is the namespace at the peer that
                      holds this cluster's identity there.
                    maxLength: 63
                    minLength: 1
                    type: string
                  tlsServerName:
                    description: |-
                      tlsServerName is the name that the certificate of server is checked against, as tls-server-name in a kubeconfig.
                      It is not used with via Tunnel. Default: the host of server.
                    maxLength: 253
                    type: string
                  via:
                    default: Direct
                    description: |-
                      via says which way this cluster's controller takes to the API server. Direct: to server. Tunnel: through the
                      tunnel to the peer's Service default/kubernetes, so that no other port than the tunnel's must be open; needs
                      tunnel mode Tunnel. Default Direct.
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
                description: 'borrow makes this cluster a consumer of the peer: the
                  peer appears here as a virtual node.'
                properties:
                  labels:
                    additionalProperties:
                      type: string
                    description: labels are put on the virtual node beside those that
                      Spillway sets.
                    maxProperties: 64
                    type: object
                  nodeName:
                    description: 'nodeName is the name of the virtual node. Default:
                      spillway- and the name of the Peering. Immutable.'
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'nodeName must be a name that a Node can have: a-z,
                        0-9, - and ., starting and ending with a letter or digit'
                      rule: size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  openPorts:
                    description: |-
                      openPorts says at which ports pods in the peer reach the endpoints of your Services at home: Service (those of the Service; every port
                      of a headless one) or All. It applies to tunnels of mode Tunnel. Default: Service; a Peering from before this field keeps All.
                    enum:
                    - Service
                    - All
                    type: string
                  openServices:
                    description: |-
                      openServices says whose Services the peer gets and reaches. Allowed: those of the namespaces that may run pods in this peer, and of
                      those with the label spillway.dev/offload=services. All: also those of namespaces that may run pods only in other peers, as long as
                      this peer runs pods of this cluster or may do so. Default: Allowed; a Peering from before this field keeps All.
                    enum:
                    - Allowed
                    - All
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .nodeName
                  message: nodeName cannot be changed while pods may be bound to the
                    node. Delete the Peering and peer again
                  rule: '(has(self.nodeName) ? self.nodeName : "") == (has(oldSelf.nodeName)
                    ? oldSelf.nodeName : "")'
              clusterID:
                description: |-
                  clusterID identifies the peer: the UID of its kube-system namespace, or its ClusterProperty
                  cluster.clusterset.k8s.io (KEP-2149) where that is set. Immutable.
                maxLength: 63
                minLength: 1
                pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: 'clusterID cannot be changed: a Peering is with one cluster
                    for its whole life. Delete it and peer again'
                  rule: self == oldSelf
              services:
                description: |-
                  services says which exported Services (multicluster.x-k8s.io) the two clusters exchange. Needs tunnel mode Tunnel, and the same field in the
                  peer's Peering for this cluster. Absent: none.
                properties:
                  maxImports:
                    description: |-
                      maxImports is how many of the peer's exports this cluster imports, 1 to 5000. Each that is not headless takes a ClusterIP here. Imports that
                      exist stay if the limit is lower; further exports are refused, and the condition ServicesExchanged says so. Default 1000.
                    format: int32
                    maximum: 5000
                    minimum: 1
                    type: integer
                  namespaces:
                    description: |-
                      namespaces are those whose exported Services the peer gets, and in which its exported Services appear here. The value * stands for all
                      but those whose names begin with kube-, spillway- or openshift.
                    items:
                      maxLength: 63
                      pattern: ^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - namespaces
                type: object
              share:
                description: 'share makes this cluster a provider for the peer: its
                  pods may run here, within these limits.'
                properties:
                  endpointCIDRs:
                    description: |-
                      endpointCIDRs are the private CIDRs that EndpointSlices of the tenant may lead to, in addition to those of the tunnel. With tunnel mode
                      External, list the pod CIDRs of the consumer. Other private addresses are then refused. Default: none.
                    items:
                      maxLength: 49
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: endpointCIDRs are written like 10.101.0.0/16
                      rule: self.all(c, isCIDR(c))
                  enforceTerms:
                    description: |-
                      enforceTerms says whether this cluster refuses pods of the tenant that break priorityClassName, nodeSelector,
                      maxGracePeriodSeconds, tolerableTaints or volumes. Early versions of Spillway at the consumer do not know these, so all
                      their new pods would be refused. Default: true; for a tenant from before an upgrade, as soon as its pods follow
                      them.
                    type: boolean
                  holdDrainsSeconds:
                    description: |-
                      holdDrainsSeconds is how long PodDisruptionBudgets of the tenant may delay the drain of a node, in seconds after
                      the node was cordoned. Then the drain continues without them. At least 1. Absent (default): the tenant can have
                      no PodDisruptionBudgets. An autoscaler also returns such nodes later.
                    format: int64
                    minimum: 1
                    type: integer
                  ingressAnnotations:
                    description: |-
                      ingressAnnotations are the annotations that Ingresses of the tenant may have, as NAME or PREFIX*, for example nginx.ingress.kubernetes.io/*.
                      Many controllers obey them, also those of DNS and certificates. Empty (default): any.
                    items:
                      maxLength: 317
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: ingressAnnotations are written like example.com/name
                        or example.com/*
                      rule: self.all(a, a.matches('^[a-zA-Z0-9][-a-zA-Z0-9_./]*[*]?$'))
                  ingressClassName:
                    description: |-
                      ingressClassName is the class by which Ingresses of the tenant are served here: those of its offloaded namespaces
                      follow, with their certificates, and can have no other class. The class must serve any host that the tenant names.
                      Label the namespace of its controller spillway.dev/ingress-controller=CLASS, so that it reaches the tenant's pods, here and at
                      home. Empty (default): none follow.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'ingressClassName must be the name of an IngressClass:
                        a-z, 0-9, - and ., starting and ending with a letter or digit'
                      rule: size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  ingressEndpoints:
                    description: |-
                      ingressEndpoints says where EndpointSlices of the tenant may lead if it has an ingressClassName. Your ingress controller connects to their
                      addresses from inside this cluster. Restricted: to the tenant's cluster through the tunnel, to endpointCIDRs and to public addresses, and never
                      to DNS names. Any: also to DNS names and, without a tunnel and endpointCIDRs, to any address. Default Restricted; for a tenant from before an
                      upgrade, Any.
                    enum:
                    - Restricted
                    - Any
                    type: string
                  ingressExternalNames:
                    description: |-
                      ingressExternalNames says whether Ingresses of the tenant may lead to Services of type ExternalName. Your ingress controller may follow such a
                      name to Services of yours. Refused: they may not, and rules with such a backend do not follow. Pods of the tenant can use these Services anyway.
                      Default Refused; for a tenant from before an upgrade, Allowed.
                    enum:
                    - Refused
                    - Allowed
                    type: string
                  ingressHosts:
                    description: |-
                      ingressHosts are the hosts that Ingresses of the tenant may name, as HOST or *.DOMAIN. Each of its rules then needs one. Empty (default): any
                      host.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: ingressHosts are written like shop.example.com or *.example.com
                      rule: self.all(h, h.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))
                  maxGracePeriodSeconds:
                    description: |-
                      maxGracePeriodSeconds is how long pods of the tenant may take to end, in seconds, so that the drain of a node
                      finishes. At least 1. Absent (default): no limit.
                    format: int64
                    minimum: 1
                    type: integer
                  maxNamespaces:
                    description: |-
                      maxNamespaces is how many namespaces the tenant may have here. It keeps those that it has. A value above 4000 counts as 4000. Default
                      1000; for a tenant from before an upgrade, 4000.
                    format: int32
                    minimum: 1
                    type: integer
                  namespaceNames:
                    default: Suffixed
                    description: |-
                      namespaceNames says how the namespaces of the tenant are called here. Suffixed (default): as at home, with a suffix
                      that tells consumers apart. SameIfFree: as at home where no namespace of that name is here, so that
                      SERVICE.NAMESPACE.svc.cluster.local means the same in both clusters; a tenant then takes names that you may want
                      later. Names that Kubernetes or Spillway use are never given. A namespace keeps its name.
                    enum:
                    - Suffixed
                    - SameIfFree
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: |-
                      nodeSelector picks the nodes that are offered, by labels. Pods of the tenant run on no others. Empty: every schedulable
                      node.
                    maxProperties: 64
                    type: object
                  percent:
                    default: 100
                    description: |-
                      percent of what the selected nodes have free for this tenant: allocatable minus the requests of all pods that
                      are not the tenant's. 1 to 100, default 100.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  podSecurity:
                    default: baseline
                    description: podSecurity is the Pod Security Standard that is
                      enforced in the namespaces of the tenant. Default baseline.
                    enum:
                    - privileged
                    - baseline
                    - restricted
                    type: string
                  priorityClassName:
                    description: |-
                      priorityClassName is the PriorityClass that the pods of the tenant have. It must be below 0: then pods of this cluster,
                      which have 0 unless they say otherwise, get room first, and evict pods of the tenant where there is none. A cluster
                      autoscaler adds nodes for pods of the tenant only if it is -10 or more. Default spillway-tenant (-1000000), which comes
                      with the installation.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: 'priorityClassName must be the name of a PriorityClass:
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
                      resources is the most that the tenant may use, whatever is free. Resources that are not listed have no such
                      limit. storage limits what the claims of the tenant request. Containers that request no CPU or memory then get a small request, so that they count too: a tenth of the
                      limit, at most 100m and 128Mi.
                    type: object
                  tokenRenewal:
                    description: |-
                      tokenRenewal says what may request the tenant's one-hour tokens. Credential: only its long-lived credential, so a stolen token expires. Any:
                      also a token itself, which early versions of Spillway at the consumer try first. With Credential they keep working, but are slower for 12
                      minutes of each hour. Default Credential; for a tenant from before an upgrade, Any until its consumer is upgraded.
                    enum:
                    - Credential
                    - Any
                    type: string
                  tolerableTaints:
                    description: |-
                      tolerableTaints are the taints of nodes that pods of the tenant may tolerate, as KEY (with any value) or KEY=VALUE. Pods get
                      such a toleration from the patch of an OffloadPolicy at home, or from this cluster's own admission. Nodes with these taints
                      do not add to the offer. Empty (default): none, but that a node is not ready, not reachable or short of memory.
                    items:
                      maxLength: 381
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: tolerableTaints are written KEY or KEY=VALUE, without
                        effect, for example dedicated=tenants
                      rule: self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))
                  volumes:
                    description: |-
                      volumes says which volumes pods of the tenant may mount. Portable: those that Kubernetes fills or makes for them, such as ConfigMaps, Secrets,
                      claims and empty ones. Any: also those that a node mounts from a server which the pod names, such as NFS and iSCSI, with the node's own
                      access to your network. Default Portable; for a tenant from before an upgrade, Any.
                    enum:
                    - Portable
                    - Any
                    type: string
                type: object
              tunnel:
                description: 'tunnel says how the pod networks of the two clusters
                  are joined. Absent: mode Off.'
                properties:
                  acceptedRanges:
                    description: |-
                      acceptedRanges are pod ranges of the peer that this cluster may use as they are: packets for them then go to the peer.
                      `spillway peer` adds those that are free. A range that is not listed gets an alias, and so does one that overlaps a range of
                      this cluster or of another peer, or a route of a node. Form: 10.101.0.0/16. Default: none.
                    items:
                      maxLength: 49
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  aliases:
                    description: |-
                      aliases say under which range this cluster sees a range of the peer. The controller writes an entry for every range
                      of the peer: with range and as the same where it is seen as it is (see acceptedRanges), otherwise with an as from a pool, as for
                      the addresses of nodes and of the API server always. An entry stays as long as the peer has the range and neither a range of
                      ours nor a route of one of our nodes overlaps it. One that is set by hand is left alone. While a range has no entry, nothing
                      is sent to it.
                    items:
                      description: 'Alias maps a range to another of the same size,
                        address by address: the host bits stay.'
                      properties:
                        as:
                          description: as it is seen by the other cluster.
                          maxLength: 49
                          type: string
                        range:
                          description: range as it is in the cluster that has it.
                          maxLength: 49
                          type: string
                      required:
                      - as
                      - range
                      type: object
                      x-kubernetes-validations:
                      - message: range and as must be ranges of the same size and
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
                      endpoints, where the peer reaches the gateways of this cluster, instead of those that are found (the addresses
                      of the gateway nodes, or of the Services spillway-gateway-0, -1 …). Number 0 is of gateway slot 0. Form: HOST:PORT
                      with an IP address or a DNS name. One entry "none" says that this cluster cannot be reached and begins itself.
                    items:
                      maxLength: 261
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  mode:
                    default: Tunnel
                    description: |-
                      mode is Tunnel (Spillway joins the networks), External (the user routes between them; Spillway installs nothing
                      and uses the addresses of the peer as they are) or Off (pods are not reached across clusters). Default Tunnel.
                    enum:
                    - Tunnel
                    - External
                    - "Off"
                    type: string
                  remote:
                    description: |-
                      remote is what the peer says of its network: status.tunnel.local of the peer's Peering. Written by `spillway
                      peer` once and kept up by the controllers afterwards; it may be written by hand.
                    properties:
                      aliases:
                        description: |-
                          aliases say under which range that cluster sees a range of the reader. A range among seenRanges without entry is
                          seen as it is.
                        items:
                          description: 'Alias maps a range to another of the same
                            size, address by address: the host bits stay.'
                          properties:
                            as:
                              description: as it is seen by the other cluster.
                              maxLength: 49
                              type: string
                            range:
                              description: range as it is in the cluster that has
                                it.
                              maxLength: 49
                              type: string
                          required:
                          - as
                          - range
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be ranges of the same size
                              and family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - range
                        x-kubernetes-list-type: map
                      gateways:
                        description: |-
                          gateways are the gateway slots. Slot k of one cluster speaks with slot k of the other; those that only one of the
                          two has carry nothing.
                        items:
                          description: GatewaySlot is a place that one gateway of
                            a cluster fills at a time. Its key stays when another
                            gateway takes over.
                          properties:
                            endpoints:
                              description: 'endpoints, best first: HOST:PORT with
                                an IP address or a DNS name, UDP. Empty: cannot be
                                reached, begins itself.'
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                            publicKey:
                              description: publicKey is the WireGuard key of the slot,
                                base64.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            tlsEndpoints:
                              description: tlsEndpoints take the same packets over
                                TLS on TCP, for where UDP is blocked. HOST:PORT, best
                                first.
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
                      openShortcuts:
                        description: openShortcuts are those of the reader that lead
                          to pods in that cluster, by their as.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      ranges:
                        description: ranges of addresses in that cluster.
                        items:
                          description: NetworkRange is a range of addresses in a cluster.
                          properties:
                            cidr:
                              description: cidr, for example 10.244.0.0/16.
                              maxLength: 49
                              type: string
                              x-kubernetes-validations:
                              - message: cidr must be a range such as 10.244.0.0/16
                                  or fd00:1::/48
                                rule: isCIDR(self)
                            kind:
                              description: kind says what the addresses are.
                              enum:
                              - Pods
                              - Nodes
                              - API
                              type: string
                            standsFor:
                              description: 'standsFor is there if the range is really
                                one of a third cluster: a digest of both. Who does
                                not know them learns nothing from it.'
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
                          sampleNodes are addresses of nodes of that cluster, as they are there: some gateways and some others. Nodes of the
                          reader send probes to them, through everything that packets between nodes pass.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: set
                      samplePods:
                        description: samplePods are pods on some nodes of that cluster.
                          Gateways of the reader try whether packets get there.
                        items:
                          description: SamplePod is a pod of a cluster, as it is there.
                          properties:
                            address:
                              description: address of the pod.
                              maxLength: 45
                              type: string
                            node:
                              description: node is an address of its node.
                              maxLength: 45
                              type: string
                          required:
                          - address
                          - node
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      seenRanges:
                        description: |-
                          seenRanges are the ranges of the reader that aliases speak of: the reader knows by it that its present ranges
                          have been judged.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      shortcuts:
                        description: |-
                          shortcuts are asked for by that cluster where both know each other, and a third one has pods in both: these pods then reach each
                          other directly, instead of by way of their own cluster.
                        items:
                          description: Shortcut is a range of the reader under which
                            pods of one tenant reach those of the same tenant there,
                            and what is exported to its cluster.
                          properties:
                            as:
                              description: as these pods see it.
                              maxLength: 49
                              type: string
                            range:
                              description: range as it is in the cluster of the reader.
                              maxLength: 49
                              type: string
                            tenant:
                              description: tenant is a digest of the range and the
                                cluster whose pods these are. Who does not know both
                                learns nothing from it.
                              maxLength: 32
                              type: string
                          required:
                          - as
                          - range
                          - tenant
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be ranges of the same size
                              and family, for example 10.244.0.0/16 and 100.64.0.0/16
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
                          takenRanges stand for other clusters there: the reader is to see that cluster under none of them. Named only while it does,
                          since packets then cannot be told apart.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      takesOthers:
                        description: |-
                          takesOthers says that the reader may name ranges of other clusters among its own, behind which its Services have pods: that
                          cluster has room for their aliases. Those of early versions do not say so.
                        type: boolean
                    type: object
                type: object
            required:
            - clusterID
            type: object
            x-kubernetes-validations:
            - message: set borrow (run pods in the peer), share (let the peer run
                pods here), or both
              rule: has(self.borrow) || has(self.share)
            - message: 'borrow needs api: the address of the peer''s API server and
                the Secret with the credential it gave out'
              rule: '!has(self.borrow) || has(self.api)'
            - message: 'api.via Tunnel needs tunnel with mode Tunnel: otherwise there
                is no tunnel to go through'
              rule: '!has(self.api) || !has(self.api.via) || self.api.via != ''Tunnel''
                || (has(self.tunnel) && (!has(self.tunnel.mode) || self.tunnel.mode
                == ''Tunnel''))'
          status:
            default:
              observedGeneration: -1
            description: status is the last known state. Only the controller writes
              it.
            properties:
              clusterID:
                description: clusterID is the id of the cluster that holds this object.
                  A consumer compares it with what it expects.
                type: string
              conditions:
                description: conditions are TenantReady, Authenticated, NodeReady,
                  TunnelUp and Ready. NodeGuarded is present only while it is False.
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
              nodeFeatures:
                description: nodeFeatures are the features that all lent nodes have
                  in status.declaredFeatures (with share).
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              nodeLabels:
                additionalProperties:
                  type: string
                description: |-
                  nodeLabels say what the offered nodes are: labels that all of them share, among kubernetes.io/arch,
                  kubernetes.io/os and topology.kubernetes.io/region and zone (with share).
                type: object
              nodes:
                description: nodes are the virtual nodes that stand for the peer (with
                  borrow).
                items:
                  description: VirtualNode is a Node of this cluster that stands for
                    (part of) the peer.
                  properties:
                    name:
                      description: name of the Node.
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
                  the status speaks of.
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
                  offer is what this cluster lets the tenant use in all, what it already uses included (with share). Written at
                  most twice a second, and only when it changed.
                type: object
              openNamespaces:
                description: openNamespaces are the namespaces of this cluster whose
                  Service endpoints the peer may reach (with borrow).
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              openServices:
                description: openServices is the value of spec.borrow.openServices
                  that is in effect (with borrow).
                type: string
              tenant:
                description: tenant is what this cluster has created for the peer
                  (with share).
                properties:
                  dns:
                    description: |-
                      dns says where pods of the tenant are answered under the names of their home, although its namespaces may have other
                      names here. Absent: they are not, and ask this cluster's own DNS.
                    properties:
                      clusterDomain:
                        description: clusterDomain is the domain of the provider's
                          Services, for example cluster.local.
                        maxLength: 253
                        minLength: 1
                        type: string
                      nameservers:
                        description: nameservers are IP addresses, best first.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 3
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      upstream:
                        description: |-
                          upstream is where the provider's own DNS answers its pods, as ADDRESS:PORT, best first: the agents of its nodes ask there. Absent: a controller of
                          an earlier version does not say it, and they ask Service kube-system/kube-dns.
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
                    description: exchange says that the consumer may say in namespace
                      which Services it exports.
                    type: boolean
                  ingressClassName:
                    description: 'ingressClassName is the class by which Ingresses
                      of the tenant are served. Empty: none are.'
                    type: string
                  ingressEndpoints:
                    description: ingressEndpoints is the effective value of share.ingressEndpoints.
                    type: string
                  maxNamespaces:
                    description: maxNamespaces is the effective value of share.maxNamespaces.
                    format: int32
                    type: integer
                  namespace:
                    description: namespace holds the tenant's identity and its requests
                      for namespaces.
                    type: string
                  namespaces:
                    description: namespaces are those the tenant asked for and may
                      use.
                    items:
                      description: TenantNamespace maps a namespace of the consumer
                        to its twin in the provider.
                      properties:
                        name:
                          description: name of the namespace in the consumer.
                          type: string
                        remoteName:
                          description: remoteName of the namespace in the provider.
                          type: string
                        uid:
                          description: uid of the namespace in the provider. The pods
                            there name it as their controller.
                          type: string
                      required:
                      - name
                      - remoteName
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  renewalSecretName:
                    description: renewalSecretName names the Secret in namespace with
                      the long-lived credential to hand to the consumer.
                    type: string
                  terms:
                    description: 'terms are what this cluster asks of the tenant''s
                      pods. Absent: nothing.'
                    properties:
                      enforced:
                        description: enforced says that pods which do not keep to
                          these terms are refused.
                        type: boolean
                      homeReadiness:
                        description: |-
                          homeReadiness says that pods can have the readiness gate spillway.dev/ReadyAtHome: its condition follows their annotation
                          spillway.dev/ready-at-home.
                        type: boolean
                      ingressExternalNames:
                        description: 'ingressExternalNames says whether Ingresses
                          may lead to Services of type ExternalName, as in share.ingressExternalNames.
                          Empty: they may.'
                        type: string
                      keepsBudgets:
                        description: keepsBudgets says that PodDisruptionBudgets of
                          the consumer hold up drains here for a while.
                        type: boolean
                      maxGracePeriodSeconds:
                        description: 'maxGracePeriodSeconds is how long a pod may
                          take to end. Absent: as long as it wants.'
                        format: int64
                        type: integer
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: 'nodeSelector has the labels of the nodes that
                          are offered. Empty: every node is.'
                        type: object
                      podSecurity:
                        description: 'podSecurity is the Pod Security Standard that
                          pods have to meet. Empty: not known.'
                        type: string
                      priorityClassName:
                        description: 'priorityClassName of the pods. Empty: they name
                          none.'
                        type: string
                      tolerableTaints:
                        description: tolerableTaints are the taints of nodes that
                          a pod may tolerate, as KEY or KEY=VALUE.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: set
                      volumes:
                        description: 'volumes that pods may mount, as in share.volumes.
                          Empty: any.'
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
                description: tunnel says what the peer must know of this cluster's
                  network, and what was measured (with tunnel).
                properties:
                  apiAddress:
                    description: |-
                      apiAddress is the address at which pods and nodes of this cluster reach the peer's API server through the
                      tunnel, for example 100.127.3.9:443. Its certificate speaks for kubernetes.default.svc. Written by the controller.
                    type: string
                  local:
                    description: |-
                      local is what the peer must know: it belongs into spec.tunnel.remote of the peer's Peering. Written by the
                      controller.
                    properties:
                      aliases:
                        description: |-
                          aliases say under which range that cluster sees a range of the reader. A range among seenRanges without entry is
                          seen as it is.
                        items:
                          description: 'Alias maps a range to another of the same
                            size, address by address: the host bits stay.'
                          properties:
                            as:
                              description: as it is seen by the other cluster.
                              maxLength: 49
                              type: string
                            range:
                              description: range as it is in the cluster that has
                                it.
                              maxLength: 49
                              type: string
                          required:
                          - as
                          - range
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be ranges of the same size
                              and family, for example 10.244.0.0/16 and 100.64.0.0/16
                            rule: isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength()
                              == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family()
                              == cidr(self.__as__).ip().family()
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - range
                        x-kubernetes-list-type: map
                      gateways:
                        description: |-
                          gateways are the gateway slots. Slot k of one cluster speaks with slot k of the other; those that only one of the
                          two has carry nothing.
                        items:
                          description: GatewaySlot is a place that one gateway of
                            a cluster fills at a time. Its key stays when another
                            gateway takes over.
                          properties:
                            endpoints:
                              description: 'endpoints, best first: HOST:PORT with
                                an IP address or a DNS name, UDP. Empty: cannot be
                                reached, begins itself.'
                              items:
                                maxLength: 261
                                type: string
                              maxItems: 8
                              type: array
                              x-kubernetes-list-type: atomic
                            publicKey:
                              description: publicKey is the WireGuard key of the slot,
                                base64.
                              pattern: ^[A-Za-z0-9+/]{43}=$
                              type: string
                            tlsEndpoints:
                              description: tlsEndpoints take the same packets over
                                TLS on TCP, for where UDP is blocked. HOST:PORT, best
                                first.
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
                      openShortcuts:
                        description: openShortcuts are those of the reader that lead
                          to pods in that cluster, by their as.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      ranges:
                        description: ranges of addresses in that cluster.
                        items:
                          description: NetworkRange is a range of addresses in a cluster.
                          properties:
                            cidr:
                              description: cidr, for example 10.244.0.0/16.
                              maxLength: 49
                              type: string
                              x-kubernetes-validations:
                              - message: cidr must be a range such as 10.244.0.0/16
                                  or fd00:1::/48
                                rule: isCIDR(self)
                            kind:
                              description: kind says what the addresses are.
                              enum:
                              - Pods
                              - Nodes
                              - API
                              type: string
                            standsFor:
                              description: 'standsFor is there if the range is really
                                one of a third cluster: a digest of both. Who does
                                not know them learns nothing from it.'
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
                          sampleNodes are addresses of nodes of that cluster, as they are there: some gateways and some others. Nodes of the
                          reader send probes to them, through everything that packets between nodes pass.
                        items:
                          maxLength: 45
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: set
                      samplePods:
                        description: samplePods are pods on some nodes of that cluster.
                          Gateways of the reader try whether packets get there.
                        items:
                          description: SamplePod is a pod of a cluster, as it is there.
                          properties:
                            address:
                              description: address of the pod.
                              maxLength: 45
                              type: string
                            node:
                              description: node is an address of its node.
                              maxLength: 45
                              type: string
                          required:
                          - address
                          - node
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      seenRanges:
                        description: |-
                          seenRanges are the ranges of the reader that aliases speak of: the reader knows by it that its present ranges
                          have been judged.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      shortcuts:
                        description: |-
                          shortcuts are asked for by that cluster where both know each other, and a third one has pods in both: these pods then reach each
                          other directly, instead of by way of their own cluster.
                        items:
                          description: Shortcut is a range of the reader under which
                            pods of one tenant reach those of the same tenant there,
                            and what is exported to its cluster.
                          properties:
                            as:
                              description: as these pods see it.
                              maxLength: 49
                              type: string
                            range:
                              description: range as it is in the cluster of the reader.
                              maxLength: 49
                              type: string
                            tenant:
                              description: tenant is a digest of the range and the
                                cluster whose pods these are. Who does not know both
                                learns nothing from it.
                              maxLength: 32
                              type: string
                          required:
                          - as
                          - range
                          - tenant
                          type: object
                          x-kubernetes-validations:
                          - message: range and as must be ranges of the same size
                              and family, for example 10.244.0.0/16 and 100.64.0.0/16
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
                          takenRanges stand for other clusters there: the reader is to see that cluster under none of them. Named only while it does,
                          since packets then cannot be told apart.
                        items:
                          maxLength: 49
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                      takesOthers:
                        description: |-
                          takesOthers says that the reader may name ranges of other clusters among its own, behind which its Services have pods: that
                          cluster has room for their aliases. Those of early versions do not say so.
                        type: boolean
                    type: object
                  openPorts:
                    description: 'openPorts is what is in force of spec.borrow.openPorts.
                      Empty: All. Written by the controller.'
                    type: string
                  paths:
                    description: |-
                      paths are the tunnels between gateway slots, as measured by the gateway of this cluster that holds the slot.
                      Written by gateways on a change, and at most once a minute for figures alone.
                    items:
                      description: TunnelPath is the tunnel between gateway slots
                        of the same number.
                      properties:
                        endpoint:
                          description: endpoint of the peer in use, HOST:PORT.
                          type: string
                        lastChangeTime:
                          description: lastChangeTime is when up last changed.
                          format: date-time
                          type: string
                        leadsOn:
                          description: leadsOn says that the gateway leads packets
                            of the peer on to pods in other peers. Those of early
                            versions do not.
                          type: boolean
                        lossPercent:
                          description: lossPercent of the last 100 probes.
                          format: int32
                          type: integer
                        mtu:
                          description: mtu is the largest packet that passes inside
                            the tunnel, bytes.
                          format: int32
                          type: integer
                        node:
                          description: node of this cluster that holds the slot.
                          type: string
                        reason:
                          description: 'reason why it is not up: NoHandshake, ProbesLost
                            or LargePacketsLost, as in the condition TunnelUp. Empty
                            while up.'
                          maxLength: 64
                          type: string
                        receivedBytes:
                          description: receivedBytes and sentBytes since the gateway
                            took the slot.
                          format: int64
                          type: integer
                        rtt:
                          description: rtt is the median round trip of the last probes.
                          type: string
                        sentBytes:
                          format: int64
                          type: integer
                        slot:
                          description: slot number, from 0.
                          format: int32
                          type: integer
                        transport:
                          description: transport is UDP, or TLS where UDP did not
                            pass.
                          type: string
                        unreached:
                          description: unreached are pods among the peer's samplePods
                            to which no packet gets, as they are seen here.
                          items:
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: atomic
                        up:
                          description: up says that packets of the size mtu pass in
                            both directions.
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
                      podSource says who tells which addresses the pods of each node have: PodCIDRs, the Nodes themselves; Calico, its BlockAffinities; Cilium, its
                      CiliumNodes; OVN, an annotation of the Nodes; Pods, nobody but the pods. Empty: PodCIDRs. Written by the controller.
                    type: string
                type: object
              violations:
                description: |-
                  violations are the first 20 namespaces that have something in the peer although a data residency rule forbids it (with borrow).
                  `spillway audit` lists all.
                items:
                  description: Violation is a namespace that has something in a peer
                    although a data residency rule forbids it.
                  properties:
                    message:
                      description: message names the rule.
                      type: string
                    namespace:
                      description: namespace is the name of the namespace in this
                        cluster.
                      type: string
                    pods:
                      description: pods is how many running pods keep the violation
                        in place.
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
        - message: 'the name of a Peering becomes part of node and namespace names:
            use at most 40 characters'
          rule: size(self.metadata.name) <= 40
        - message: 'the name of a Peering becomes part of namespace names, which have
            no dots: use a-z, 0-9 and -'
          rule: '!self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}
