{{- /*
Spillway's CRDs. They are templates, because Helm never upgrades the files in crds/. They are kept when the release is uninstalled:
deleting them would delete all Peerings and OffloadPolicies, and offloaded pods could no longer be brought home.
*/ -}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $crd := include "spillway.labelled" (list $ "crds" ($.Files.Get $path)) }}
{{ regexReplaceAllLiteral "(?m)^  annotations:$" $crd "  annotations:\n    helm.sh/resource-policy: keep" }}
{{- end }}
{{- end }}
