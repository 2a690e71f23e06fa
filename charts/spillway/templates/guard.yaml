# spillwayd keeps a guard pod on each virtual node. It runs no containers; its anti-affinity keeps pods that did not opt
# in off the node.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillwayd-guard
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  # Create the guard pods of virtual nodes. The cluster-wide pod permissions cover reading them, setting their status
  # and deleting them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillwayd-guard
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillwayd-guard
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
---
# Guard pods are system-node-critical, so that no pod can preempt them. Some cloud providers (GKE) admit such pods only
# in a namespace that has a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: spillway-guard
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  hard: {pods: "1000"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical]}
