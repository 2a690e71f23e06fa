# Google GKE Standard, VPC-native. Pod CIDRs are detected from the nodes. Private control planes reach only ports 443
# and 10250 of nodes and pods. For Autopilot, which forbids host network pods, use gke-autopilot.yaml.
controller:
  onePort: 10250
node:
  # The root file system of Container-Optimized OS is read-only, but this directory is writable.
  stateDir: /var/lib/spillway
  nodeExpressions:
    - {key: cloud.google.com/gke-sandbox, operator: DoesNotExist} # gVisor does not affect agents, but these pools are for untrusted pods
