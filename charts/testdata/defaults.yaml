---
# Source: templates/priorityclass.yaml
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-controller
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
value: 1000000000
globalDefault: false
description: "Spillway's controller. While it is down, no pods are created in or removed from peers."
---
# Source: templates/priorityclass.yaml
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
value: 1000000000
globalDefault: false
description: "Spillway's agents. While one is down, its node gets no updates about peers."
---
# Source: templates/priorityclass.yaml
# For tenants' pods. This cluster's own pods are scheduled first, and preempt them when capacity is short.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
value: -1000000
preemptionPolicy: Never
globalDefault: false
description: "Pods that other clusters offload to this one. This cluster's own pods take priority."
---
# Source: templates/priorityclass.yaml
# For tenants' pods in pools that grow. The cluster autoscaler ignores pods below -10: it adds no node for them, and
# deletes their nodes as empty.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant-scale-up
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
value: -10
preemptionPolicy: Never
globalDefault: false
description: "Pods that other clusters offload to a pool that grows. Autoscalers add nodes for them."
---
# Source: templates/priorityclass.yaml
# For the pods of trusted tenants. They rank with this cluster's own pods, and preempt none.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant-trusted
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
value: 0
preemptionPolicy: Never
globalDefault: false
description: "Pods that trusted clusters offload to this one. They have the default priority."
---
# Source: templates/namespace.yaml
# The agents use the host network, which requires the Pod Security level privileged. They have their own namespace, so
# that the rest of Spillway stays restricted, and users who may run pods here cannot mount the tunnel keys.
apiVersion: v1
kind: Namespace
metadata:
  name: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
---
# Source: templates/networkpolicy.yaml
# Restricts the controller's traffic. Agents use the host network, to which NetworkPolicies do not apply.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: spillway-controller
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: spillway
      app.kubernetes.io/instance: spillway
      app.kubernetes.io/component: controller
  policyTypes: [Ingress]
  ingress:
    # The admission webhook.
    - ports:
        - {port: 9443, protocol: TCP}
    # The kubelet API of virtual nodes, for the API server and for node metrics scrapers.
    - ports:
        - {port: 10350, endPort: 20349, protocol: TCP}
    # Tenants' requests for resource usage, which the API server proxies.
    - ports:
        - {port: 9444, protocol: TCP}
    # Peers' probes of a sample pod, which the pod has to refuse itself if its node's kernel cannot. Nothing listens here.
    - ports:
        - {port: 51899, protocol: TCP}
    # Health and metrics.
    - ports:
        - {port: 9641, protocol: TCP}
---
# Source: templates/guard.yaml
# Guard pods are system-node-critical, so that no pod can preempt them. Some cloud providers (GKE) admit such pods only
# in a namespace that has a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: spillway-guard
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  hard: {pods: "1000"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical]}
---
# Source: templates/controller.yaml
# Drains evict one replica at a time. An unhealthy replica never blocks a drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: spillway-controller
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: spillway
      app.kubernetes.io/instance: spillway
      app.kubernetes.io/component: controller
---
# Source: templates/rbac.yaml
# Permissions of spillwayd in its own cluster. The comment on each rule says why it is needed, and is published in
# docs/reference/permissions.md.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillwayd
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
automountServiceAccountToken: false
---
# Source: templates/rbac.yaml
# Permissions of the node agent (spillwayd node).
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-node
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
automountServiceAccountToken: false
---
# Source: templates/rbac.yaml
# Agents on gateways use this ServiceAccount to read the gateway keys and to renew Leases. No pod runs as it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-gateway
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
automountServiceAccountToken: false
---
# Source: templates/rbac.yaml
# The identity with which `spillway doctor` reads the agents' reports. Its user needs permission to request a token for
# it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-report
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
automountServiceAccountToken: false
---
# Source: templates/storageclass.yaml
# A PVC of this class gets its volume where its first pod is scheduled: at home or in a peer. Later pods follow the
# volume.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: spillway
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
provisioner: spillway.dev/volumes
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
# parameters:
#   spillway.dev/remote-class: fast     # the class at a peer; by default the peer's default class
#   spillway.dev/local-class: standard  # the class at home; by default the default class
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillwayd
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Reconcile Peerings and report their status.
  - apiGroups: [spillway.dev]
    resources: [peerings]
    verbs: [get, list, watch, patch]
  - apiGroups: [spillway.dev]
    resources: [peerings/status]
    verbs: [patch]
  # Read OffloadPolicies and report their status.
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies]
    verbs: [get, list, watch]
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies/status]
    verbs: [patch]
  # Read Migrations, report their progress, and record their outcome in an annotation.
  - apiGroups: [spillway.dev]
    resources: [migrations]
    verbs: [get, list, watch, patch]
  - apiGroups: [spillway.dev]
    resources: [migrations/status]
    verbs: [patch]
  # Evict pods that violate a policy, return home or migrate. Eviction respects PodDisruptionBudgets.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Bind pods whose required pod affinity is satisfied in a peer to its virtual node, which the scheduler rejects.
  - apiGroups: [""]
    resources: [pods/binding]
    verbs: [create]
  # Register the mutating pod webhook for namespaces with OffloadPolicies or Migrations.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [spillway-webhook]
    verbs: [get, patch]
  # As a provider, register the webhook that checks new tenant pods against the tenant's share.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [spillway-webhook]
    verbs: [get, patch]
  # Read the cluster ID from its ClusterProperty, if there is one (KEP-2149).
  - apiGroups: [about.k8s.io]
    resources: [clusterproperties]
    verbs: [get]
  # Detect whether the ClusterProfile CRD is installed (KEP-4322).
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [clusterprofiles.multicluster.x-k8s.io]
    verbs: [list, watch]
  # Manage virtual nodes, and the labels of gateways. As a provider, read the capacity of real nodes.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [nodes/status]
    verbs: [patch]
  # Give each virtual node a CSINode, without which the cluster autoscaler can stop.
  - apiGroups: [storage.k8s.io]
    resources: [csinodes]
    verbs: [create, patch]
  # Virtual node heartbeats and leader election.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
  # Manage the pods on virtual nodes. As a provider, read the resource requests of all pods, and end the protection of
  # tenants' pods that hold a node for too long.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  # Record Events for offloaded pods, and look up those that an earlier process recorded.
  - apiGroups: [""]
    resources: [events]
    verbs: [get, create, patch]
  # Bursting and Migrations: read the workloads whose pods move and their availability, list the cluster autoscaler's
  # Events while pods are pending, and run the Jobs of Migration gates.
  - apiGroups: [apps]
    resources: [deployments, replicasets, statefulsets]
    verbs: [list, watch]
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, list]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, create]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  # Bursting: read how many pods a group has, so that they go to one place together.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [list, watch]
  - apiGroups: [scheduling.k8s.io]
    resources: [podgroups]
    verbs: [list, watch]
  # Copy PodDisruptionBudgets to peers that accept them, and do not start moving a pod that two of them select. As a
  # provider, delete a tenant's PodDisruptionBudgets when they block a drain for too long.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch, deletecollection]
  # Copy the ConfigMaps and Secrets that offloaded pods reference, and save the cost counters. As a provider, manage a
  # tenant's credential and namespace requests, and record the results of its deleted twins.
  - apiGroups: [""]
    resources: [configmaps, secrets]
    verbs: [get, list, watch, create, patch]
  # Copy the Services of offloaded namespaces, and the endpoints that the peer cannot discover itself.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch]
  # As a provider, mark the endpoints of an unreachable consumer as not ready.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch, patch]
  # Copy the Ingresses of offloaded namespaces, and their NetworkPolicies, which the peer enforces on twins.
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch]
  # Bursting and Migrations: detect load balancers that target pod IPs, which can cut off pods in a peer.
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses]
    verbs: [list]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [httproutes, grpcroutes]
    verbs: [list]
  - apiGroups: [elbv2.k8s.aws, eks.amazonaws.com]
    resources: [targetgroupbindings]
    verbs: [list]
  # Detect network policies that cannot follow a pod into a peer, or that would cut it off there.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkpolicies, ciliumclusterwidenetworkpolicies]
    verbs: [list, watch]
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [networkpolicies, globalnetworkpolicies]
    verbs: [list, watch]
  - apiGroups: [crd.antrea.io]
    resources: [networkpolicies, clusternetworkpolicies]
    verbs: [list, watch]
  - apiGroups: [policy.networking.k8s.io]
    resources: [clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies]
    verbs: [list, watch]
  # Warn about ServiceAccounts whose cloud role does not follow their pods into a peer.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [list, watch]
  # Request pod-bound tokens, so that offloaded pods keep their ServiceAccount identity.
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    verbs: [create]
  # Request the serving certificate that the kubelet APIs of all virtual nodes share, from the kubelet serving signer.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get, list, watch]
  # Approve its own requests for that certificate. Both permissions are granted only with controller.kubelet.approve.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [kubernetes.io/kubelet-serving]
    verbs: [approve]
  # Authenticate and authorize requests to virtual nodes and /metrics, as a kubelet does.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
  # Provision a volume where the first pod of its PVC is scheduled, update the PVC after an expansion, and clear its
  # selected node if that node is gone. As a provider, retain the disk of a transferred volume whose twin PVC is deleted.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims/status]
    verbs: [patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get, list, watch]
  # Detect the Service CIDRs for the tunnel.
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [list]
  # Detect the pod CIDRs of each node, if the CNI plugin allocates them instead of Kubernetes.
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [blockaffinities, ippools]
    verbs: [list, watch]
  - apiGroups: [cilium.io]
    resources: [ciliumnodes]
    verbs: [list, watch]
  # Label namespaces that have a data residency rule. As a provider, create tenant namespaces and their initial objects.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [serviceaccounts, limitranges]
    verbs: [get, create, patch]
  # Invalidate a tenant's tokens and its invitation when its access is revoked or its credential is discarded.
  - apiGroups: [""]
    resources: [serviceaccounts]
    resourceNames: [consumer, invited]
    verbs: [delete]
  # As a provider, isolate tenant namespaces and grant the tenant access to them.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings]
    verbs: [get, create, patch]
  # Manage tenants' quotas, and trigger a recount when they include pods that were never created. At home, do not start
  # moving a pod if a quota would reject its replacement.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [get, list, watch, create, patch]
  # As a provider, check that the PriorityClass of tenants' pods exists and is below that of the cluster's own pods.
  - apiGroups: [scheduling.k8s.io]
    resources: [priorityclasses]
    verbs: [get]
  # As a provider, limit the devices that tenants' pods can request as extended resources.
  - apiGroups: [resource.k8s.io]
    resources: [deviceclasses]
    verbs: [list, watch]
  # Manage one role per tenant that lets it read its own Peering.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles, clusterrolebindings]
    verbs: [get, create, patch, delete]
  # Bind these roles, and no others, to tenants.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [spillway-tenant, spillway-tenant-identity, spillway-tenant-renewal, spillway-tenant-usage]
    verbs: [bind]
  # As a provider, scrape the resource usage of tenants' pods from the kubelets, and authenticate the tenants that
  # request it.
  - apiGroups: [""]
    resources: [nodes/metrics, nodes/stats]
    verbs: [get]
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Read the tunnel configuration of Peerings, and report the gateways' path measurements.
  - apiGroups: [spillway.dev]
    resources: [peerings]
    verbs: [get, list, watch]
  - apiGroups: [spillway.dev]
    resources: [peerings/status]
    verbs: [patch]
  # Discover the other nodes, and which local pods a peer may reach.
  - apiGroups: [""]
    resources: [nodes, pods, namespaces]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # Translate the ClusterIPs that tenants' Services have at home, which their pods use here.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  # Authenticate and authorize requests to /metrics and /report.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-report
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # `spillway doctor` reads the agents' reports with a ten-minute token.
  - nonResourceURLs: [/report]
    verbs: [get]
