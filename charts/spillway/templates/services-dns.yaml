{{- /*
The permissions of CoreDNS outlive services.enabled and the release: with the option multicluster in its main server block,
no new pod of CoreDNS becomes ready without them. Chart 0.2 created them without the annotations that keep them, so
they stay in the release for as long as they exist.
*/ -}}
{{- $live := lookup "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "" "spillway-services-dns" | default dict }}
{{- if or (.Values.services).enabled (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $live) .Release.Name) }}
# Lets CoreDNS resolve the names of ServiceImports, once it is configured to.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: spillway-services-dns
  annotations: {{- include "spillway.keep" . | nindent 4 }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
rules:
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceimports]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: spillway-services-dns
  annotations: {{- include "spillway.keep" . | nindent 4 }}
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: spillway-services-dns
subjects:
  - kind: ServiceAccount
    name: coredns
    namespace: kube-system
{{- end }}
