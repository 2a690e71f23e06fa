# Only agents on gateways may read the gateway keys. The controller lists the gateways in an annotation on the agents'
# namespace, and an agent's token identifies its node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-gateway-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: spillway-node}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [serviceaccounts/token]
        resourceNames: [spillway-gateway]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-node'
  variables:
    - name: node
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]).join(',')
    - name: gateways
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/gateways'].orValue('').split(',')
  validations:
    - expression: variables.node != '' && variables.node in variables.gateways
      message: only agents on gateways may read the gateway keys
      reason: Forbidden
      messageExpression: "'node \"' + variables.node + '\" is not a gateway: only agents on gateways may read the gateway keys'"
    - expression: "!has(object.spec.expirationSeconds) || object.spec.expirationSeconds == null || object.spec.expirationSeconds <= 3600"
      message: a token for the gateway keys must expire within an hour
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-gateway-tokens
spec:
  policyName: spillway-gateway-tokens
  validationActions: [Deny]
---
# A node must not make itself a gateway. It may register with the label, but its kubelet cannot change the label later.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-gateway-label
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        # Labels can be changed through the status too.
        resources: [nodes, nodes/status]
  matchConditions:
    - name: kubelet
      expression: "'system:nodes' in request.userInfo.?groups.orValue([])"
    - name: changes-the-label
      expression: object.metadata.?labels[?'spillway.dev/gateway'] != oldObject.metadata.?labels[?'spillway.dev/gateway']
  validations:
    - expression: "false"
      message: a kubelet must not change the label spillway.dev/gateway of its node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-gateway-label
spec:
  policyName: spillway-gateway-label
  validationActions: [Deny]
---
# Peers trust the gateways and public keys in the status of a Peering, so agents may write only their path measurements.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-node-status
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [spillway.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [peerings/status]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-node'
  variables:
    - name: before
      expression: dyn(oldObject).?status.orValue({})
    - name: now
      expression: dyn(object).?status.orValue({})
    - name: tunnelBefore
      expression: variables.before.?tunnel.orValue({})
    - name: tunnelNow
      expression: variables.now.?tunnel.orValue({})
  validations:
    - expression: >-
        variables.now.all(k, k == 'tunnel' || k in variables.before && variables.now[k] == variables.before[k]) &&
        variables.before.all(k, k == 'tunnel' || k in variables.now) &&
        variables.tunnelNow.all(k, k == 'paths' || k in variables.tunnelBefore && variables.tunnelNow[k] == variables.tunnelBefore[k]) &&
        variables.tunnelBefore.all(k, k == 'paths' || k in variables.tunnelNow)
      message: an agent may only change status.tunnel.paths of a Peering
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-node-status
spec:
  policyName: spillway-node-status
  validationActions: [Deny]
---
# Gateways renew the Leases of virtual nodes while no controller runs. They must not keep a failed real node Ready.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-gateway-leases
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: kube-node-lease}
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [leases]
  matchConditions:
    - name: gateway
      expression: request.userInfo.username == 'system:serviceaccount:spillway-node:spillway-gateway'
  validations:
    - expression: "'spillway.dev/peer' in oldObject.metadata.?labels.orValue({})"
      message: a gateway may only renew the Leases of virtual nodes
      reason: Forbidden
    - expression: >-
        object.metadata.?labels == oldObject.metadata.?labels && object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        dyn(object.spec).all(k, k == 'renewTime' || k in dyn(oldObject.spec) && dyn(object.spec)[k] == dyn(oldObject.spec)[k]) &&
        dyn(oldObject.spec).all(k, k in dyn(object.spec))
      message: a gateway may only change spec.renewTime of a Lease
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-gateway-leases
spec:
  policyName: spillway-gateway-leases
  validationActions: [Deny]