---
# Source: templates/rbac.yaml
# Permissions of a tenant in each of its namespaces. spillwayd binds this role there to the tenant and to itself.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Manage twins, including ephemeral containers and in-place resizes.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/ephemeralcontainers, pods/resize]
    verbs: [patch]
  # Proxy logs, exec, attach and port-forward for the tenant's users. WebSocket uses GET, and SPDY uses POST.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/exec, pods/attach, pods/portforward]
    verbs: [get, create]
  # Forward the Events of twins to home.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  # Manage the objects that twins reference, and those that route to or select them.
  - apiGroups: [""]
    resources: [configmaps, secrets, services, persistentvolumeclaims]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, update, delete]
  # Delete the token Secrets of deleted pods in batches.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [deletecollection]
---
# Source: templates/rbac.yaml
# Permissions of a tenant in its identity namespace, spillway-tenant-NAME, which holds its ServiceAccount.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-identity
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # For consumers with chart 0.2. The policy spillway-tenant-tokens refuses it unless share.tokenRenewal is Any.
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [consumer]
    verbs: [create]
  # Write the tenant's namespace requests and network description.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [namespaces, network]
    verbs: [get, patch]
  # Detect a rotation of this cluster's CA.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [kube-root-ca.crt]
    verbs: [get]
---
# Source: templates/rbac.yaml
# The only permission of an invitation: to request a credential. `spillway invite` binds it in the identity namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-invitation
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [invitation]
    verbs: [get, patch]
---
# Source: templates/rbac.yaml
# The only permissions of the long-lived credential: to request short-lived tokens, and its own successor.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-renewal
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [consumer]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [rotation]
    verbs: [get, patch]
---
# Source: templates/rbac.yaml
# Permissions of a tenant in Spillway's namespace: to read the resource usage of its pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-usage
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  - apiGroups: [""]
    resources: [services/proxy]
    resourceNames: ["https:spillway-usage:usage"]
    verbs: [get]
---
# Source: templates/rbac.yaml
# For users: adds read access to Spillway's kinds to the default view, edit and admin roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-view
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies, migrations, peerings, volumetransfers]
    verbs: [get, list, watch]
---
# Source: templates/rbac.yaml
# For users who may offload and migrate the pods of a namespace. Bind it in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-edit
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies, migrations]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
# Source: templates/transfers.yaml
# Additional permissions of spillwayd for moving PVCs between clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillwayd-transfers
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Create the VolumeTransfers of Migrations, run them, and delete those that have ended.
  - apiGroups: [spillway.dev]
    resources: [volumetransfers]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [spillway.dev]
    resources: [volumetransfers/status]
    verbs: [patch]
  # Manage the PVCs that the movers mount. A transfer never deletes the PVC that it moves.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, create, delete]
  # Read the pod template of the workload, whose scheduling constraints and user the movers get.
  - apiGroups: [apps]
    resources: [deployments, statefulsets]
    verbs: [get]
  # Refuse to move the PVC of a Deployment that an autoscaler can give a second replica.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
  # Report why a source disk is not detached.
  - apiGroups: [storage.k8s.io]
    resources: [volumeattachments]
    verbs: [list]
  # Fit the movers into the LimitRanges of their namespace.
  - apiGroups: [""]
    resources: [limitranges]
    verbs: [list]
  # Remove the movers, their keys and their NetworkPolicies. As a provider, remove the placeholders of tenants' transfers.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [delete]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillwayd
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillwayd
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: spillway-system
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-report
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-report
subjects:
  - kind: ServiceAccount
    name: spillway-report
    namespace: spillway-node
