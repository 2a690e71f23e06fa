{{/* Labels of every object. Takes a list: the root context and the component name. */}}
{{- define "spillway.labels" -}}
{{- $root := index . 0 -}}
{{ include "spillway.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/part-of: spillway
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- with $root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Selector labels of a component's pods. They must never change. Takes a list: the root context and the component name. */}}
{{- define "spillway.selector" -}}
{{- $root := index . 0 -}}
app.kubernetes.io/name: spillway
app.kubernetes.io/instance: {{ $root.Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Adds the chart's labels to each object in a plain YAML file. Takes a list: the root context, the component name and the text. */}}
{{- define "spillway.labelled" -}}
{{- $labels := include "spillway.labels" . | nindent 4 -}}
{{- regexReplaceAllLiteral "(?m)^metadata:$" (index . 2) (printf "metadata:\n  labels:%s" $labels) -}}
{{- end }}

{{/* Webhook port. It has a default here, because helm upgrade --reuse-values from the first build of chart 0.2 lacks the value. */}}
{{- define "spillway.webhookPort" -}}
{{ include "spillway.onePort" . | default (dig "webhook" "port" 9443 .Values.controller) }}
{{- end }}

{{/* Single port for all requests from the API server. Empty if each server has its own port. */}}
{{- define "spillway.onePort" -}}
{{- $port := int (dig "onePort" 0 .Values.controller) -}}
{{- if and (eq $port 10250) .Values.controller.hostNetwork -}}
{{- fail "controller.onePort 10250 conflicts with the kubelet when controller.hostNetwork is true: choose another port that the control plane can reach." -}}
{{- end -}}
{{- with $port }}{{ . }}{{ end -}}
{{- end }}

{{/*
First kubelet API port of virtual nodes. Without a value, an existing controller keeps its port, and a new one gets 10250 if that
is free. OpenShift is excluded, because its Prometheus would scrape the first virtual node in place of all others. Rendering
without cluster access cannot detect an existing controller, and uses the earlier default.
*/}}
{{- define "spillway.kubeletPort" -}}
{{- $port := int .Values.controller.kubelet.port -}}
{{- if not $port -}}
{{- $port = 10350 -}}
{{- $controller := lookup "apps/v1" "Deployment" .Release.Namespace "spillway-controller" -}}
{{- if $controller -}}
{{- range (first $controller.spec.template.spec.containers).args -}}
{{- if hasPrefix "--kubelet-port=" . -}}
{{- $port = trimPrefix "--kubelet-port=" . -}}
{{- end -}}
{{- end -}}
{{- else if and (not .Values.controller.hostNetwork) (not (.Capabilities.APIVersions.Has "config.openshift.io/v1")) (ne (include "spillway.webhookPort" .) "10250") (lookup "v1" "Namespace" "" "kube-system") -}}
{{- $port = 10250 -}}
{{- end -}}
{{- end -}}
{{- $port -}}
{{- end }}

{{- define "spillway.image" -}}
{{- $repository := .Values.image.repository -}}
{{- with .Values.global -}}
{{- with .imageRegistry -}}
{{- $parts := splitList "/" $repository -}}
{{- if and (gt (len $parts) 1) (regexMatch "[.:]|^localhost$" (first $parts)) -}}
{{- $parts = rest $parts -}}
{{- end -}}
{{- $repository = printf "%s/%s" (trimSuffix "/" .) (join "/" $parts) -}}
{{- end -}}
{{- end -}}
{{- with .Values.image -}}
{{ $repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end -}}
{{- end }}

{{/* Merges imagePullSecrets with global.imagePullSecrets, whose entries may be plain names. */}}
{{- define "spillway.pullSecrets" -}}
{{- $all := list -}}
{{- with .Values.global -}}
{{- range .imagePullSecrets -}}
{{- $all = append $all (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- end -}}
{{- with concat .Values.imagePullSecrets $all | uniq -}}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end }}

{{/* Non-empty if volume transfers are enabled. helm upgrade --reuse-values from an earlier release lacks the value. */}}
{{- define "spillway.transfers" -}}
{{- if dig "enabled" true (.Values.volumeTransfers | default dict) }}true{{ end -}}
{{- end }}

{{/* PriorityClass of a component; empty means the cluster's default. Takes a list: the root context and the component name. */}}
{{- define "spillway.priorityClass" -}}
{{- $root := index . 0 -}}
{{- $own := ternary (printf "spillway-%s" (index . 1)) "" $root.Values.priorityClasses.create -}}
{{- (index $root.Values (index . 1)).priorityClassName | default $own -}}
{{- end }}

{{/*
UDP port of the first gateway slot. Without a value, existing agents keep their port, and new ones get a port that no CNI plugin
uses for its own WireGuard. Rendering without cluster access, as GitOps tools do, cannot detect existing agents, and uses the
earlier default.
*/}}
{{- define "spillway.port" -}}
{{- $port := .Values.network.port | default 51820 -}}
{{- if not .Values.network.port -}}
{{- $agents := lookup "apps/v1" "DaemonSet" "spillway-node" "spillway-node" -}}
{{- if $agents -}}
{{- range (first $agents.spec.template.spec.containers).args -}}
{{- if hasPrefix "--port=" . -}}
{{- $port = trimPrefix "--port=" . -}}
{{- end -}}
{{- end -}}
{{- else if lookup "v1" "Namespace" "" "kube-system" -}}
{{- $port = 51840 -}}
{{- end -}}
{{- end -}}
{{- $port -}}
{{- end }}

{{/*
Access mode of /metrics and /report. Without a value, existing workloads keep their mode, and new ones require credentials.
An empty result omits the flag, which allows all clients. Rendering without cluster access cannot detect existing workloads,
and also gives an empty result.
*/}}
{{- define "spillway.access" -}}
{{- $access := dig "access" "" .Values.metrics -}}
{{- if not $access -}}
{{- $controller := lookup "apps/v1" "Deployment" .Release.Namespace "spillway-controller" -}}
{{- $agents := lookup "apps/v1" "DaemonSet" "spillway-node" "spillway-node" -}}
{{- range list $controller $agents -}}
{{- if . -}}
{{- range (first .spec.template.spec.containers).args -}}
{{- if hasPrefix "--http-access=" . -}}
{{- $access = trimPrefix "--http-access=" . -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and (not $access) (not $controller) (not $agents) (lookup "v1" "Namespace" "" "kube-system") -}}
{{- $access = "Authorized" -}}
{{- end -}}
{{- end -}}
{{- $access -}}
{{- end }}

{{/* Keeps a pod on Linux and off virtual nodes, whatever taints it tolerates. Takes a list: the root context and the component's values. */}}
{{- define "spillway.realNodeAffinity" -}}
{{- $component := index . 1 -}}
{{- $byLabel := ne ((index . 0).Values.virtualNodeAffinity | default "Always") "IfTolerated" -}}
{{- range $component.tolerations -}}
{{- if and (has (.key | default "") (list "" "spillway.dev/virtual-node")) (has (.effect | default "") (list "" "NoSchedule")) -}}
{{- $byLabel = true -}}
{{- end -}}
{{- end -}}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      - matchExpressions:
          - {key: kubernetes.io/os, operator: In, values: [linux]}
          {{- if $byLabel }}
          - {key: type, operator: NotIn, values: [virtual-kubelet]}
          {{- end }}
          {{- with $component.nodeExpressions }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
{{- end }}

{{/*
Environment variables that follow a container's own: GOMEMLIMIT, then extraEnv. Takes the component's values.
GOMEMLIMIT is 95 % of the container's memory limit (its MiB counted as MB), which leaves headroom for memory outside the Go runtime.
It follows a limit that a LimitRange or an autoscaler sets. A GOMEMLIMIT in extraEnv replaces it.
*/}}
{{- define "spillway.env" -}}
{{- $overridden := false -}}
{{- range .extraEnv -}}
{{- $overridden = or $overridden (eq .name "GOMEMLIMIT") -}}
{{- end -}}
{{- if not $overridden }}
- name: MEMORY_LIMIT_MIB
  valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
- name: GOMEMLIMIT
  value: $(MEMORY_LIMIT_MIB)000000
{{- end }}
{{- with .extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /*
Annotations that keep an object when it leaves the rendered chart. Argo CD and Flux's kustomize-controller prune without Helm.
IgnoreExtraneous keeps the Argo CD Application in sync while the object stays.
*/ -}}
{{- define "spillway.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
argocd.argoproj.io/compare-options: IgnoreExtraneous
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}
