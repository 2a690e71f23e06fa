# A namespace's data residency rule must be a valid selector. Only a new value is checked, so a stored invalid one
# blocks neither its correction nor the deletion of the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-residency-selector
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        # Annotations can be changed through the subresources too.
        resources: [namespaces, namespaces/status, namespaces/finalize]
  matchConditions:
    - name: sets-the-selector
      expression: >-
        object.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() && (oldObject == null ||
        object.metadata.?annotations[?'spillway.dev/peer-selector'] != oldObject.metadata.?annotations[?'spillway.dev/peer-selector'])
  variables:
    - name: selector
      expression: object.metadata.annotations['spillway.dev/peer-selector']
    # What residency.Parse accepts: at most 1024 bytes, no key prefix of more than 253, and residency.Pattern.
    - name: valid
      expression: >-
        size(variables.selector) <= 1024 && !variables.selector.matches('[-a-z0-9.]{254}/') &&
        variables.selector.matches('^ *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *(, *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *)*$')
  validations:
    - expression: variables.valid
      message: >-
        annotation spillway.dev/peer-selector is invalid: use a label selector of at most 1024 bytes, without empty values, such as
        region=eu,tier in (gold,silver), or remove the annotation to allow every peer
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-residency-selector
spec:
  policyName: spillway-residency-selector
  validationActions: [Deny]
---
# A pod must not be created on or bound to the virtual node of a Peering that its namespace's rule excludes. DaemonSet
# pods and guard pods are exempt, because they get no twin.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-residency-pods
spec:
  # The API server resolves paramKind before it evaluates matchConditions. With Fail it would reject every pod in the
  # cluster while it has not discovered the kind Peering: after the installation, after its own restart, and without the
  # CRD. The reflector enforces the rule too.
  failurePolicy: Ignore
  paramKind: {apiVersion: spillway.dev/v1alpha1, kind: Peering}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods, pods/binding, bindings]
  # This runs once for each Peering that a binding selects. It cannot use namespaceObject or variables.
  matchConditions:
    - name: targets-a-virtual-node
      expression: >-
        [request.kind.kind == 'Binding' ? object.?target.?name.orValue('') : object.?spec.?nodeName.orValue('')].exists(node, node != '' && (
        has(params.spec.borrow) && [params.spec.borrow.?nodeName.orValue('') != '' ? params.spec.borrow.nodeName : 'spillway-' + params.metadata.name].exists(own,
        node == own || params.spec.borrow.?pools.orValue([]).exists(p, node == own + '.' + p.name && p.name != params.spec.borrow.pools[0].name)) ||
        params.?status.?nodes.orValue([]).exists(n, n.name == node)))
  variables:
    # For a Pod, this matches reflector.Idle. A Binding has only the name of its pod, and a DaemonSet's rolling update
    # stalls on a pod that cannot be bound. So the scheduler may bind any pod whose name could be a DaemonSet pod's:
    # generated, and without a Deployment's template hash. A guard pod keeps the scheduler from choosing the node for
    # other pods with such names.
    - name: idle
      expression: >-
        request.kind.kind == 'Binding' ?
        request.userInfo.?username.orValue('') == 'system:kube-scheduler' &&
        object.metadata.?name.orValue('').matches('(-|^.{58})[bcdfghjklmnpqrstvwxz2456789]{5}$') &&
        !object.metadata.name.matches('-[4-9bcdf]{8,10}-.{5}$') :
        dyn(object).metadata.?labels[?'spillway.dev/guard'].hasValue() ||
        dyn(object).metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'DaemonSet' && o.?controller.orValue(false))
    - name: restricted
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() && !variables.idle
    - name: selector
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].orValue('')
    # What residency.Parse accepts: at most 1024 bytes, no key prefix of more than 253, and residency.Pattern.
    - name: valid
      expression: >-
        size(variables.selector) <= 1024 && !variables.selector.matches('[-a-z0-9.]{254}/') &&
        variables.selector.matches('^ *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *(, *(! *([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?|([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *(=|==|!=) *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?| +(in|notin) *[(] *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?( *, *[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)* *[)])?) *)*$')
    - name: labels
      expression: dyn(params).metadata.?labels.orValue({})
    # A requirement ends at a comma outside of parentheses. Its key is its first word, and its values follow = or (. It holds if the Peering
    # has the key, with one of the values if there are any; !, != and notin negate that.
    - name: selected
      expression: >-
        variables.selector.findAll('[^ ,][^,(]*([(][^)]*[)])?').all(r,
        [r.find('[^ !=(]+')].exists(key, key in variables.labels &&
        (!r.matches('[=(]') || variables.labels[key] in r.find('[=(].*').findAll('[^ =(),]+'))) !=
        r.matches('!| notin *[(]'))
  validations:
    - expression: "!variables.restricted || variables.valid"
      message: the namespace may use no peer while its annotation spillway.dev/peer-selector is invalid
      reason: Forbidden
      messageExpression: >-
        'namespace ' + request.namespace + ' may use no peer while its annotation spillway.dev/peer-selector is invalid: ' +
        'run the pod on another node, or ask a cluster administrator to correct the annotation'
    - expression: "!variables.restricted || !variables.valid || variables.selected"
      message: the labels of the Peering do not match the namespace's annotation spillway.dev/peer-selector
      reason: Forbidden
      messageExpression: >-
        'namespace ' + request.namespace + ' may not use peer ' + params.metadata.name + ': the labels of the Peering do not match its annotation ' +
        'spillway.dev/peer-selector="' + variables.selector + '"; run the pod on another node, or ask a cluster administrator to change the annotation or the labels'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-residency-pods