---
# Source: templates/transfers.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillwayd-transfers
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillwayd-transfers
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: spillway-system
---
# Source: templates/guard.yaml
# spillwayd keeps a guard pod on each virtual node. It runs no containers; its anti-affinity keeps pods that did not opt
# in off the node.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillwayd-guard
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Create the guard pods of virtual nodes. The cluster-wide pod permissions cover reading them, setting their status
  # and deleting them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create]
---
# Source: templates/rbac.yaml
# Permissions of spillwayd in its own namespace: for the tunnel, local volumes, and the usage Service for tenants.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillwayd
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Manage the backing PVCs of volumes whose first pod runs at home.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [create, delete]
  # Delete the credentials of a deleted Peering.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [delete]
  # Publish each peer that this cluster borrows from as a ClusterProfile.
  - apiGroups: [multicluster.x-k8s.io]
    resources: [clusterprofiles]
    verbs: [list, watch, create, update, delete]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [clusterprofiles/status]
    verbs: [update]
  # Watch the Services that expose gateways, and the Leases of gateway slots.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [list, watch]
  # Manage the Service from which tenants read the resource usage of their pods. RBAC cannot restrict create to one
  # name.
  - apiGroups: [""]
    resources: [services, endpoints]
    resourceNames: [spillway-usage]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [services, endpoints]
    verbs: [create]
  # Revoke a tenant's access to that Service when the tenant is removed.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings]
    verbs: [delete]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Read the gossip key that all agents share. In installations from the first build of chart 0.2, this Secret also
  # holds the gateway keys.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [spillway-tunnel]
    verbs: [get, list, watch]
  # On gateways, read the pod CIDRs of the other nodes.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [spillway-pods]
    verbs: [get, list, watch]
  # Acquire and renew gateway slots, and report a node that reaches no gateway.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update, patch]
  # Point the Service of a gateway slot to its holder.
  - apiGroups: [""]
    resources: [services]
    verbs: [get]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, create, patch]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-gateway
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Read the private keys of the gateways. A watch would outlast the token of a former gateway. Agents up to 0.4 need list.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [spillway-gateway-keys]
    verbs: [get, list]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-gateway
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Renew the Leases of virtual nodes while no controller runs. The admission policy spillway-gateway-leases denies all
  # other changes.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, update]
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node-gateway
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  # Request a token to read the gateway keys. The admission policy spillway-gateway-tokens denies it to agents that are
  # not on a gateway.
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [spillway-gateway]
    verbs: [create]
---
# Source: templates/rbac.yaml
# Discover the cluster's DNS Service, to which the queries of tenants' pods are forwarded.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node
  namespace: kube-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
rules:
  - apiGroups: [""]
    resources: [services]
    resourceNames: [kube-dns]
    verbs: [get, list, watch]
---
# Source: templates/guard.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd-guard
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillwayd-guard
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: spillway-system
---
# Source: templates/rbac.yaml
# Read the API server's client CA, to verify client certificates on the kubelet API of virtual nodes.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd-authentication-reader
  namespace: kube-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: extension-apiserver-authentication-reader
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: spillway-system
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillwayd
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: spillway-system
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-gateway
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-gateway
    namespace: spillway-node
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-gateway
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-gateway
    namespace: spillway-node
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node-gateway
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
# Source: templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node
  namespace: kube-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
# Source: templates/controller.yaml
# The Service through which the API server calls the webhook.
apiVersion: v1
kind: Service
metadata:
  name: spillway-webhook
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  selector:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
  ports:
    - {name: webhook, port: 443, targetPort: webhook, protocol: TCP}
---
# Source: templates/controller.yaml
# Headless, so that Prometheus discovers and scrapes each replica.
apiVersion: v1
kind: Service
metadata:
  name: spillway-metrics
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
  ports:
    - {name: http, port: 9641, targetPort: http, protocol: TCP}
---
# Source: templates/node.yaml
# The node agent programs routes, NAT and packet filters for peers. On gateways it also runs the tunnels.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: spillway-node
  namespace: spillway-node
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: node
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: spillway
      app.kubernetes.io/instance: spillway
      app.kubernetes.io/component: node
  # A gateway slot fails over when its agent terminates. Two failovers within seconds can drop a packet and both of its
  # retransmissions.
  minReadySeconds: 5
  updateStrategy:
    # Only one agent can run on a node, so the old one terminates first. Its kernel state stays in place until the new
    # agent adopts it.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 10%, maxSurge: 0}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: spillway
        app.kubernetes.io/instance: spillway
        app.kubernetes.io/component: node
        app.kubernetes.io/version: "0.5.0"
        app.kubernetes.io/part-of: spillway
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: spillway-0.5.0
      annotations:
        kubectl.kubernetes.io/default-container: spillwayd
    spec:
      serviceAccountName: spillway-node
      automountServiceAccountToken: true
      priorityClassName: spillway-node
      terminationGracePeriodSeconds: 15
      # The agent configures the node's network.
      hostNetwork: true
      # Resolve peers' gateways with the node's DNS, because the cluster's DNS starts after the agent and may be
      # unavailable.
      dnsPolicy: Default
      securityContext:
        # Added capabilities are effective only for root, because Kubernetes does not set ambient capabilities.
        runAsUser: 0
        runAsGroup: 0
        runAsNonRoot: false
        seccompProfile: {type: RuntimeDefault}
      tolerations:
        - operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: kubernetes.io/os, operator: In, values: [linux]}
                  - {key: type, operator: NotIn, values: [virtual-kubelet]}
      containers:
        - name: spillwayd
          image: "ghcr.io/spillway-dev/spillwayd:0.5.0"
          imagePullPolicy: IfNotPresent
          args:
            - node
            - --http-port=9640
            - --log-level=info
            - --sysctl-dir=/host/proc/sys/net
            - --port=51820
            - --gossip-port=7947
            - --dns=true
            - --cluster-domain=cluster.local
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            - name: GOMEMLIMIT
              value: $(MEMORY_LIMIT_MIB)000000
          ports:
            - {name: http, containerPort: 9640, hostPort: 9640}
          # The thresholds are generous, because probes are slow on a node with saturated CPUs.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 40Mi
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add:
                # Manage links, routes, rules, nftables, WireGuard, conntrack entries and net sysctls.
                - NET_ADMIN
                # Serve DNS for tenants' pods on port 53 of a link-local address.
                - NET_BIND_SERVICE
          volumeMounts:
            - {name: state, mountPath: /var/lib/spillway}
            - {name: sysctls, mountPath: /host/proc/sys/net}
            - {name: wireguard, mountPath: /var/run/wireguard}
            - {name: tun, mountPath: /dev/net/tun}
      volumes:
        # Stores the last known peer state across reboots, so that the agent can start while the API server is
        # unavailable.
        - name: state
          hostPath: {path: /var/lib/spillway, type: DirectoryOrCreate}
        # Set IP forwarding, and the reverse path filter of the agent's links. A container's own /proc/sys is read-only.
        - name: sysctls
          hostPath: {path: /proc/sys/net, type: Directory}
        # The TUN device for userspace WireGuard, on kernels without WireGuard.
        - name: tun
          hostPath: {path: /dev/net/tun, type: CharDevice}
        # The configuration sockets of userspace WireGuard.
        - name: wireguard
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
# Source: templates/controller.yaml
# The controller reconciles Peerings, virtual nodes and their pods. One replica is the leader; all replicas serve the
# webhook.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: spillway-controller
  namespace: spillway-system
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: spillway
      app.kubernetes.io/instance: spillway
      app.kubernetes.io/component: controller
  strategy:
    # Keep the webhook available during a rollout.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: spillway
        app.kubernetes.io/instance: spillway
        app.kubernetes.io/component: controller
        app.kubernetes.io/version: "0.5.0"
        app.kubernetes.io/part-of: spillway
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: spillway-0.5.0
      annotations:
        kubectl.kubernetes.io/default-container: spillwayd
    spec:
      serviceAccountName: spillwayd
      automountServiceAccountToken: true
      priorityClassName: spillway-controller
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: kubernetes.io/os, operator: In, values: [linux]}
                  - {key: type, operator: NotIn, values: [virtual-kubelet]}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: spillway
                    app.kubernetes.io/instance: spillway
                    app.kubernetes.io/component: controller
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: spillway
              app.kubernetes.io/instance: spillway
              app.kubernetes.io/component: controller
      containers:
        - name: spillwayd
          image: "ghcr.io/spillway-dev/spillwayd:0.5.0"
          imagePullPolicy: IfNotPresent
          args:
            - controller
            - --http-address=:9641
            - --webhook-address=:9443
            - --kubelet-address=$(POD_IP)
            - --kubelet-port=10350
            - --kubelet-approve=true
            - --usage-address=$(POD_IP)
            - --usage-interval=10s
            - --tunnel-port=51820
            - --gateways=1
            - --dns=true
            - --mover-image=ghcr.io/spillway-dev/spillwayd:0.5.0
            - --mover-image-pull-policy=IfNotPresent
            - --drain-streams=27s
            - --cluster-domain=cluster.local
            - --log-level=info
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            - name: GOMEMLIMIT
              value: $(MEMORY_LIMIT_MIB)000000
          ports:
            - {name: http, containerPort: 9641}
            - {name: webhook, containerPort: 9443}
            - {name: usage, containerPort: 9444}
          # The thresholds are generous, because probes are slow on a node with saturated CPUs.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 50m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
