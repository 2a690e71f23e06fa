# Add to gke.yaml if peers cannot reach the nodes. It creates a passthrough Network Load Balancer for the tunnel, which is
# public and costs money. In a Shared VPC, you may have to create its firewall rule yourself.
network:
  loadBalancer:
    enabled: true # keep externalTrafficPolicy Cluster: with Local, GKE can ignore the gateway, whose endpoint is not a pod
    # sourceRanges: [203.0.113.7/32] # admit only the public addresses of your peers
