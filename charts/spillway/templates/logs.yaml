{{- with .Values.logs }}
{{- if .enabled }}
{{- if not .url }}
{{- fail "logs.enabled needs logs.url: set it to the URL of your log store, such as http://loki.monitoring:3100/otlp/v1/logs." }}
{{- end }}
{{- if and $.Values.controller.enabled (not $.Values.controller.kubelet.enabled) }}
{{- fail "logs.enabled needs controller.kubelet.enabled: the logs of offloaded pods are read through the kubelet API." }}
{{- end }}
{{- $c := $.Values.controller }}
# Reads the logs of offloaded pods as kubectl logs does, and sends them to this cluster's log store.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
spec:
  replicas: 1
  revisionHistoryLimit: 3
  selector:
    matchLabels: {{- include "spillway.selector" (list $ "logs") | nindent 6 }}
  strategy:
    # Two concurrent pods would send every line twice.
    type: Recreate
  template:
    metadata:
      labels: {{- include "spillway.labels" (list $ "logs") | nindent 8 }}
        {{- with .podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: spillway-logs
      automountServiceAccountToken: true
      {{- with include "spillway.pullSecrets" $ }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with dig "podSecurityContext" (dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault")) $c }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- include "spillway.realNodeAffinity" (list $ .) | nindent 8 }}
      containers:
        - name: spillwayd
          image: {{ include "spillway.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - logs
            - --url={{ .url }}
            - --format={{ .format }}
            {{- if .headersSecret }}
            - --headers-dir=/etc/spillway/headers
            {{- end }}
            {{- if .caSecret }}
            - --ca-file=/etc/spillway/ca/ca.crt
            {{- end }}
            - --http-address=:9641
            {{- with include "spillway.access" $ }}
            - --http-access={{ . }}
            {{- end }}
            - --log-level={{ $.Values.logLevel }}
            {{- with .extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            {{- include "spillway.env" . | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: 9641}
          # The probes pass while the log store is down, because a restart would not help.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 10
            timeoutSeconds: 2
          resources: {{- toYaml .resources | nindent 12 }}
          {{- with dig "securityContext" (dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL"))) $c }}
          securityContext: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if or .headersSecret .caSecret }}
          volumeMounts:
            {{- if .headersSecret }}
            - {name: headers, mountPath: /etc/spillway/headers, readOnly: true}
            {{- end }}
            {{- if .caSecret }}
            - {name: ca, mountPath: /etc/spillway/ca, readOnly: true}
            {{- end }}
          {{- end }}
      {{- if or .headersSecret .caSecret }}
      volumes:
        {{- with .headersSecret }}
        - name: headers
          secret: {secretName: {{ . }}}
        {{- end }}
        {{- with .caSecret }}
        - name: ca
          secret: {secretName: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
      {{- end }}
---
# The log collector stores its checkpoints here, so that a restart neither loses nor repeats lines.
apiVersion: v1
kind: ConfigMap
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-logs
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
rules:
  # Discover virtual nodes and their pods.
  - apiGroups: [""]
    resources: [nodes, pods]
    verbs: [list, watch]
  # Read the logs of those pods. RBAC cannot restrict this to the pods of certain nodes.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  {{- if eq (include "spillway.access" $) "Authorized" }}
  # Authenticate and authorize requests to /metrics.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-logs
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-logs
subjects:
  - kind: ServiceAccount
    name: spillway-logs
    namespace: {{ $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
rules:
  # Read and write the checkpoints.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [spillway-logs]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: spillway-logs
subjects:
  - kind: ServiceAccount
    name: spillway-logs
    namespace: {{ $.Release.Namespace }}
---
# Exposes the log collector's metrics.
apiVersion: v1
kind: Service
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "spillway.selector" (list $ "logs") | nindent 4 }}
  ports:
    - {name: http, port: 9641, targetPort: http, protocol: TCP}
{{- if $.Values.networkPolicy.enabled }}
---
# Restricts ingress to the log collector. Egress is unrestricted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: spillway-logs
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "logs") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "spillway.selector" (list $ "logs") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Health and metrics.
    - ports:
        - {port: 9641, protocol: TCP}
      {{- with $.Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
