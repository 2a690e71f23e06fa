{{- if .Values.controller.enabled }}
{{- $c := .Values.controller }}
{{- $kubeletPort := int (include "spillway.kubeletPort" .) }}
{{- if lt (int $c.kubelet.lastPort) $kubeletPort }}
{{- fail (printf "controller.kubelet.lastPort %d is below controller.kubelet.port %d: no virtual node would be reachable." (int $c.kubelet.lastPort) $kubeletPort) }}
{{- end }}
# The controller reconciles Peerings, virtual nodes and their pods. One replica is the leader; all replicas serve the
# webhook.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: spillway-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  replicas: {{ $c.replicas }}
  revisionHistoryLimit: 3
  selector:
    matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 6 }}
  strategy:
    # Keep the webhook available during a rollout.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {{- include "spillway.labels" (list . "controller") | nindent 8 }}
        {{- with $c.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: spillwayd
        {{- with $c.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: spillwayd
      automountServiceAccountToken: true
      {{- with include "spillway.priorityClass" (list . "controller") }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with include "spillway.pullSecrets" . }}
      {{- . | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: {{ $c.terminationGracePeriodSeconds }}
      {{- if $c.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- /* helm upgrade --reuse-values from an earlier release lacks this value */}}
      {{- with dig "podSecurityContext" (dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault")) $c }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $c.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $c.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- include "spillway.realNodeAffinity" (list $ $c) | nindent 8 }}
        {{- if $c.affinity }}
        {{- toYaml $c.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 20 }}
        {{- end }}
      topologySpreadConstraints:
        {{- if $c.topologySpreadConstraints }}
        {{- toYaml $c.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 14 }}
        {{- end }}
      containers:
        - name: spillwayd
          image: {{ include "spillway.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - controller
            - --http-address=:9641
            {{- with include "spillway.access" . }}
            - --http-access={{ . }}
            {{- end }}
            {{- with include "spillway.onePort" . }}
            - --one-port={{ . }}
            {{- else }}
            - --webhook-address=:{{ include "spillway.webhookPort" . }}
            {{- end }}
            {{- if $c.kubelet.enabled }}
            - --kubelet-address=$(POD_IP)
            - --kubelet-port={{ $kubeletPort }}
            - --kubelet-approve={{ $c.kubelet.approve }}
            {{- if $c.kubelet.internalIP }}
            - --kubelet-internal-ip
            {{- end }}
            {{- with $c.kubelet.signer }}
            {{- if ne . "kubernetes.io/kubelet-serving" }}
            - --kubelet-signer={{ . }}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if $c.usage.enabled }}
            - --usage-address=$(POD_IP)
            - --usage-interval={{ $c.usage.interval }}
            {{- if $c.usage.kubeletInsecureTLS }}
            - --usage-kubelet-insecure-tls
            {{- end }}
            {{- end }}
            - --tunnel-port={{ include "spillway.port" . }}
            {{- with .Values.network }}
            - --gateways={{ .gateways }}
            {{- if and $.Values.node.enabled .gatewayNodeSelector }}
            - --standby-gateways={{ dig "standbyGateways" 1 . }}
            {{- range $key, $value := .gatewayNodeSelector }}
            - {{ printf "--gateway-node-selector=%s=%v" $key $value | quote }}
            {{- end }}
            {{- end }}
            {{- with .podRanges }}
            - --pod-ranges={{ join "," . }}
            {{- end }}
            {{- with .serviceRanges }}
            - --service-ranges={{ join "," . }}
            {{- end }}
            {{- with .aliasPools }}
            - --alias-pools={{ join "," . }}
            {{- end }}
            {{- with .reservedRanges }}
            - --reserved-ranges={{ join "," . }}
            {{- end }}
            - --dns={{ .dns.enabled }}
            {{- with .dns.upstream }}
            - --dns-upstream={{ join "," . }}
            {{- end }}
            {{- end }}
            {{- if (.Values.services).enabled }}
            - --exchange-services
            {{- if ((.Values.services).health).enabled }}
            - --services-address=:9642
            {{- end }}
            {{- end }}
            {{- if include "spillway.transfers" . }}
            - --mover-image={{ include "spillway.image" . }}
            - --mover-image-pull-policy={{ .Values.image.pullPolicy }}
            {{- range (include "spillway.pullSecrets" . | fromYaml).imagePullSecrets }}
            - --mover-image-pull-secret={{ .name }}
            {{- end }}
            {{- if $c.hostNetwork }}
            - --host-network
            {{- end }}
            {{- end }}
            - --drain-streams={{ max 0 (sub $c.terminationGracePeriodSeconds 3) }}s
            - --cluster-domain={{ .Values.clusterDomain }}
            - --log-level={{ .Values.logLevel }}
            {{- with .Values.tracing }}
            {{- if .endpoint }}
            - --otlp-endpoint={{ .endpoint }}
            - --otlp-protocol={{ .protocol }}
            - --otlp-insecure={{ .insecure }}
            - --otlp-sample-ratio={{ .sampleRatio }}
            {{- end }}
            {{- end }}
            {{- with $c.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- include "spillway.env" $c | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: 9641}
            - {name: webhook, containerPort: {{ include "spillway.webhookPort" . }}}
            {{- if and $c.usage.enabled (not (include "spillway.onePort" .)) }}
            - {name: usage, containerPort: 9444}
            {{- end }}
            {{- if and (.Values.services).enabled ((.Values.services).health).enabled }}
            - {name: services, containerPort: 9642}
            {{- end }}
          # The thresholds are generous, because probes are slow on a node with saturated CPUs.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{- toYaml $c.resources | nindent 12 }}
          {{- with dig "securityContext" (dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL"))) $c }}
          securityContext: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $c.extraVolumeMounts }}
          volumeMounts: {{- toYaml . | nindent 12 }}
          {{- end }}
      {{- with $c.extraVolumes }}
      volumes: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if $c.podDisruptionBudget.enabled }}
---
# Drains evict one replica at a time. An unhealthy replica never blocks a drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: spillway-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 6 }}
{{- end }}
---
# The Service through which the API server calls the webhook.
apiVersion: v1
kind: Service
metadata:
  name: spillway-webhook
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  selector: {{- include "spillway.selector" (list . "controller") | nindent 4 }}
  ports:
    - {name: webhook, port: 443, targetPort: webhook, protocol: TCP}
---
# Headless, so that Prometheus discovers and scrapes each replica.
apiVersion: v1
kind: Service
metadata:
  name: spillway-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "spillway.selector" (list . "controller") | nindent 4 }}
  ports:
    - {name: http, port: 9641, targetPort: http, protocol: TCP}
{{- end }}
