{{- if ne .Release.Namespace "spillway-system" }}
{{- fail (printf "Spillway must be installed in the namespace spillway-system, not in %s: it expects its Leases, Secrets and certificates there. Use --namespace spillway-system --create-namespace." .Release.Namespace) }}
{{- end }}
{{- if dig "createNamespace" true .Values.node }}
# The agents use the host network, which requires the Pod Security level privileged. They have their own namespace, so
# that the rest of Spillway stays restricted, and users who may run pods here cannot mount the tunnel keys.
apiVersion: v1
kind: Namespace
metadata:
  name: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
{{- end }}