---
# Source: templates/storageclass.yaml
# PersistentVolumes whose data is in a peer reference this driver. No node runs it, so they are never attached or
# mounted at home.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: volumes.spillway.dev
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
spec:
  attachRequired: false
  podInfoOnMount: false
---
# Source: templates/webhook.yaml
# The webhook that steers new pods, and redirects new PVCs of migrated StatefulSets. spillwayd populates it, only for the
# namespaces that need it.
# RBAC limits spillwayd to the two configurations in this file.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: spillway-webhook
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
---
# Source: templates/admission.yaml
# Only agents on gateways may read the gateway keys. The controller lists the gateways in an annotation on the agents'
# namespace, and an agent's token identifies its node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: spillway-node}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [serviceaccounts/token]
        resourceNames: [spillway-gateway]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-node'
  variables:
    - name: node
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]).join(',')
    - name: gateways
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/gateways'].orValue('').split(',')
  validations:
    - expression: variables.node != '' && variables.node in variables.gateways
      message: only agents on gateways may read the gateway keys
      reason: Forbidden
      messageExpression: "'node \"' + variables.node + '\" is not a gateway: only agents on gateways may read the gateway keys'"
    - expression: "!has(object.spec.expirationSeconds) || object.spec.expirationSeconds == null || object.spec.expirationSeconds <= 3600"
      message: a token for the gateway keys must expire within an hour
      reason: Forbidden
---
# Source: templates/admission.yaml
# A node must not make itself a gateway. It may register with the label, but its kubelet cannot change the label later.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-label
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        # Labels can be changed through the status too.
        resources: [nodes, nodes/status]
  matchConditions:
    - name: kubelet
      expression: "'system:nodes' in request.userInfo.?groups.orValue([])"
    - name: changes-the-label
      expression: object.metadata.?labels[?'spillway.dev/gateway'] != oldObject.metadata.?labels[?'spillway.dev/gateway']
  validations:
    - expression: "false"
      message: a kubelet must not change the label spillway.dev/gateway of its node
      reason: Forbidden
---
# Source: templates/admission.yaml
# Peers trust the gateways and public keys in the status of a Peering, so agents may write only their path measurements.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-node-status
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [spillway.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [peerings/status]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-node'
  variables:
    - name: before
      expression: dyn(oldObject).?status.orValue({})
    - name: now
      expression: dyn(object).?status.orValue({})
    - name: tunnelBefore
      expression: variables.before.?tunnel.orValue({})
    - name: tunnelNow
      expression: variables.now.?tunnel.orValue({})
  validations:
    - expression: >-
        variables.now.all(k, k == 'tunnel' || k in variables.before && variables.now[k] == variables.before[k]) &&
        variables.before.all(k, k == 'tunnel' || k in variables.now) &&
        variables.tunnelNow.all(k, k == 'paths' || k in variables.tunnelBefore && variables.tunnelNow[k] == variables.tunnelBefore[k]) &&
        variables.tunnelBefore.all(k, k == 'paths' || k in variables.tunnelNow)
      message: an agent may only change status.tunnel.paths of a Peering
      reason: Forbidden
---
# Source: templates/admission.yaml
# Gateways renew the Leases of virtual nodes while no controller runs. They must not keep a failed real node Ready.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-leases
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: kube-node-lease}
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [leases]
  matchConditions:
    - name: gateway
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-gateway'
  validations:
    - expression: "'spillway.dev/peer' in oldObject.metadata.?labels.orValue({})"
      message: a gateway may only renew the Leases of virtual nodes
      reason: Forbidden
    - expression: >-
        object.metadata.?labels == oldObject.metadata.?labels && object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        dyn(object.spec).all(k, k == 'renewTime' || k in dyn(oldObject.spec) && dyn(object.spec)[k] == dyn(oldObject.spec)[k]) &&
        dyn(oldObject.spec).all(k, k in dyn(object.spec))
      message: a gateway may only change spec.renewTime of a Lease
      reason: Forbidden
---
# Source: templates/admission.yaml
# A namespace's data residency rule must be a valid selector. Only a new value is checked, so a stored invalid one
# blocks neither its correction nor the deletion of the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-residency-selector
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        # Annotations can be changed through the subresources too.
        resources: [namespaces, namespaces/status, namespaces/finalize]
  matchConditions:
    - name: sets-the-selector
      expression: >-
        object.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() && (oldObject == null ||
        object.metadata.?annotations[?'spillway.dev/peer-selector'] != oldObject.metadata.?annotations[?'spillway.dev/peer-selector'])
  variables:
    - name: selector
      expression: object.metadata.annotations['spillway.dev/peer-selector']
    # What residency.Parse accepts: at most 1024 bytes, no key prefix of more than 253, and residency.Pattern.
    - name: valid
      expression: >-
        size(variables.selector) <= 1024 && !variables.selector.matches('[-a-z0-9.]{254}/') &&
        variables.selector.matches('^ *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *(, *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *)*$')
  validations:
    - expression: variables.valid
      message: >-
        annotation spillway.dev/peer-selector is invalid: use a label selector of at most 1024 bytes, without empty values, such as
        region=eu,tier in (gold,silver), or remove the annotation to allow every peer
