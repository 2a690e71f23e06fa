{{- with .Values.metrics.podMonitor }}
{{- if and .enabled $.Values.node.enabled (not $.Values.node.clean) }}
# Scrapes each agent at its node's address.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: spillway-node
  namespace: spillway-node
  labels:
    {{- include "spillway.labels" (list $ "node") | nindent 4 }}
    {{- range $name, $value := .labels }}
    {{ $name }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "spillway.selector" (list $ "node") | nindent 6 }}
  namespaceSelector:
    matchNames: [spillway-node]
  podMetricsEndpoints:
    - port: http
      path: /metrics
      {{- if eq (include "spillway.access" $) "Authorized" }}
      # A PodMonitor cannot reference Prometheus' own token. The serving certificate cannot be verified.
      scheme: https
      authorization:
        credentials: {name: spillway-metrics, key: token}
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
      interval: {{ .interval }}
      {{- with .scrapeTimeout }}
      scrapeTimeout: {{ . }}
      {{- end }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        {{- with .relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .metricRelabelings }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if eq (include "spillway.access" $) "Authorized" }}
---
# The identity with which Prometheus scrapes the agents.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-metrics
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list $ "node") | nindent 4 }}
automountServiceAccountToken: false
---
# Kubernetes populates this Secret with a token for that ServiceAccount.
apiVersion: v1
kind: Secret
metadata:
  name: spillway-metrics
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list $ "node") | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: spillway-metrics
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-metrics
  labels: {{- include "spillway.labels" (list $ "node") | nindent 4 }}
rules:
  # Prometheus scrapes the agents.
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-metrics
  labels: {{- include "spillway.labels" (list $ "node") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-metrics
subjects:
  - kind: ServiceAccount
    name: spillway-metrics
    namespace: spillway-node
{{- end }}
{{- end }}
{{- end }}
