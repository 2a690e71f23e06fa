# Default values of the chart. Helm validates values against values.schema.json and reports the path of an invalid one.

global:
  # Image registry, such as mirror.example:5000. If set, it replaces the registry in image.repository.
  imageRegistry: ""
  # Additional image pull Secrets, as names or in the format of a pod spec.
  imagePullSecrets: []

image:
  # Image repository. The controller and the agents use the same image.
  repository: ghcr.io/spillway-dev/spillwayd
  # Image tag. Defaults to the chart's appVersion.
  tag: ""
  # Image digest, such as sha256:…. If set, it is used instead of the tag.
  digest: ""
  # Image pull policy: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Image pull Secrets, as in a pod spec: [{name: registry}]. They must exist in both spillway-system and spillway-node.
imagePullSecrets: []

# Additional labels for every object of the chart.
commonLabels: {}

# Log level: debug, info, warn or error. Logs are JSON lines.
logLevel: info

# DNS domain of this cluster's Services, as configured in its kubelets.
clusterDomain: cluster.local

# Which pods of the chart get a node affinity that excludes the label type=virtual-kubelet: Always (all pods), or
# IfTolerated (only pods that tolerate the virtual node taint, which already excludes the others). GKE Autopilot rejects
# an affinity with this label.
virtualNodeAffinity: Always

roles:
  # Aggregate write access to OffloadPolicies and Migrations into the ClusterRole edit. Note that a Migration can make
  # spillwayd call URLs. If false, bind the ClusterRole spillway-edit instead. The ClusterRole view always includes read
  # access to both kinds.
  aggregateToEdit: false

crds:
  # Install and upgrade the CRDs with the release. They are kept when the release is uninstalled.
  install: true

preDeleteHook:
  # Block the uninstall while the cluster has Peerings, because only the controller can finalize them. The hook is a Job
  # with the controller's image, permissions and placement. `helm uninstall --no-hooks` skips it, and `spillway
  # uninstall` does not need it. The log of a failed hook stays for an hour: `kubectl -n spillway-system logs
  # job/spillway-check-no-peerings`.
  enabled: true

priorityClasses:
  # Create the PriorityClasses spillway-controller and spillway-node, whose pods are evicted last, spillway-tenant for
  # tenants' pods, which are evicted first, and spillway-tenant-scale-up for tenants' pods in pools that grow.
  create: true
  # Priority of spillway-controller and spillway-node, at most 1000000000. The system classes are higher, and some cloud
  # providers allow them only in kube-system.
  value: 1000000000
  # Whether Spillway's pods preempt other pods: Never or PreemptLowerPriority. If empty, a new installation uses Never,
  # and an upgrade keeps the existing policy, which is immutable. Tools that render the chart without cluster access,
  # such as Argo CD, get PreemptLowerPriority for new classes, so set Never explicitly there.
  preemptionPolicy: ""

network:
  # Pod CIDRs of this cluster. If empty, they are detected from the nodes, the CNI plugin or the pods. A value replaces
  # the detected CIDRs, so it must cover all pods.
  podRanges: []
  # Service CIDRs of this cluster. If empty, they are detected from its ServiceCIDR objects.
  serviceRanges: []
  # IPv4 CIDRs from which aliases for overlapping peer CIDRs are allocated. Defaults to 100.64.0.0/10, then 240.0.0.0/4.
  # The defaults skip the CIDRs of OVN-Kubernetes, and 100.64.0.0/10 if a node runs Tailscale.
  aliasPools: []
  # CIDRs of your other networks, such as 10.0.0.0/8. No peer gets an address in them. Networks to which the nodes have
  # routes are detected automatically.
  reservedRanges: []
  # Number of active gateways, from 1 to 7. Other nodes with the label spillway.dev/gateway are on standby. 0 makes all
  # of them active.
  gateways: 1
  # Labels of the node group in which the controller keeps the gateways: it replaces those that are cordoned, not Ready
  # or deleted. Every node of the group may get the tunnel's keys. If empty, only you label gateways. `spillway install`
  # sets it to the group of the gateways that it chooses.
  gatewayNodeSelector: {}
  # Number of gateways that the controller keeps in addition to the active ones.
  standbyGateways: 1
  # UDP port of gateway slot 0, and its TCP port for the TLS transport. Slot 1 uses the next port, and so on. All nodes
  # use the same ports. If 0, a new installation uses 51840, and an upgrade keeps its port. Tools that render the chart
  # without cluster access, such as Argo CD, get 51820. Avoid the WireGuard ports of other programs: 51820 and 51821
  # (Flannel, Calico, Antrea), 51871 (Cilium) and 41641 (Tailscale).
  port: 0
  # UDP and TCP port of the gossip protocol with which agents detect failures. All nodes use the same port.
  gossipPort: 7947
  loadBalancer:
    # Create a UDP Service of type LoadBalancer for each active gateway, for peers that cannot reach the nodes. It is
    # public and costs money. A Service spillway-gateway-N that you created is left alone, unless the chart is rendered
    # without cluster access.
    enabled: false
    # CIDRs that may send to the load balancer, such as the public addresses of your peers. If empty, all may.
    sourceRanges: []
    # With Cluster, nodes forward to the gateway, so network.port must be open between them. With Local, the load balancer
    # sends only to the gateway, so a failover waits for its health check.
    externalTrafficPolicy: Cluster
    # Annotations of the Services. They override those that the chart sets for AWS, which other clouds ignore.
    annotations: {}
  dns:
    # Answer the DNS queries of tenants' pods for the names of their home cluster, at a link-local address on each node.
    enabled: true
    # Addresses of this cluster's DNS servers, such as 10.96.0.10. Defaults to the servers that the controller's pods
    # use. If none is known, tenants' pods resolve only names in this cluster's namespaces.
    upstream: []

