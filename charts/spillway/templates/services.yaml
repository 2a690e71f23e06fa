{{- /* Multi-cluster Services: the CRDs of the Multi-Cluster Services API, and spillwayd's permissions for them. */ -}}
{{- if (.Values.services).enabled }}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/mcs/*.yaml" }}
{{- $crd := fromYaml ($.Files.Get $path) }}
{{- $old := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name | default dict }}
{{- /* Skip CRDs that another tool has installed. */ -}}
{{- if or (empty $old) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) $.Release.Name) }}
---
# From sigs.k8s.io/mcs-api, by the Kubernetes Authors, under the Apache License 2.0.
{{ merge (dict "metadata" (dict "annotations" (fromYaml (include "spillway.keep" $)) "labels" (fromYaml (include "spillway.labels" (list $ "crds"))))) $crd | toYaml }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillwayd-services
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  # Read ServiceExports, create them for annotated Services, and report their status.
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports]
    verbs: [list, watch, create, delete]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports/status]
    verbs: [update]
  # Manage the ServiceImports for the peers' exports.
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceimports]
    verbs: [list, watch, create, update, delete]
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceimports/status]
    verbs: [update]
  # Manage the derived Service and EndpointSlices of each ServiceImport.
  - apiGroups: [""]
    resources: [services]
    verbs: [create, update, delete]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [create, update, delete]
  # Publish the public names of exported Services to ExternalDNS.
  - apiGroups: [externaldns.k8s.io]
    resources: [dnsendpoints]
    verbs: [list, watch, create, update, delete]
  # As a provider, bind the role with which peers publish their exports, and no other.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [spillway-tenant-exchange]
    verbs: [bind]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillwayd-services
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillwayd-services
subjects:
  - kind: ServiceAccount
    name: spillwayd
    namespace: {{ .Release.Namespace }}
---
# Permissions of a tenant in its identity namespace if its Peering exchanges Services: to publish its exports, and to
# read this cluster's exports to it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-tenant-exchange
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [list, watch, create, update, delete]
---
# For users: adds read access to ServiceExports and ServiceImports to the default view, edit and admin roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-services-view
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports, serviceimports]
    verbs: [get, list, watch]
---
# For users who may export the Services of a namespace. Bind it in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-services-edit
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
    {{- if (.Values.roles).aggregateToEdit }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
rules:
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- with .Values.services.health }}
{{- if and .enabled $.Values.controller.enabled }}
---
# Serves the health checks of global load balancers: whether a Service has ready pods in this cluster. Every replica
# serves them.
apiVersion: v1
kind: Service
metadata:
  name: spillway-services
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .type | default "ClusterIP" }}
  selector: {{- include "spillway.selector" (list $ "controller") | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: services, protocol: TCP}
{{- end }}
{{- end }}
{{- end }}
