# One replica with small resource requests, for test clusters. An upgrade or a drain interrupts the webhook.
controller:
  replicas: 1
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 256Mi}
  podDisruptionBudget:
    enabled: false
node:
  resources:
    requests: {cpu: 5m, memory: 32Mi}
    limits: {memory: 128Mi}