---
# Source: templates/admission.yaml
# A pod must not be created on or bound to the virtual node of a Peering that its namespace's rule excludes. DaemonSet
# pods and guard pods are exempt, because they get no twin.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-residency-pods
spec:
  # The API server resolves paramKind before it evaluates matchConditions. With Fail it would reject every pod in the
  # cluster while it has not discovered the kind Peering: after the installation, after its own restart, and without the
  # CRD. The reflector enforces the rule too.
  failurePolicy: Ignore
  paramKind: {apiVersion: spillway.dev/v1alpha1, kind: Peering}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods, pods/binding, bindings]
  # This runs once for each Peering that a binding selects. It cannot use namespaceObject or variables.
  matchConditions:
    - name: targets-a-virtual-node
      expression: >-
        [request.kind.kind == 'Binding' ? object.?target.?name.orValue('') : object.?spec.?nodeName.orValue('')].exists(node, node != '' && (
        has(params.spec.borrow) && [params.spec.borrow.?nodeName.orValue('') != '' ? params.spec.borrow.nodeName : 'spillway-' + params.metadata.name].exists(own,
        node == own || params.spec.borrow.?pools.orValue([]).exists(p, node == own + '.' + p.name && p.name != params.spec.borrow.pools[0].name)) ||
        params.?status.?nodes.orValue([]).exists(n, n.name == node)))
  variables:
    # For a Pod, this matches reflector.Idle. A Binding has only the name of its pod, and a DaemonSet's rolling update
    # stalls on a pod that cannot be bound. So the scheduler may bind any pod whose name could be a DaemonSet pod's:
    # generated, and without a Deployment's template hash. A guard pod keeps the scheduler from choosing the node for
    # other pods with such names.
    - name: idle
      expression: >-
        request.kind.kind == 'Binding' ?
        request.userInfo.?username.orValue('') == 'system:kube-scheduler' &&
        object.metadata.?name.orValue('').matches('(-|^.{58})[bcdfghjklmnpqrstvwxz2456789]{5}$') &&
        !object.metadata.name.matches('-[4-9bcdf]{8,10}-.{5}$') :
        dyn(object).metadata.?labels[?'spillway.dev/guard'].hasValue() ||
        dyn(object).metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'DaemonSet' && o.?controller.orValue(false))
    - name: restricted
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() && !variables.idle
    - name: selector
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].orValue('')
    # What residency.Parse accepts: at most 1024 bytes, no key prefix of more than 253, and residency.Pattern.
    - name: valid
      expression: >-
        size(variables.selector) <= 1024 && !variables.selector.matches('[-a-z0-9.]{254}/') &&
        variables.selector.matches('^ *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *(, *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *)*$')
    - name: labels
      expression: dyn(params).metadata.?labels.orValue({})
    # A requirement ends at a comma outside of parentheses. Its key is its first word, and its values follow = or (. It holds if the Peering
    # has the key, with one of the values if there are any; !, != and notin negate that.
    - name: selected
      expression: >-
        variables.selector.findAll('[^ ,][^,(]*([(][^)]*[)])?').all(r,
        [r.find('[^ !=(]+')].exists(key, key in variables.labels &&
        (!r.matches('[=(]') || variables.labels[key] in r.find('[=(].*').findAll('[^ =(),]+'))) !=
        r.matches('!| notin *[(]'))
  validations:
    - expression: "!variables.restricted || variables.valid"
      message: the namespace may use no peer while its annotation spillway.dev/peer-selector is invalid
      reason: Forbidden
      messageExpression: >-
        'namespace ' + request.namespace + ' may use no peer while its annotation spillway.dev/peer-selector is invalid: ' +
        'run the pod on another node, or ask a cluster administrator to correct the annotation'
    - expression: "!variables.restricted || !variables.valid || variables.selected"
      message: the labels of the Peering do not match the namespace's annotation spillway.dev/peer-selector
      reason: Forbidden
      messageExpression: >-
        'namespace ' + request.namespace + ' may not use peer ' + params.metadata.name + ': the labels of the Peering do not match its annotation ' +
        'spillway.dev/peer-selector="' + variables.selector + '"; run the pod on another node, or ask a cluster administrator to change the annotation or the labels'
---
# Source: templates/admission.yaml
# A namespace that got its rule while the controller was down may use no peer until it has its label. The same pods are
# exempt.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-unlabeled-residency
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: "Namespace"}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods, pods/binding, bindings]
  matchConditions:
    - name: targets-a-virtual-node
      expression: >-
        (request.kind.kind == 'Binding' ? object.?target.?name.orValue('') : object.?spec.?nodeName.orValue('')) in
        params.metadata.?annotations[?'spillway.dev/virtual-nodes'].orValue('-').split(',')
  variables:
    - name: idle
      expression: >-
        request.kind.kind == 'Binding' ?
        request.userInfo.?username.orValue('') == 'system:kube-scheduler' &&
        object.metadata.?name.orValue('').matches('(-|^.{58})[bcdfghjklmnpqrstvwxz2456789]{5}$') &&
        !object.metadata.name.matches('-[4-9bcdf]{8,10}-.{5}$') :
        dyn(object).metadata.?labels[?'spillway.dev/guard'].hasValue() ||
        dyn(object).metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'DaemonSet' && o.?controller.orValue(false))
  validations:
    - expression: >-
        !namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() ||
        namespaceObject.metadata.?labels[?'spillway.dev/has-peer-selector'].hasValue() || variables.idle
      message: >-
        a namespace with the annotation spillway.dev/peer-selector may use no peer until it has the label
        spillway.dev/has-peer-selector=true: wait for Spillway's controller, or add the label
      reason: Forbidden
---
# Source: templates/admission.yaml
# Warns of a restriction that has no effect, or not the intended one. Secrets and ConfigMaps are left to spillway audit,
# because a policy cannot select them by their annotations.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-namespace-keys
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: DoesNotExist}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [spillway-node]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [namespaces]
  variables:
    - name: unknown
      expression: >-
        object.metadata.?labels.orValue({}).filter(k, k.matches('(?i)^spil+way([.][a-z]+)?/') &&
        !(k in ['spillway.dev/offload', 'spillway.dev/ingress-controller', 'spillway.dev/bench', 'spillway.dev/has-peer-selector'])).map(k, 'label ' + k) +
        object.metadata.?annotations.orValue({}).filter(k, k.matches('(?i)^spil+way([.][a-z]+)?/') &&
        !(k in ['spillway.dev/peer-selector', 'spillway.dev/virtual-nodes'])).map(k, 'annotation ' + k)
  validations:
    - expression: object.metadata.?labels[?'spillway.dev/offload'].orValue('enabled') in ['enabled', 'disabled', 'services']
      message: label spillway.dev/offload has an unknown value, so nothing new goes to any peer; use enabled, disabled or services
    - expression: size(variables.unknown) == 0
      message: a key has no effect; restrictions are the label spillway.dev/offload and the annotation spillway.dev/peer-selector
      messageExpression: >-
        variables.unknown[0] + ' has no effect; restrictions are the label spillway.dev/offload and the annotation spillway.dev/peer-selector'
---
# Source: templates/admission.yaml
# A tenant's Services are for its own pods, and must not expose or intercept addresses of the cluster or its nodes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  # Matches all requests of tenants, and creates by any user except spillwayd, because Kubernetes itself creates PVCs
  # for a tenant's pods. Updates by Kubernetes' controllers, such as binding a PVC or cleaning up, are exempt.
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "!has(object.spec.externalIPs) || size(object.spec.externalIPs) == 0"
      message: a tenant's Service must not have externalIPs
    - expression: object.spec.type in ['ClusterIP', 'ExternalName']
      message: a tenant's Service must be of type ClusterIP or ExternalName
