{{- if and .Values.controller.enabled .Values.networkPolicy.enabled }}
{{- $p := .Values.networkPolicy }}
# Restricts the controller's traffic. Agents use the host network, to which NetworkPolicies do not apply.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: spillway-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 6 }}
  policyTypes: [Ingress{{ if $p.egress.enabled }}, Egress{{ end }}]
  ingress:
    # The admission webhook.
    - ports:
        - {port: {{ include "spillway.webhookPort" . }}, protocol: TCP}
      {{- with $p.webhookFrom }}
      from: {{- toYaml . | nindent 8 }}
        # Other replicas forward admission reviews of tenants' pods to the leader.
        - podSelector:
            matchLabels: {{- include "spillway.selector" (list $ "controller") | nindent 14 }}
      {{- end }}
    {{- if .Values.controller.kubelet.enabled }}
    # The kubelet API of virtual nodes, for the API server and for node metrics scrapers.
    - ports:
        {{- with include "spillway.onePort" . }}
        - {port: {{ . }}, protocol: TCP}
        {{- else }}
        - {port: {{ include "spillway.kubeletPort" . }}, endPort: {{ .Values.controller.kubelet.lastPort }}, protocol: TCP}
        {{- end }}
      {{- with $p.kubeletFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- if .Values.controller.usage.enabled }}
    # Tenants' requests for resource usage, which the API server proxies.
    - ports:
        - {port: {{ include "spillway.onePort" . | default 9444 }}, protocol: TCP}
      {{- with $p.usageFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    # Peers' probes of a sample pod, which the pod has to refuse itself if its node's kernel cannot. Nothing listens here.
    - ports:
        - {port: 51899, protocol: TCP}
    # Health and metrics.
    - ports:
        - {port: 9641, protocol: TCP}
      {{- with $p.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
        # Other replicas check whether this one is still the leader.
        - podSelector:
            matchLabels: {{- include "spillway.selector" (list $ "controller") | nindent 14 }}
      {{- end }}
    {{- if and (.Values.services).enabled ((.Values.services).health).enabled }}
    # Health checks from global load balancers.
    - ports:
        - {port: 9642, protocol: TCP}
    {{- end }}
  {{- if $p.egress.enabled }}
  egress:
    # DNS, by pod port. OpenShift's DNS pods listen on 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    # The API servers of this cluster and of the peers.
    - ports:
        {{- range $p.egress.ports }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      {{- with $p.egress.cidrs }}
      to:
        {{- range . }}
        - ipBlock: {cidr: {{ . }}}
        {{- end }}
      {{- end }}
    # Other replicas, to watch the leader and to forward admission reviews of tenants' pods.
    - ports:
        - {port: 9641, protocol: TCP}
        - {port: {{ include "spillway.webhookPort" . }}, protocol: TCP}
      to:
        - podSelector:
            matchLabels: {{- include "spillway.selector" (list . "controller") | nindent 14 }}
    {{- if include "spillway.transfers" . }}
    # The control port of the movers of volume transfers.
    - ports:
        - {port: 7451, protocol: TCP}
      to:
        - namespaceSelector: {}
          podSelector:
            matchExpressions:
              - {key: spillway.dev/volume-transfer, operator: Exists}
    {{- end }}
    {{- if .Values.controller.usage.enabled }}
    # As a provider, the kubelets, for the resource usage of pods.
    - ports:
        - {port: 10250, protocol: TCP}
    {{- end }}
  {{- end }}
{{- end }}
