{{- if include "spillway.transfers" . }}
# Additional permissions of spillwayd for moving PVCs between clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillwayd-transfers
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  # Create the VolumeTransfers of Migrations, run them, and delete those that have ended.
  - apiGroups: [spillway.dev]
    resources: [volumetransfers]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [spillway.dev]
    resources: [volumetransfers/status]
    verbs: [patch]
  # Manage the PVCs that the movers mount. A transfer never deletes the PVC that it moves.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, create, delete]
  # Read the pod template of the workload, whose scheduling constraints and user the movers get.
  - apiGroups: [apps]
    resources: [deployments, statefulsets]
    verbs: [get]
  # Refuse to move the PVC of a Deployment that an autoscaler can give a second replica.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
  # Report why a source disk is not detached.
  - apiGroups: [storage.k8s.io]
    resources: [volumeattachments]
    verbs: [list]
  # Fit the movers into the LimitRanges of their namespace.
  - apiGroups: [""]
    resources: [limitranges]
    verbs: [list]
  # Remove the movers, their keys and their NetworkPolicies. As a provider, remove the placeholders of tenants' transfers.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillwayd-transfers
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillwayd-transfers
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
{{- end }}