controller:
  # Run the controller. If false, only its RBAC is created, for a controller that runs outside the cluster.
  enabled: true
  # Number of replicas. One is the leader; the others serve the webhook and are on standby.
  replicas: 2
  # Single port for all requests from the API server: the webhook, logs, exec and port-forward of offloaded pods, and
  # the resource usage of tenants' pods. Use it if the control plane can reach only a few pod ports, such as 10250 in
  # private GKE clusters. If 0, each server has its own port, as configured below.
  onePort: 0
  webhook:
    # Port of the admission webhook.
    port: 9443
  # Run the controller on the host network, for control planes that cannot reach pods, such as EKS with an overlay
  # network. Its ports must be free on the nodes, and each replica needs its own node.
  hostNetwork: false
  # Pod security context of the controller. On OpenShift, which assigns the user, set runAsUser, runAsGroup and fsGroup
  # to null.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  # Container security context of the controller.
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities:
      drop: [ALL]
  kubelet:
    # Serve the kubelet API of virtual nodes: logs, exec, port-forward and metrics of offloaded pods.
    enabled: true
    # First kubelet API port; each virtual node gets the next free one. If 0, a new installation uses 10250, where many
    # tools expect a kubelet, or 10350 on the host network, and an upgrade keeps its port. Tools that render the chart
    # without cluster access, such as Argo CD, get 10350.
    port: 0
    # Last kubelet API port that the NetworkPolicy allows.
    lastPort: 20349
    # Publish the address of virtual nodes as an InternalIP instead of a Hostname, as on OpenShift. Set it if
    # --kubelet-preferred-address-types of metrics-server or the API server lacks Hostname.
    internalIP: false
    # Let the controller approve its own CertificateSigningRequests for the serving certificate. If false, another
    # approver must approve them, including each renewal.
    approve: true
    # Signer of the serving certificate. On EKS use beta.eks.amazonaws.com/app-serving, because its kubelet signer
    # rejects pod IPs.
    signer: kubernetes.io/kubelet-serving
  usage:
    # As a provider, report the resource usage of tenants' pods, for their kubectl top and autoscalers.
    enabled: true
    # Minimum interval between scrapes of a kubelet. Kubelets are scraped only while a tenant requests usage.
    interval: 10s
    # Skip the verification of kubelet certificates. Use it if the cluster's CA does not sign them.
    kubeletInsecureTLS: false
  # Resource requests and limits of a replica. The memory limit holds 10,000 offloaded pods, and the request about 2000.
  # With this limit, 10,000 twins fit into one namespace if each takes less than 4.7 KiB in the cache. Do not set a CPU
  # limit: it only slows the controller down. As in the other containers, GOMEMLIMIT is 95% of the memory limit unless
  # you set it in extraEnv.
  resources:
    requests:
      cpu: 50m
      memory: 96Mi
    limits:
      memory: 1Gi
  podDisruptionBudget:
    # Create a PodDisruptionBudget, so that drains evict one replica at a time.
    enabled: true
  # Seconds that a terminating replica has to hand over leadership, and to let exec, attach and log streams finish.
  terminationGracePeriodSeconds: 30
  # Node selector of the controller.
  nodeSelector: {}
  # Tolerations of the controller. It never runs on virtual nodes.
  tolerations: []
  # Additional node affinity expressions, such as {key: pool, operator: In, values: [system]}. All must match.
  nodeExpressions: []
  # Pod affinity and anti-affinity. By default, replicas prefer different nodes.
  affinity: {}
  # Topology spread constraints. By default, replicas prefer different zones.
  topologySpreadConstraints: []
  # PriorityClass of the controller. Defaults to spillway-controller if priorityClasses.create is true, and to the
  # cluster's default otherwise.
  priorityClassName: ""
  # Annotations of the controller's pods.
  podAnnotations: {}
  # Labels of the controller's pods.
  podLabels: {}
  # Annotations of the controller's ServiceAccount.
  serviceAccountAnnotations: {}
  # Additional flags, such as [--kubelet-cert-file=/tls/tls.crt]. See spillwayd controller --help.
  extraArgs: []
  # Additional environment variables, as in a pod spec: [{name: HTTPS_PROXY, value: "http://proxy:3128"}].
  # The tunnel's TLS transport also uses HTTPS_PROXY and NO_PROXY if they have a value, unless node.extraEnv sets a proxy.
  extraEnv: []
  # Additional volumes, as in a pod spec.
  extraVolumes: []
  # Additional volume mounts, as in a pod spec.
  extraVolumeMounts: []

