# Add to aks.yaml if peers cannot reach the nodes. It gives the cluster's Standard load balancer an address for the tunnel,
# which is public and costs money.
network:
  loadBalancer:
    enabled: true
    externalTrafficPolicy: Local # with Cluster, Azure has no health probe for UDP, and keeps sending to a failed node
    # sourceRanges: [203.0.113.7/32] # admit only the public addresses of your peers
