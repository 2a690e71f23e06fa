{{- with .Values.metrics.scrapeConfig }}
{{- if and .enabled $.Values.controller.enabled $.Values.controller.kubelet.enabled }}
# Scrapes container metrics from virtual nodes and labels them as kubelet metrics. The operator itself discovers only
# kubelets with an InternalIP, which virtual nodes have only on OpenShift.
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
metadata:
  name: spillway-kubelet
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
    {{- range $name, $value := .labels }}
    {{ $name }}: {{ $value | quote }}
    {{- end }}
spec:
  kubernetesSDConfigs:
    - role: Node
  scheme: HTTPS
  # A ScrapeConfig cannot reference Prometheus' own token. Kubelet certificates are rarely signed by a CA that
  # Prometheus trusts.
  authorization:
    credentials: {name: spillway-kubelet-metrics, key: token}
  tlsConfig: {insecureSkipVerify: true}
  honorLabels: true
  scrapeInterval: {{ .interval }}
  {{- with .scrapeTimeout }}
  scrapeTimeout: {{ . }}
  {{- end }}
  relabelings:
    - {sourceLabels: [__meta_kubernetes_node_label_spillway_dev_peer], regex: .+, action: keep}
    # Drop the target that the operator already scrapes, to avoid duplicate series.
    - {sourceLabels: [__meta_kubernetes_node_address_InternalIP, __address__], regex: ".+;.+:10250", action: drop}
    - {sourceLabels: [__meta_kubernetes_node_name], targetLabel: node}
    - {sourceLabels: [__meta_kubernetes_node_name], targetLabel: __metrics_path__, replacement: /nodes/$1/metrics/cadvisor}
    - {targetLabel: metrics_path, replacement: /metrics/cadvisor}
    - {targetLabel: job, replacement: kubelet}
    {{- with .relabelings }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .metricRelabelings }}
  metricRelabelings: {{- toYaml . | nindent 4 }}
  {{- end }}
---
# The identity with which Prometheus scrapes virtual nodes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-kubelet-metrics
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
automountServiceAccountToken: false
---
# Kubernetes populates this Secret with a token for that ServiceAccount.
apiVersion: v1
kind: Secret
metadata:
  name: spillway-kubelet-metrics
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: spillway-kubelet-metrics
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-kubelet-metrics
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
rules:
  # Prometheus scrapes virtual nodes.
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-kubelet-metrics
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-kubelet-metrics
subjects:
  - kind: ServiceAccount
    name: spillway-kubelet-metrics
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