node:
  # Run the agent on every node. The tunnel between pod networks requires it.
  enabled: true
  # Create the namespace spillway-node. Set it to false if you create the namespace yourself, with the Pod Security
  # level privileged, so that an image pull Secret exists before the agents start.
  createNamespace: true
  # Make the agents remove all of Spillway's state from the nodes and then idle. Do this before you uninstall the
  # release.
  clean: false
  # WireGuard implementation: Kernel, Userspace, or Auto (the kernel's if available, otherwise userspace).
  wireguard: Auto
  # Host directory in which the agent stores its state, so that it can start without the API server. It contains tunnel
  # keys.
  stateDir: /var/lib/spillway
  # Host TCP port for /metrics, /report, /healthz and /readyz.
  httpPort: 9640
  # Resource requests and limits of an agent. A gateway with userspace WireGuard can exceed the memory request, so raise
  # it on nodes under memory pressure.
  resources:
    requests:
      cpu: 20m
      memory: 40Mi
    limits:
      memory: 256Mi
  # Number or percentage of agents that an upgrade replaces at a time. Traffic is not interrupted. Each batch waits five
  # seconds, so give `spillway upgrade` a longer --timeout in large clusters.
  maxUnavailable: 10%
  # Seconds that a terminating agent has to release its gateway slot.
  terminationGracePeriodSeconds: 15
  # Node selector of the agents. Nodes without an agent cannot reach peers.
  nodeSelector: {}
  # Tolerations of the agents. They never run on virtual nodes.
  tolerations:
    - operator: Exists
  # Additional node affinity expressions, such as {key: pool, operator: NotIn, values: [lambda]}. All must match.
  nodeExpressions: []
  # SELinux options of the container, such as {type: spc_t} where nodes enforce SELinux.
  seLinuxOptions: {}
  # PriorityClass of the agents. Defaults to spillway-node if priorityClasses.create is true, and to the cluster's
  # default otherwise.
  priorityClassName: ""
  # Annotations of the agents' pods.
  podAnnotations: {}
  # Labels of the agents' pods.
  podLabels: {}
  # Annotations of the agents' ServiceAccount.
  serviceAccountAnnotations: {}
  # Additional flags. See spillwayd node --help.
  extraArgs: []
  # Additional environment variables, as in a pod spec.
  extraEnv: []

networkPolicy:
  # Create a NetworkPolicy that allows ingress only to the controller's ports. Egress is unrestricted unless you set
  # egress.enabled.
  enabled: true
  # Allowed sources for the webhook, as `from` in a NetworkPolicy. If empty, all sources are allowed, because policies
  # can rarely identify an API server by its address.
  webhookFrom: []
  # Allowed sources for the kubelet API of virtual nodes. If empty, all sources are allowed. Every request is
  # authenticated and authorized.
  kubeletFrom: []
  # Allowed sources for the resource usage of tenants' pods. If empty, all sources are allowed. Every request is
  # authenticated and authorized.
  usageFrom: []
  # Allowed sources for health checks and metrics. If empty, all sources are allowed. Other replicas are always allowed.
  metricsFrom: []
  egress:
    # Restrict the controller's egress to DNS and the ports and CIDRs below. They must cover the API servers of this
    # cluster and of all peers.
    enabled: false
    # Ports of the API servers.
    ports: [443, 6443]
    # CIDRs of the API servers, such as 203.0.113.0/24. If empty, all destinations are allowed.
    cidrs: []

services:
  # Exchange exported Services (multicluster.x-k8s.io) with peers whose Peerings have spec.services. This installs the
  # ServiceExport and ServiceImport CRDs, unless they exist, and grants write access to Services, EndpointSlices and
  # DNSEndpoints.
  enabled: false
  health:
    # Serve health checks for global load balancers: whether an exported Service with a public name has ready pods in
    # this cluster. The Service spillway-services requires no authentication.
    enabled: false
    # Type of the Service spillway-services: LoadBalancer, or ClusterIP if your own Ingress or Gateway routes
    # /services/ to its port 80.
    type: ClusterIP
    # Annotations of the Service spillway-services. Most clouds use them to configure the load balancer.
    annotations: {}

