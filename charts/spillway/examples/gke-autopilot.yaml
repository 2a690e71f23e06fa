# GKE Autopilot allows neither the agents nor objects in kube-system. Pods run in peers without a tunnel, and their
# logs, exec and metrics are not available at home.
virtualNodeAffinity: IfTolerated
node:
  enabled: false
network:
  dns:
    enabled: false
controller:
  affinity:
    podAntiAffinity: {} # Autopilot restricts it; replicas still spread over zones
  onePort: 10250
  kubelet:
    enabled: false
  usage:
    enabled: false
