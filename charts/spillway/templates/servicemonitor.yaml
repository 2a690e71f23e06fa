{{- with .Values.metrics.serviceMonitor }}
{{- if and .enabled $.Values.controller.enabled }}
{{- $logs := $.Values.logs | default dict }}
# Scrapes each replica of the controller.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: spillway-controller
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
    {{- range $name, $value := .labels }}
    {{ $name }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    {{- if $logs.enabled }}
    # Also selects the log collector.
    matchLabels: {app.kubernetes.io/name: spillway, app.kubernetes.io/instance: {{ $.Release.Name }}}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [controller, logs]}]
    {{- else }}
    matchLabels: {{- include "spillway.selector" (list $ "controller") | nindent 6 }}
    {{- end }}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  endpoints:
    - port: http
      path: /metrics
      {{- if eq (include "spillway.access" $) "Authorized" }}
      # The operator rejects a token file if file system access is denied, as on OpenShift. The serving certificate
      # cannot be verified.
      scheme: https
      authorization:
        credentials: {name: spillway-controller-metrics, key: token}
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
      interval: {{ .interval }}
      {{- with .scrapeTimeout }}
      scrapeTimeout: {{ . }}
      {{- end }}
      {{- with .relabelings }}
      relabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .metricRelabelings }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if eq (include "spillway.access" $) "Authorized" }}
---
# The identity with which Prometheus scrapes the controller and the log collector.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-controller-metrics
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
automountServiceAccountToken: false
---
# Kubernetes populates this Secret with a token for that ServiceAccount.
apiVersion: v1
kind: Secret
metadata:
  name: spillway-controller-metrics
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: spillway-controller-metrics
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-controller-metrics
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
rules:
  # Prometheus scrapes the controller and the log collector.
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-controller-metrics
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-controller-metrics
subjects:
  - kind: ServiceAccount
    name: spillway-controller-metrics
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
{{- end }}
