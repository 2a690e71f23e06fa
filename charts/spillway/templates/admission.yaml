{{- /* Admission policies, which apply in addition to RBAC. They are plain files, so that tests can read them too. */ -}}
{{- range $path, $_ := .Files.Glob "files/admission/*.yaml" }}
---
{{ include "spillway.labelled" (list $ "controller" ($.Files.Get $path)) }}
{{- end }}
{{- /* A kubelet corrects the label of its operating system. */}}
{{- with omit (.Values.network.gatewayNodeSelector | default dict) "kubernetes.io/os" }}
---
# The controller chooses gateways by these labels, so a node must not join the group by itself.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-gateway-group
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodes, nodes/status]
  matchConditions:
    - name: kubelet
      expression: "'system:nodes' in request.userInfo.?groups.orValue([])"
  validations:
    {{- range $key, $value := . }}
    - expression: >-
        object.metadata.?labels[?'{{ $key }}'] != optional.of('{{ $value }}') ||
        oldObject.metadata.?labels[?'{{ $key }}'] == optional.of('{{ $value }}')
      message: a kubelet must not add its node to the group of the gateways (label {{ $key }})
      reason: Forbidden
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-gateway-group
  labels: {{- include "spillway.labels" (list $ "controller") | nindent 4 }}
spec:
  policyName: spillway-gateway-group
  validationActions: [Deny]
{{- end }}
