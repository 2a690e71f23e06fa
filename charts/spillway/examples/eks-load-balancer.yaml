# Add to eks.yaml if peers cannot reach the nodes. It creates a Network Load Balancer for the tunnel, which is public and
# costs money. The VPC needs public subnets, tagged kubernetes.io/role/elb, in the zones of the gateways.
network:
  loadBalancer:
    enabled: true # the chart sets the annotations for AWS
    # sourceRanges: [203.0.113.7/32] # admit only the public addresses of your peers