volumeTransfers:
  # Let Migrations move PVCs with their data. This permits spillwayd to create and delete PVCs, and to delete Jobs,
  # Secrets and NetworkPolicies, in all namespaces. The movers use the controller's image, also in the peer. Release or
  # abort all VolumeTransfers before you disable it.
  enabled: true

logs:
  # Forward the logs of offloaded pods to this cluster's log store. Log collectors on the nodes do not see them.
  enabled: false
  # URL of the log store, such as http://loki.monitoring:3100/otlp/v1/logs. Without a path, the format's default path is
  # used.
  url: ""
  # Protocol of the log store: otlp (OTLP over HTTP) or loki (Loki's push API, with the labels that Promtail sets).
  format: otlp
  # Optional Secret in spillway-system whose keys are HTTP headers for the log store, such as Authorization or
  # X-Scope-OrgID.
  headersSecret: ""
  # Secret in spillway-system whose key ca.crt holds the CA of the log store's certificate. If empty, the public CAs are
  # used.
  caSecret: ""
  # Resource requests and limits of the log collector. The memory limit is meant for 3000 containers.
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: 512Mi
  # Node selector of the log collector.
  nodeSelector: {}
  # Tolerations of the log collector. It never runs on virtual nodes.
  tolerations: []
  # Annotations of the log collector's pod.
  podAnnotations: {}
  # Labels of the log collector's pod.
  podLabels: {}
  # Additional flags. See spillwayd logs --help.
  extraArgs: []
  # Additional environment variables, as in a pod spec.
  extraEnv: []

tracing:
  # OTLP endpoint for traces of pod startup, such as otel-collector.monitoring:4317. If empty, tracing is disabled.
  endpoint: ""
  # OTLP protocol: grpc or http/protobuf.
  protocol: grpc
  # Connect to the endpoint without TLS. If the endpoint is a URL, its scheme decides instead.
  insecure: true
  # Fraction of pods that are traced, from 0 to 1.
  sampleRatio: 0.1

metrics:
  # Access from other hosts and pods to /metrics of the controller and the agents, and to /report of the agents.
  # Authorized requires HTTPS and a token with permission to get that URL. Everybody requires no token. If empty, a new
  # installation uses Authorized, and an upgrade keeps its setting. Tools that render the chart without cluster access,
  # such as Argo CD, get Everybody, so set Authorized explicitly there.
  access: ""
  serviceMonitor:
    # Create a ServiceMonitor for the controller. Requires the Prometheus operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Scrape timeout, such as 10s. If empty, Prometheus uses its default.
    scrapeTimeout: ""
    # Labels by which Prometheus selects the ServiceMonitor, such as {release: prometheus}.
    labels: {}
    # Target relabelings, as in a ServiceMonitor.
    relabelings: []
    # Metric relabelings, as in a ServiceMonitor.
    metricRelabelings: []
  podMonitor:
    # Create a PodMonitor for the agents. Requires the Prometheus operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Scrape timeout, such as 10s. If empty, Prometheus uses its default.
    scrapeTimeout: ""
    # Labels by which Prometheus selects the PodMonitor.
    labels: {}
    # Target relabelings, as in a PodMonitor. The label node is always set.
    relabelings: []
    # Metric relabelings, as in a PodMonitor.
    metricRelabelings: []
  scrapeConfig:
    # Create a ScrapeConfig that scrapes virtual nodes as kubelets, so that dashboards show the containers of offloaded
    # pods. Requires the Prometheus operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Scrape timeout, such as 10s. If empty, Prometheus uses its default.
    scrapeTimeout: ""
    # Labels by which Prometheus selects the ScrapeConfig.
    labels: {}
    # Target relabelings, as in a ScrapeConfig. The usual kubelet labels are always set.
    relabelings: []
    # Metric relabelings, as in a ScrapeConfig.
    metricRelabelings: []
  prometheusRule:
    # Create a PrometheusRule with the alerts of files/rules.yaml. Requires the Prometheus operator's CRDs.
    enabled: false
    # Labels by which Prometheus selects the PrometheusRule.
    labels: {}
  dashboard:
    # Create a ConfigMap with a Grafana dashboard.
    enabled: false
    # Labels by which Grafana's sidecar finds the ConfigMap.
    labels:
      grafana_dashboard: "1"
    # Annotations of the ConfigMap, such as {grafana_folder: Spillway}.
    annotations: {}
