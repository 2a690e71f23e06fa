# No agents, and therefore no tunnel and no privileged pods. For pods that do not need to reach home, or for networks
# that are already connected.
node:
  enabled: false
network:
  dns:
    enabled: false
