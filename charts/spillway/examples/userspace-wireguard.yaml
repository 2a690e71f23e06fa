# Uses userspace WireGuard in the agents, even if the kernel supports WireGuard.
node:
  wireguard: Userspace
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi}