spec:
  policyName: spillway-residency-pods
  # Peerings that the controller has not seen yet are evaluated in all namespaces.
  paramRef:
    selector:
      matchExpressions:
        - {key: spillway.dev/nodes-listed, operator: DoesNotExist}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-residency-pods-listed
spec:
  policyName: spillway-residency-pods
  # The others only in namespaces with a rule. The policy spillway-unlabeled-residency covers the rest.
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/has-peer-selector, operator: Exists}
  paramRef:
    selector:
      matchExpressions:
        - {key: spillway.dev/nodes-listed, operator: Exists}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# A namespace that got its rule while the controller was down may use no peer until it has its label. The same pods are
# exempt.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-unlabeled-residency
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: "Namespace"}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods, pods/binding, bindings]
  matchConditions:
    - name: targets-a-virtual-node
      expression: >-
        (request.kind.kind == 'Binding' ? object.?target.?name.orValue('') : object.?spec.?nodeName.orValue('')) in
        params.metadata.?annotations[?'spillway.dev/virtual-nodes'].orValue('-').split(',')
  variables:
    - name: idle
      expression: >-
        request.kind.kind == 'Binding' ?
        request.userInfo.?username.orValue('') == 'system:kube-scheduler' &&
        object.metadata.?name.orValue('').matches('(-|^.{58})[bcdfghjklmnpqrstvwxz2456789]{5}$') &&
        !object.metadata.name.matches('-[4-9bcdf]{8,10}-.{5}$') :
        dyn(object).metadata.?labels[?'spillway.dev/guard'].hasValue() ||
        dyn(object).metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'DaemonSet' && o.?controller.orValue(false))
  validations:
    - expression: >-
        !namespaceObject.metadata.?annotations[?'spillway.dev/peer-selector'].hasValue() ||
        namespaceObject.metadata.?labels[?'spillway.dev/has-peer-selector'].hasValue() || variables.idle
      message: >-
        a namespace with the annotation spillway.dev/peer-selector may use no peer until it has the label
        spillway.dev/has-peer-selector=true: wait for Spillway's controller, or add the label
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-unlabeled-residency
spec:
  policyName: spillway-unlabeled-residency
  paramRef:
    name: spillway-system
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Warns of a restriction that has no effect, or not the intended one. Secrets and ConfigMaps are left to spillway audit,
# because a policy cannot select them by their annotations.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-namespace-keys
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: DoesNotExist}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [spillway-node]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [namespaces]
  variables:
    - name: unknown
      expression: >-
        object.metadata.?labels.orValue({}).filter(k, k.matches('(?i)^spil+way([.][a-z]+)?/') &&
        !(k in ['spillway.dev/offload', 'spillway.dev/ingress-controller', 'spillway.dev/bench', 'spillway.dev/has-peer-selector'])).map(k, 'label ' + k) +
        object.metadata.?annotations.orValue({}).filter(k, k.matches('(?i)^spil+way([.][a-z]+)?/') &&
        !(k in ['spillway.dev/peer-selector', 'spillway.dev/virtual-nodes'])).map(k, 'annotation ' + k)
  validations:
    - expression: object.metadata.?labels[?'spillway.dev/offload'].orValue('enabled') in ['enabled', 'disabled', 'services']
      message: label spillway.dev/offload has an unknown value, so nothing new goes to any peer; use enabled, disabled or services
    - expression: size(variables.unknown) == 0
      message: a key has no effect; restrictions are the label spillway.dev/offload and the annotation spillway.dev/peer-selector
      messageExpression: >-
        variables.unknown[0] + ' has no effect; restrictions are the label spillway.dev/offload and the annotation spillway.dev/peer-selector'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-namespace-keys
spec:
  policyName: spillway-namespace-keys
  validationActions: [Warn]
