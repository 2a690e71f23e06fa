{{- /* helm upgrade --reuse-values from an earlier release lacks preDeleteHook */}}
{{- if and .Values.controller.enabled (dig "enabled" true (.Values.preDeleteHook | default dict)) }}
{{- $c := .Values.controller }}
# Fails while the cluster has Peerings, so that Helm does not delete the controller that must finalize them. It has the
# controller's placement.
apiVersion: batch/v1
kind: Job
metadata:
  name: spillway-check-no-peerings
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "pre-delete") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    # A failed Job is kept for an hour, because its log says what to do and older versions of Helm do not print it.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # Below Helm's default timeout of five minutes.
  activeDeadlineSeconds: 270
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{- include "spillway.labels" (list . "pre-delete") | nindent 8 }}
        {{- with $c.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $c.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: spillwayd
      automountServiceAccountToken: true
      {{- with include "spillway.priorityClass" (list . "controller") }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with include "spillway.pullSecrets" . }}
      {{- . | nindent 6 }}
      {{- end }}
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
      containers:
        - name: spillwayd
          image: {{ include "spillway.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [pre-delete]
          {{- with $c.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- with $c.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with dig "securityContext" (dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL"))) $c }}
          securityContext: {{- toYaml . | nindent 12 }}
          {{- end }}
{{- end }}
