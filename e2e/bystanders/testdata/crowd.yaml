# Typical workloads: stand-ins for kube-proxy, a network plugin and its operator, CoreDNS with a DoNotSchedule spread constraint, a node
# agent, a database with one replica per zone, overprovisioning placeholders, and a Service with topology hints.
apiVersion: v1
kind: Namespace
metadata: {name: telemetry}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: placeholder}
value: -5
description: makes room when it is needed
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node-proxy, namespace: kube-system}
spec:
  selector: {matchLabels: {app: node-proxy}}
  template:
    metadata: {labels: {app: node-proxy}}
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: network, namespace: kube-system}
spec:
  selector: {matchLabels: {app: network}}
  template:
    metadata: {labels: {app: network}}
    spec:
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]}]}}}
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations: [{effect: NoSchedule, operator: Exists}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: 100m}}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: sensor, namespace: telemetry}
spec:
  selector: {matchLabels: {app: sensor}}
  template:
    metadata: {labels: {app: sensor}}
    spec:
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: network-operator, namespace: kube-system}
spec:
  replicas: 2
  selector: {matchLabels: {app: network-operator}}
  template:
    metadata: {labels: {app: network-operator}}
    spec:
      tolerations: [{operator: Exists}]
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: network-operator}}}]}}
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: 100m}}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: network-operator, namespace: kube-system}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: network-operator}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns, namespace: kube-system}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: dns}}}]
      tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 3}, {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 3}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: 100m}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database, namespace: shop}
spec:
  replicas: 3
  serviceName: database
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: database}}}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: 500m}}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: database, namespace: shop}
spec: {minAvailable: 2, selector: {matchLabels: {app: database}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: placeholder, namespace: shop}
spec:
  replicas: 3
  selector: {matchLabels: {app: placeholder}}
  template:
    metadata: {labels: {app: placeholder}}
    spec:
      priorityClassName: placeholder
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: "1"}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: search, namespace: shop}
spec:
  replicas: 9
  selector: {matchLabels: {app: search}}
  template:
    metadata: {labels: {app: search}}
    spec:
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: search}}}]
      tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 3}, {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 3}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, ports: [{containerPort: 8080}], resources: {requests: {cpu: 200m}}}]
---
apiVersion: v1
kind: Service
metadata: {name: search, namespace: shop, annotations: {service.kubernetes.io/topology-mode: Auto}}
spec: {selector: {app: search}, ports: [{port: 80, targetPort: 8080}]}
