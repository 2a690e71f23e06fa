# High availability: three replicas on control plane nodes, each on its own node and in its own zone, and two active
# gateways.
controller:
  replicas: 3
  nodeSelector:
    node-role.kubernetes.io/control-plane: ""
  tolerations:
    - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {app.kubernetes.io/name: spillway, app.kubernetes.io/component: controller}
          matchLabelKeys: [pod-template-hash]
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      matchLabelKeys: [pod-template-hash]
      labelSelector:
        matchLabels: {app.kubernetes.io/name: spillway, app.kubernetes.io/component: controller}
  resources:
    requests: {cpu: 200m, memory: 256Mi}
    limits: {memory: 2Gi}
network:
  gateways: 2
node:
  maxUnavailable: 1
