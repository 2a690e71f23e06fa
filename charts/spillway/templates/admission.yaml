{{- /* Admission policies, which apply in addition to RBAC. They are plain files, so that tests can read them too. */ -}}
{{- range $path, $_ := .Files.Glob "files/admission/*.yaml" }}
---
{{ include "spillway.labelled" (list $ "controller" ($.Files.Get $path)) }}
{{- end }}
