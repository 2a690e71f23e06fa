{{- /*
Spillway's CRDs. They are templates, because Helm never upgrades the files in crds/. They are kept when the release is uninstalled,
and no GitOps tool prunes them: deleting them would delete all Peerings, and with those the volumes of tenants.
*/ -}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $crd := include "spillway.labelled" (list $ "crds" ($.Files.Get $path)) }}
{{ regexReplaceAllLiteral "(?m)^  annotations:$" $crd (printf "  annotations:\n%s" (include "spillway.keep" $ | indent 4)) }}
{{- end }}
{{- end }}
