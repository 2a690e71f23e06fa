# Permissions of spillwayd in its own cluster. The comment on each rule says why it is needed, and is published in
# docs/reference/permissions.md.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillwayd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
  {{- with .Values.controller.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillwayd
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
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
  {{- if .Values.controller.kubelet.approve }}
  # Approve its own requests for that certificate. Both permissions are granted only with controller.kubelet.approve.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [{{ default "kubernetes.io/kubelet-serving" .Values.controller.kubelet.signer }}]
    verbs: [approve]
  {{- end }}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillwayd
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillwayd
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
{{- if or .Values.controller.kubelet.enabled .Values.controller.usage.enabled }}
---
# Read the API server's client CA, to verify client certificates on the kubelet API of virtual nodes.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd-authentication-reader
  namespace: kube-system
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: extension-apiserver-authentication-reader
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
{{- end }}
---
# Permissions of spillwayd in its own namespace: for the tunnel, local volumes, and the usage Service for tenants.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillwayd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillwayd
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
---
# Permissions of the node agent (spillwayd node).
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-node
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
  {{- with .Values.node.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
---
# Agents on gateways use this ServiceAccount to read the gateway keys and to renew Leases. No pod runs as it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-gateway
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-gateway
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
rules:
  # Read the private keys of the gateways. A watch would outlast the token of a former gateway. Agents up to 0.4 need list.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [spillway-gateway-keys]
    verbs: [get, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-gateway
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-gateway
    namespace: spillway-node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-gateway
  namespace: kube-node-lease
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
rules:
  # Renew the Leases of virtual nodes while no controller runs. The admission policy spillway-gateway-leases denies all
  # other changes.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-gateway
  namespace: kube-node-lease
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-gateway
    namespace: spillway-node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node-gateway
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
rules:
  # Request a token to read the gateway keys. The admission policy spillway-gateway-tokens denies it to agents that are
  # not on a gateway.
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [spillway-gateway]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node-gateway
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node-gateway
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
{{- if and .Values.network.dns.enabled (not .Values.network.dns.upstream) }}
---
# Discover the cluster's DNS Service, to which the queries of tenants' pods are forwarded.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-node
  namespace: kube-system
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services]
    resourceNames: [kube-dns]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-node
  namespace: kube-system
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-node
subjects:
  - kind: ServiceAccount
    name: spillway-node
    namespace: spillway-node
{{- end }}
---
# The identity with which `spillway doctor` reads the agents' reports. Its user needs permission to request a token for
# it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-report
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-report
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
rules:
  # `spillway doctor` reads the agents' reports with a ten-minute token.
  - nonResourceURLs: [/report]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-report
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-report
subjects:
  - kind: ServiceAccount
    name: spillway-report
    namespace: spillway-node
---
# Permissions of a tenant in each of its namespaces. spillwayd binds this role there to the tenant and to itself.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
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
# Permissions of a tenant in its identity namespace, spillway-tenant-NAME, which holds its ServiceAccount.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-identity
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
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
# The only permission of an invitation: to request a credential. `spillway invite` binds it in the identity namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-invitation
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [invitation]
    verbs: [get, patch]
---
# The only permissions of the long-lived credential: to request short-lived tokens, and its own successor.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-renewal
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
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
# Permissions of a tenant in Spillway's namespace: to read the resource usage of its pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-usage
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services/proxy]
    resourceNames: ["https:spillway-usage:usage"]
    verbs: [get]
---
# For users: adds read access to Spillway's kinds to the default view, edit and admin roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-view
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies, migrations, peerings, volumetransfers]
    verbs: [get, list, watch]
---
# For users who may offload and migrate the pods of a namespace. Bind it in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-edit
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
    {{- if (.Values.roles).aggregateToEdit }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
rules:
  - apiGroups: [spillway.dev]
    resources: [offloadpolicies, migrations]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