---
# Source: templates/admission.yaml
# A tenant's Ingresses must use the class that the provider assigns (share.ingressClassName, a label on its namespaces).
# Without a class, Ingresses are rejected. The legacy class annotation is rejected too, because many controllers prefer
# it to the field.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-ingress
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [ingresses]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  variables:
    - name: offered
      expression: >-
        has(namespaceObject.metadata.labels) && 'spillway.dev/ingress-class' in namespaceObject.metadata.labels ?
        namespaceObject.metadata.labels['spillway.dev/ingress-class'] : ''
    - name: hosts
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-hosts'].orValue('').split(',')
    - name: annotations
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-annotations'].orValue('').split(',')
  validations:
    - expression: variables.offered != ''
      message: the provider does not allow Ingresses for this tenant (share.ingressClassName)
    - expression: variables.offered == '' || has(object.spec.ingressClassName) && object.spec.ingressClassName == variables.offered
      message: a tenant's Ingress must use the class that the provider assigns
      messageExpression: "'a tenant Ingress must use the class ' + variables.offered"
    - expression: "!has(object.metadata.annotations) || !('kubernetes.io/ingress.class' in object.metadata.annotations)"
      message: a tenant's Ingress must not have the annotation kubernetes.io/ingress.class
    - expression: >-
        variables.hosts == [''] || !has(object.spec.defaultBackend) && object.spec.?rules.orValue([]).all(r, variables.hosts.exists(h,
        r.?host.orValue('') == h || h.startsWith('*.') && r.?host.orValue('').endsWith(h.substring(1))))
      message: a tenant's Ingress must use only allowed hosts (share.ingressHosts)
      messageExpression: "'a tenant Ingress must have no default backend and only use the hosts ' + variables.hosts.join(', ')"
    - expression: >-
        variables.annotations == [''] || object.metadata.?annotations.orValue({}).all(a, a.startsWith('spillway.dev/') ||
        variables.annotations.exists(n, a == n || n.endsWith('*') && a.startsWith(n.substring(0, size(n) - 1))))
      message: a tenant's Ingress must have only allowed annotations (share.ingressAnnotations)
      messageExpression: "'a tenant Ingress may only have annotations among ' + variables.annotations.join(', ')"
---
# Source: templates/admission.yaml
# The ingress controller resolves an ExternalName from inside this cluster, so it could reach Services outside the
# tenant. An Ingress must therefore not have an ExternalName Service as a backend (share.ingressExternalNames),
# regardless of which is created first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-ingress-names
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Service}
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/ingress-class, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [ingresses]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/ingress-external-names'].orValue('') != 'Refused' ||
        params == null || params.spec.type != 'ExternalName' ||
        object.spec.?defaultBackend.service.name.orValue('') != params.metadata.name && object.spec.?rules.orValue([]).all(r,
        r.?http.paths.orValue([]).all(p, p.backend.?service.name.orValue('') != params.metadata.name))
      message: a tenant's Ingress must not route to a Service of type ExternalName (share.ingressExternalNames)
---
# Source: templates/admission.yaml
# The counterpart of spillway-tenant-ingress-names, for a Service that gets the type ExternalName when an Ingress
# already routes to it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-service-names
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: networking.k8s.io/v1, kind: Ingress}
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/ingress-class, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
    - name: another-name
      expression: object.spec.type == 'ExternalName'
  validations:
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/ingress-external-names'].orValue('') != 'Refused' || params == null ||
        params.spec.?defaultBackend.service.name.orValue('') != object.metadata.name && params.spec.?rules.orValue([]).all(r,
        r.?http.paths.orValue([]).all(p, p.backend.?service.name.orValue('') != object.metadata.name))
      message: a tenant's Service that is an Ingress backend must not be of type ExternalName (share.ingressExternalNames)
---
# Source: templates/admission.yaml
# A tenant's EndpointSlices must point to its own cluster or to the Internet, because the ingress controller connects to
# them from inside this cluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-endpoints
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {spillway.dev/terms: enforced}
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [endpointslices]
  # Kubernetes creates the EndpointSlices for the tenant's pods in this cluster, so only the tenant's own requests are
  # checked.
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  variables:
    - name: ranges
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/endpoint-ranges'].orValue('').split(',').filter(r, r != '')
    - name: restricted
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-endpoints'].orValue('') == 'Restricted'
    - name: private
      expression: >-
        ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16', '0.0.0.0/8', 'fc00::/7', 'fe80::/10', '::/127']
  validations:
    - expression: >-
        size(variables.ranges) == 0 && !variables.restricted || object.addressType == 'FQDN' || object.endpoints.all(e, e.addresses.all(a,
        variables.ranges.exists(r, cidr(r).containsIP(a)) || !variables.private.exists(r, cidr(r).containsIP(a))))
      message: a tenant's EndpointSlice must point to the tenant's own cluster or to the Internet (share.endpointCIDRs)
    - expression: "!variables.restricted || object.addressType != 'FQDN'"
      message: a tenant's EndpointSlice must not be of type FQDN (share.ingressEndpoints)
---
# Source: templates/admission.yaml
# A tenant must not change or delete the provider's NetworkPolicies, or create one with their label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-networkpolicies
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [networkpolicies]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "request.operation == 'CREATE' || !has(oldObject.metadata.labels) || !('spillway.dev/tenant' in oldObject.metadata.labels)"
      message: a tenant must not change or delete a NetworkPolicy that is the provider's
    - expression: "request.operation == 'DELETE' || !has(object.metadata.labels) || !('spillway.dev/tenant' in object.metadata.labels)"
      message: a tenant's NetworkPolicy must not have the label spillway.dev/tenant
---
# Source: templates/admission.yaml
# A tenant's PVCs get dynamically provisioned volumes only, so that they cannot bind a volume that another user created
# or left behind.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-claims
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [persistentvolumeclaims]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "object.spec.?volumeName.orValue('') == (oldObject == null ? '' : oldObject.spec.?volumeName.orValue(''))"
      message: a tenant's PVC must not set volumeName
    - expression: "!has(object.spec.selector)"
      message: a tenant's PVC must not have a selector
    - expression: "!has(object.spec.storageClassName) || object.spec.storageClassName != ''"
      message: a tenant's PVC must not have an empty storageClassName
---
# Source: templates/admission.yaml
# A tenant must not add finalizers, which would block the deletion of its namespaces after un-peering. Kubernetes' own
# finalizers, such as PVC protection, are allowed. Pods are exempt, because the provider's webhooks, such as Kueue's,
# add finalizers to new pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-finalizers
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: ["", discovery.k8s.io, networking.k8s.io, policy]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps, secrets, services, persistentvolumeclaims, endpointslices, ingresses, networkpolicies, poddisruptionbudgets]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: >-
        object.metadata.?finalizers.orValue([]).all(f, f in ['foregroundDeletion', 'orphan'] ||
        f == 'kubernetes.io/pvc-protection' && request.resource.resource == 'persistentvolumeclaims' ||
        oldObject != null && f in oldObject.metadata.?finalizers.orValue([]))
      message: a tenant must not add finalizers
---
# Source: templates/admission.yaml
# Kubernetes would populate a Secret of type service-account-token with a token that never expires. The provider's
# controller watches ConfigMaps and Secrets with the label spillway.dev/tenant, and reads the tenant's namespace
# requests on every reconcile.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-data
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps, secrets]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: "request.resource.resource != 'secrets' || object.?type.orValue('') != 'kubernetes.io/service-account-token'"
      message: a tenant's Secret must not be of type kubernetes.io/service-account-token
    - expression: >-
        object.metadata.?labels[?'spillway.dev/tenant'].orValue('-') == (oldObject == null ? '-' : oldObject.metadata.?labels[?'spillway.dev/tenant'].orValue('-'))
      message: a tenant must not set or change the label spillway.dev/tenant
    - expression: >-
        !object.metadata.?labels[?'spillway.dev/tenant'].hasValue() || request.name != 'namespaces' || !has(object.data) || size(object.data) <= 10000
      message: a tenant may request at most 10000 namespaces
