# The most restrictive NetworkPolicy, for clusters in which the addresses of all clients and API servers are known.
networkPolicy:
  webhookFrom:
    - ipBlock: {cidr: 192.0.2.0/28}
  kubeletFrom:
    - ipBlock: {cidr: 192.0.2.0/28}
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  usageFrom:
    - ipBlock: {cidr: 192.0.2.0/28}
  metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  egress:
    enabled: true
    ports: [443, 6443]
    cidrs: [192.0.2.0/28, 203.0.113.7/32]
node:
  seLinuxOptions:
    type: spc_t
controller:
  kubelet:
    approve: false
