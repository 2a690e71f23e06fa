# Alerts on Spillway's metrics. Each runbook_url points to a section of docs/operate/alerts.md.
groups:
- name: spillway
  rules:
  # At a provider, a tenant that is revoked or has not joined does not fire this alert.
  - alert: SpillwayPeerNotReady
    expr: spillway_peering_condition{condition="Ready", status="true"} == 0 unless on (peer) spillway_tenant_inactive == 1
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Peering {{ $labels.peer }} is not Ready.
      description: New pods are not scheduled to peer {{ $labels.peer }}; existing pods keep running. Check the conditions of the Peering, and run spillway doctor {{ $labels.peer }} to find the failing step.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#peernotready
  - alert: SpillwayTunnelDown
    expr: max by (peer) (spillway_tunnel_up) == 0
    for: 2m
    labels:
      severity: critical
    annotations:
      summary: The tunnel to peer {{ $labels.peer }} is down.
      description: No gateway of this cluster can exchange full-size packets with peer {{ $labels.peer }}. Pods in the peer are unreachable through Services and cannot reach home.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#tunneldown
  - alert: SpillwayCredentialRotationFailing
    expr: spillway_peering_condition{condition="CredentialRotated", status="false"} == 1
    for: 1h
    labels:
      severity: warning
    annotations:
      summary: The credential for peer {{ $labels.peer }} cannot be rotated.
      description: The current credential stays in use. The condition CredentialRotated of the Peering has the cause.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#credentialrotationfailing
  - alert: SpillwayReflectionSlow
    expr: |
      histogram_quantile(0.99, sum by (le, peer, direction) (rate(spillway_reflection_duration_seconds_bucket[5m]))) > 5
      and sum by (peer, direction) (increase(spillway_reflection_duration_seconds_count[5m])) > 20
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Reflection is slow for peer {{ $labels.peer }} (direction {{ $labels.direction }}).
      description: The 99th percentile of the time to write a change to the other cluster is {{ $value | humanizeDuration }}. Check the latency of the API servers and the work queues.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#reflectionslow
  - alert: SpillwayNoLeader
    expr: (sum by (namespace) (spillway_leader) or 0 * count by (namespace) (up{job=~".*spillway-metrics.*"})) == 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: The controller has no leader.
      description: Twins and virtual nodes are not reconciled. Pods keep running; virtual nodes stay Ready only while their tunnel is up. Check the Lease spillwayd in spillway-system and the logs of the replicas.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#noleader
  - alert: SpillwayAPIErrors
    expr: |
      sum by (cluster, peer) (rate(spillway_api_requests_total{code=~"5..|429|error"}[5m]))
      / sum by (cluster, peer) (rate(spillway_api_requests_total[5m])) > 0.05
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Requests to the API server of {{ $labels.cluster }} {{ $labels.peer }} are failing.
      description: "{{ $value | humanizePercentage }} of the requests to the API server of {{ $labels.cluster }} {{ $labels.peer }} failed or got no response."
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#apierrors
  - alert: SpillwayCapacityExhausted
    expr: spillway_capacity_requested{resource=~"cpu|memory|pods"} / (spillway_capacity_offered{resource=~"cpu|memory|pods"} > 0) > 0.95
    for: 15m
    labels:
      severity: info
    annotations:
      summary: Peer {{ $labels.peer }} is nearly full.
      description: Pods request {{ $value | humanizePercentage }} of the {{ $labels.resource }} that peer {{ $labels.peer }} offers. Pods that do not fit stay Pending or go to another peer.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#capacityexhausted
  - alert: SpillwayBurstStalled
    expr: spillway_burst_stalled_pods > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Pods of OffloadPolicy {{ $labels.policy }} run neither at home nor in a peer.
      description: "{{ $value }} pods have found no capacity, or do not start in their peer. Run spillway explain for one of the Pending pods."
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#burststalled
  - alert: SpillwayTenantSilent
    expr: spillway_tenant_silent == 1
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Consumer {{ $labels.peer }} is silent, and its pods still run.
      description: The pods keep running until the consumer reconnects. If it is permanently lost, run spillway revoke {{ $labels.peer }} --terminate-pods.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#tenantsilent
  - alert: SpillwayAgentDown
    expr: (up{job=~".*spillway-node.*"} == 0) or (spillway_agent_offline == 1)
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: The agent on {{ $labels.instance }} is down or cannot read its desired state.
      description: The existing kernel state keeps forwarding traffic, but is no longer updated. If the node is a gateway, its slots fail over to another node.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#agentdown
  - alert: SpillwayWebhookFailing
    expr: |
      sum by (namespace) (rate(spillway_webhook_reviews_total{decision=~"not_ready|invalid"}[5m])) > 0
      or histogram_quantile(0.99, sum by (le, namespace) (rate(spillway_webhook_duration_seconds_bucket{resource="pods"}[5m]))) > 2
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: The pod webhook is failing or slow.
      description: New pods in namespaces with an OffloadPolicy are admitted unchanged, or rejected if the policy is strict.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#webhookfailing
  - alert: SpillwayLogStoreDown
    expr: spillway_logs_store_up == 0
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: The log store is not accepting the logs of offloaded pods.
      description: The log collector stops reading until the log store recovers. Logs that the peer's kubelets delete in the meantime are lost.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#logstoredown
  - alert: SpillwayHandlerPanics
    expr: sum by (instance, handler) (increase(spillway_handler_panics_total[15m])) > 0
    labels:
      severity: warning
    annotations:
      summary: The {{ $labels.handler }} handler of {{ $labels.instance }} panicked.
      description: The request was lost and the process keeps running. This is a bug in Spillway. Report it with the stack trace from the log.
      runbook_url: https://github.com/spillway-dev/spillway/blob/main/docs/operate/alerts.md#handlerpanics