---
# Source: templates/admission.yaml
# A tenant's tokens expire within an hour, and a stolen one cannot request its successor.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [serviceaccounts/token]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: "!has(object.spec.expirationSeconds) || object.spec.expirationSeconds == null || object.spec.expirationSeconds <= 3600"
      message: a tenant's token must expire within an hour
    # A request without audiences is validated with the API server's default audiences.
    - expression: >-
        !has(namespaceObject.metadata.annotations) || !('spillway.dev/api-audiences' in namespaceObject.metadata.annotations) ||
        object.spec.?audiences.orValue(null) == null || object.spec.audiences.all(a, a in namespaceObject.metadata.annotations['spillway.dev/api-audiences'].split(' '))
      message: a tenant's token must be for this cluster's API server
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/token-renewal'].orValue('') != 'Credential' || request.userInfo.username.endsWith(':renewal')
      message: only a tenant's long-lived credential may request its tokens (share.tokenRenewal)
      reason: Forbidden
---
# Source: templates/admission.yaml
# An invitation works once. A tenant's one-hour tokens, which may write ConfigMaps in the identity namespace to exchange
# Services, must not forge an invitation, disturb a rotation, or give the consumer another CA.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-credentials
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [configmaps]
  matchConditions:
    - name: in-identity-namespace
      expression: >-
        request.?name.orValue('') in ['invitation', 'rotation', 'kube-root-ca.crt'] && request.namespace.startsWith('spillway-tenant-') &&
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':')
  variables:
    - name: allowed
      expression: >-
        request.operation == 'UPDATE' && (request.name == 'rotation' && request.userInfo.username.endsWith(':renewal') ||
        request.name == 'invitation' && request.userInfo.username.endsWith(':invited'))
    - name: before
      expression: oldObject.?data.orValue({})
    - name: after
      expression: object.?data.orValue({})
  validations:
    - expression: variables.allowed
      message: only an invitation may update the ConfigMap invitation, and only the long-lived credential the ConfigMap rotation
      reason: Forbidden
    - expression: >-
        !variables.allowed || !has(object.binaryData) && !has(object.immutable) && !has(object.metadata.ownerReferences) &&
        object.metadata.?annotations.orValue({}) == oldObject.metadata.?annotations.orValue({}) &&
        variables.after.all(k, size(variables.after[k]) <= 16384 && (k in variables.before || k in ['request', 'confirmation']))
      message: a request for a credential must add only the keys request and confirmation, of at most 16 KiB each
    # The API server accepts the token of a replaced invitation for another ten seconds, so its UID is checked.
    - expression: >-
        !variables.allowed || request.name != 'invitation' ||
        request.userInfo.?uid.orValue('') == variables.before[?'id'].orValue('-') &&
        !('request' in variables.before) && !('response' in variables.before) &&
        'request' in variables.after && size(variables.after) == size(variables.before) + 1 &&
        variables.before.all(k, k in variables.after && variables.after[k] == variables.before[k])
      message: an invitation may add one request, and change nothing else
      reason: Forbidden
---
# Source: templates/admission.yaml
# Protects the provider's own pods: a tenant's pods must use the assigned priority, run on the shared nodes, and
# terminate within the maximum grace period. Only the scheduler may choose their node. The Peering (spec.share) defines
# these terms, and annotations on the namespace mirror them. With pools, a pod must meet the terms of the pool that its
# label names, or of the first pool if it has no such label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-pods
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {spillway.dev/terms: enforced}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    # Of the checked fields, only tolerations and the pool label can change after creation. The others are not checked on
    # update, because a bound pod has a nodeName, and an existing pod keeps the terms under which it was created.
    - name: created-or-changed
      expression: >-
        request.operation == 'CREATE' ||
        object.metadata.?labels[?'spillway.dev/pool'].orValue('') != oldObject.metadata.?labels[?'spillway.dev/pool'].orValue('') ||
        object.spec.?tolerations.orValue([]).exists(t, !(t in oldObject.spec.?tolerations.orValue([])))
  variables:
    - name: created
      expression: request.operation == 'CREATE'
    - name: label
      expression: object.metadata.?labels[?'spillway.dev/pool'].orValue('')
    # Each line is NAME;CLASS;SELECTOR;TAINTS, or only NAME for a pool that is invalid.
    - name: pools
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/pools'].orValue('').split('\n').filter(p, p != '')
    # The fields of the pod's pool, or none.
    - name: pool
      expression: >-
        variables.pools.filter(p, variables.label == '' || p.startsWith(variables.label + ';'))[?0].orValue('').split(';')
    - name: pooled
      expression: size(variables.pool) == 4
    - name: class
      expression: >-
        variables.pooled ? variables.pool[1] : namespaceObject.metadata.?annotations[?'spillway.dev/priority-class'].orValue('')
    - name: nodes
      expression: >-
        [namespaceObject.metadata.?annotations[?'spillway.dev/node-selector'].orValue(''), variables.pooled ? variables.pool[2] : '']
        .filter(s, s != '').join(',')
    # GKE Autopilot adds a toleration for amd64 to every pod, before this policy sees it.
    - name: taints
      expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/tolerable-taints'].orValue('').split(',') +
        (variables.pooled ? variables.pool[3] : '').split(',') + ['kubernetes.io/arch=amd64']
    - name: grace
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/max-grace-period-seconds'].orValue('')
    # Node health taints may always be tolerated, because Kubernetes adds these tolerations itself.
    - name: unwell
      expression: "['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable', 'node.kubernetes.io/memory-pressure']"
    - name: before
      expression: "variables.created ? [] : oldObject.spec.?tolerations.orValue([])"
    - name: refusedTolerations
      expression: >-
        object.spec.?tolerations.orValue([]).filter(t, !(t in variables.before || t.?key.orValue('') != '' && (
        t.key in variables.unwell || t.key in variables.taints ||
        t.?operator.orValue('Equal') == 'Equal' && (t.key + '=' + t.?value.orValue('')) in variables.taints)))
    - name: audiences
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/api-audiences'].orValue('').split(' ')
  validations:
    - expression: "!variables.created || size(variables.pools) == 0 || variables.pooled"
      message: a tenant's pod must be in a pool that the provider offers (share.pools)
    # The label decides which pool's offer a pod counts towards.
    - expression: >-
        variables.created || size(variables.pools) == 0 ||
        variables.label == oldObject.metadata.?labels[?'spillway.dev/pool'].orValue('')
      message: a tenant's pod must keep its label spillway.dev/pool
    - expression: "!variables.created || variables.class == '' || object.spec.?priorityClassName.orValue('') == variables.class"
      message: a tenant's pod must have the PriorityClass that the provider assigns
      messageExpression: "'pods of a tenant must have the PriorityClass ' + variables.class"
    - expression: >-
        !variables.created || variables.nodes == '' ||
        variables.nodes.split(',').all(l, object.spec.?nodeSelector[?l.split('=')[0]].orValue('-') == l.split('=')[1])
      message: a tenant's pod must select the shared nodes
      messageExpression: "'pods of a tenant must have the node selector ' + variables.nodes"
    - expression: "!variables.created || object.spec.?nodeName.orValue('') == ''"
      message: a tenant's pod must not set nodeName
    # A tenant cannot create claims. But it could use those that the scheduler creates for extended resources, and their
    # devices would not count towards a pool.
    - expression: "!variables.created || !variables.pooled || size(object.spec.?resourceClaims.orValue([])) == 0"
      message: a tenant's pod in a pool must not have resourceClaims (request devices as an extended resource of the pool)
    - expression: size(variables.refusedTolerations) == 0
      message: a tenant's pod may only tolerate taints that the provider allows (share.tolerableTaints)
      messageExpression: >-
        "a tenant's pod may only tolerate taints that the provider allows (share.tolerableTaints), but it tolerates " +
        variables.refusedTolerations.map(t, string(t.?key.orValue('every taint'))).join(', ')
    # hostPath volumes are left to the Pod Security level.
    - expression: >-
        !variables.created || namespaceObject.metadata.?annotations[?'spillway.dev/volumes'].orValue('') != 'Portable' ||
        object.spec.?volumes.orValue([]).all(v, has(v.configMap) || has(v.csi) || has(v.downwardAPI) || has(v.emptyDir) || has(v.ephemeral) ||
        has(v.persistentVolumeClaim) || has(v.projected) || has(v.secret) || has(v.hostPath) || v.?image.hasValue())
      message: a tenant's pod must not mount inline network volumes, such as NFS (share.volumes)
    # Tokens for other audiences are allowed: the API server does not accept them, and sidecars that the provider
    # injects need them.
    - expression: >-
        !variables.created || object.spec.?volumes.orValue([]).all(v, !has(v.projected) || v.projected.?sources.orValue(null) == null ||
        v.projected.sources.all(s, !has(s.serviceAccountToken) || s.serviceAccountToken.?audience.orValue('') != '' &&
        !s.serviceAccountToken.audience.contains('kubernetes.default') && !(s.serviceAccountToken.audience in variables.audiences)))
      message: a tenant's pod must have no token for this cluster's API server (set automountServiceAccountToken to false)
    - expression: >-
        !variables.created || variables.grace == '' ||
        object.spec.?terminationGracePeriodSeconds.orValue(30) <= int(variables.grace)
      message: a tenant's pod must not exceed the maximum termination grace period
      messageExpression: "'pods of a tenant must terminate within ' + variables.grace + ' seconds (terminationGracePeriodSeconds)'"
