{{- if .Values.priorityClasses.create }}
{{- $descriptions := dict "controller" "Spillway's controller. While it is down, no pods are created in or removed from peers." "node" "Spillway's agents. While one is down, its node gets no updates about peers." }}
{{- range $component, $description := $descriptions }}
{{- if (index $.Values $component).enabled }}
{{- /* preemptionPolicy is immutable, so an existing class keeps its policy unless a value overrides it. */}}
{{- $old := lookup "scheduling.k8s.io/v1" "PriorityClass" "" (printf "spillway-%s" $component) | default dict }}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-{{ $component }}
  labels: {{- include "spillway.labels" (list $ $component) | nindent 4 }}
value: {{ int64 $.Values.priorityClasses.value }}
{{- /* Without cluster access the field is omitted, which is correct for existing classes. */}}
{{- $new := ternary "Never" "" (not (empty (lookup "v1" "Namespace" "" "kube-system"))) }}
{{- with $.Values.priorityClasses.preemptionPolicy | default $old.preemptionPolicy | default $new }}
preemptionPolicy: {{ . }}
{{- end }}
globalDefault: false
description: {{ $description | quote }}
{{- end }}
{{- end }}
---
# For tenants' pods. This cluster's own pods are scheduled first, and preempt them when capacity is short.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
value: -1000000
preemptionPolicy: Never
globalDefault: false
description: "Pods that other clusters offload to this one. This cluster's own pods take priority."
---
# For tenants' pods in pools that grow. The cluster autoscaler ignores pods below -10: it adds no node for them, and
# deletes their nodes as empty.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant-scale-up
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
value: -10
preemptionPolicy: Never
globalDefault: false
description: "Pods that other clusters offload to a pool that grows. Autoscalers add nodes for them."
---
# For the pods of trusted tenants. They rank with this cluster's own pods, and preempt none.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: spillway-tenant-trusted
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
value: 0
preemptionPolicy: Never
globalDefault: false
description: "Pods that trusted clusters offload to this one. They have the default priority."
{{- end }}
