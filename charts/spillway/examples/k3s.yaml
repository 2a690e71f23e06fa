# k3s with its bundled flannel. CIDRs and DNS servers are detected. Runs one replica, because the server is often the
# only node.
controller:
  replicas: 1
  podDisruptionBudget:
    enabled: false
  usage:
    kubeletInsecureTLS: false