---
# Source: templates/admission.yaml
# Network plugins take a pod's IP pool, address and further networks from its annotations, and record their results there.
# A tenant must neither choose the former nor change the latter.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-cni
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {spillway.dev/terms: enforced}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  variables:
    - name: before
      expression: "request.operation == 'CREATE' ? {} : oldObject.metadata.?annotations.orValue({})"
    - name: after
      expression: object.metadata.?annotations.orValue({})
    - name: changed
      expression: >-
        variables.after.filter(k, !(k in variables.before) || variables.before[k] != variables.after[k]) +
        variables.before.filter(k, !(k in variables.after))
    # The keys are those of reflector/translate/cni.go. Under Multus, Istio's plugin is a network without an interface.
    - name: refused
      expression: >-
        variables.changed.filter(k,
        k.matches('^io[.]cilium[./]|(^|[.])(projectcalico[.]org|cilium[.]io|antrea[.]io|ovn[.]org|ovn[.]kubernetes[.]io|cni[.]cncf[.]io|multus-cni[.]io|spidernet[.]io|vpc[.]amazonaws[.]com)/') &&
        !k.startsWith('ingress.cilium.io/') &&
        !(request.operation == 'CREATE' && k == 'k8s.v1.cni.cncf.io/networks' && variables.after[k] in ['istio-cni', 'default/istio-cni']))
  validations:
    - expression: namespaceObject.metadata.?annotations[?'spillway.dev/cni-annotations'].orValue('') != 'Refused' || size(variables.refused) == 0
      message: a tenant must not add, change or remove a pod's annotations for network plugins (share.cniAnnotations)
      messageExpression: >-
        'a tenant must not add, change or remove the annotation ' + string(variables.refused[0]) + ' of a network plugin (share.cniAnnotations)'
---
# Source: templates/admission.yaml
# Once a pod has held a cordoned node for share.holdDrainsSeconds, the provider labels it and removes the annotations that
# protect it from autoscalers. The tenant must not undo that.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-hold
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/hold-expired, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: >-
        'spillway.dev/hold-expired' in object.metadata.?labels.orValue({}) &&
        object.metadata.?annotations[?'cluster-autoscaler.kubernetes.io/safe-to-evict'].orValue('') == 'true' &&
        !('karpenter.sh/do-not-disrupt' in object.metadata.?annotations.orValue({}))
      message: a tenant's pod must not hold a cordoned node beyond the limit (share.holdDrainsSeconds)
---
# Source: templates/admission.yaml
# Spillway knows a tenant namespace by these keys. Without them, it would start the tenant's pods again in another one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-namespaces
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [namespaces]
  variables:
    - name: tenant
      expression: oldObject.metadata.?labels[?'spillway.dev/tenant'].orValue('not-joined.')
    - name: origin
      expression: oldObject.metadata.?annotations[?'spillway.dev/origin-namespace'].orValue('')
  validations:
    - expression: >-
        variables.tenant.startsWith('not-joined.') || object.metadata.?labels[?'spillway.dev/tenant'].orValue('') == variables.tenant &&
        (variables.origin == '' || object.metadata.?annotations[?'spillway.dev/origin-namespace'].orValue('') == variables.origin)
      message: >-
        a tenant namespace must keep its label spillway.dev/tenant and its annotation spillway.dev/origin-namespace, or its pods would
        start a second time elsewhere
      reason: Forbidden
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-tokens
spec:
  policyName: spillway-gateway-tokens
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-label
spec:
  policyName: spillway-gateway-label
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-node-status
spec:
  policyName: spillway-node-status
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-gateway-leases
spec:
  policyName: spillway-gateway-leases
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-residency-selector
spec:
  policyName: spillway-residency-selector
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-residency-pods
spec:
  policyName: spillway-residency-pods
  # Peerings that the controller has not seen yet are evaluated in all namespaces.
  paramRef:
    selector:
      matchExpressions:
        - {key: spillway.dev/nodes-listed, operator: DoesNotExist}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-residency-pods-listed
spec:
  policyName: spillway-residency-pods
  # The others only in namespaces with a rule. The policy spillway-unlabeled-residency covers the rest.
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/has-peer-selector, operator: Exists}
  paramRef:
    selector:
      matchExpressions:
        - {key: spillway.dev/nodes-listed, operator: Exists}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-unlabeled-residency
spec:
  policyName: spillway-unlabeled-residency
  paramRef:
    name: spillway-system
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-namespace-keys
spec:
  policyName: spillway-namespace-keys
  validationActions: [Warn]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant
spec:
  policyName: spillway-tenant
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-ingress
spec:
  policyName: spillway-tenant-ingress
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-ingress-names
spec:
  policyName: spillway-tenant-ingress-names
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-service-names
spec:
  policyName: spillway-tenant-service-names
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-endpoints
spec:
  policyName: spillway-tenant-endpoints
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-networkpolicies
spec:
  policyName: spillway-tenant-networkpolicies
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-claims
spec:
  policyName: spillway-tenant-claims
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-finalizers
spec:
  policyName: spillway-tenant-finalizers
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-data
spec:
  policyName: spillway-tenant-data
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-tokens
spec:
  policyName: spillway-tenant-tokens
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-credentials
spec:
  policyName: spillway-tenant-credentials
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-pods
spec:
  policyName: spillway-tenant-pods
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-cni
spec:
  policyName: spillway-tenant-cni
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-hold
spec:
  policyName: spillway-tenant-hold
  validationActions: [Deny]
---
# Source: templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
  name: spillway-tenant-namespaces
spec:
  policyName: spillway-tenant-namespaces
  validationActions: [Deny]
---
# Source: templates/webhook.yaml
# The webhook that enforces tenants' shares. spillwayd populates it while a Peering shares capacity, only for tenant
# namespaces.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: spillway-webhook
  labels:
    app.kubernetes.io/name: spillway
    app.kubernetes.io/instance: spillway
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: spillway
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: spillway-0.5.0
