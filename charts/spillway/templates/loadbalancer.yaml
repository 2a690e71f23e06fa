{{- /* helm upgrade --reuse-values from an older chart lacks the defaults of network.loadBalancer. */ -}}
{{- $lb := .Values.network.loadBalancer | default dict }}
{{- if and $lb.enabled .Values.node.enabled }}
{{- if not (int .Values.network.gateways) }}
{{- fail "network.loadBalancer creates one load balancer for each active gateway: set network.gateways to their number instead of 0" }}
{{- end }}
{{- $policy := $lb.externalTrafficPolicy | default "Cluster" }}

{{- /*
Without these settings, AWS refuses UDP or creates an internal load balancer. Other clouds ignore them, so the command
that spillway peer prints works everywhere. IP targets would have to be pods.
*/}}
{{- $aws := dict "type" "nlb" "scheme" "internet-facing" "nlb-target-type" "instance" "cross-zone-load-balancing-enabled" "true" }}
{{- if eq $policy "Cluster" }}
{{- /* The default health check is TCP on the traffic port, which a UDP port fails. */}}
{{- $_ := merge $aws (dict "healthcheck-protocol" "HTTP" "healthcheck-port" (toString .Values.node.httpPort) "healthcheck-path" "/healthz") }}
{{- /* Each target forwards to the gateway, so keep the tunnel off the nodes that an autoscaler adds and removes. */}}
{{- $group := list }}
{{- range $key, $value := .Values.network.gatewayNodeSelector }}
{{- if not (kindIs "invalid" $value) }}
{{- $group = append $group (printf "%s=%v" $key $value) }}
{{- end }}
{{- end }}
{{- with $group }}
{{- $_ := set $aws "target-node-labels" (join "," .) }}
{{- end }}
{{- end }}
{{- $annotations := dict }}
{{- range $key, $value := $aws }}
{{- $_ := set $annotations (print "service.beta.kubernetes.io/aws-load-balancer-" $key) $value }}
{{- end }}
{{- $annotations = mergeOverwrite $annotations ($lb.annotations | default dict) }}

{{- range $slot := until (int .Values.network.gateways) }}
{{- $name := printf "spillway-gateway-%d" $slot }}
{{- $old := lookup "v1" "Service" $.Release.Namespace $name | default dict }}
{{- /* Skip a Service that the administrator has created. */}}
{{- if or (empty $old) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) $.Release.Name) }}
---
# The load balancer of a gateway slot. It has no selector, because the slot's holder makes itself the endpoint. It has no
# TCP port, because not every cloud mixes protocols.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "node") | nindent 4 }}
  annotations: {{- toYaml $annotations | nindent 4 }}
spec:
  type: LoadBalancer
  externalTrafficPolicy: {{ $policy }}
  {{- with $lb.sourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  ports:
    - {name: udp, protocol: UDP, port: {{ add (include "spillway.port" $) $slot }}}
{{- end }}
{{- end }}
{{- end }}
