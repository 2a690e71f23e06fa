# A tenant's Services are for its own pods, and must not expose or intercept addresses of the cluster or its nodes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  # Matches all requests of tenants, and creates by any user except spillwayd, because Kubernetes itself creates PVCs
  # for a tenant's pods. Updates by Kubernetes' controllers, such as binding a PVC or cleaning up, are exempt.
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "!has(object.spec.externalIPs) || size(object.spec.externalIPs) == 0"
      message: a tenant's Service must not have externalIPs
    - expression: object.spec.type in ['ClusterIP', 'ExternalName']
      message: a tenant's Service must be of type ClusterIP or ExternalName
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant
spec:
  policyName: spillway-tenant
  validationActions: [Deny]
---
# A tenant's Ingresses must use the class that the provider assigns (share.ingressClassName, a label on its namespaces).
# Without a class, Ingresses are rejected. The legacy class annotation is rejected too, because many controllers prefer
# it to the field.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-ingress
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [ingresses]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  variables:
    - name: offered
      expression: >-
        has(namespaceObject.metadata.labels) && 'spillway.dev/ingress-class' in namespaceObject.metadata.labels ?
        namespaceObject.metadata.labels['spillway.dev/ingress-class'] : ''
    - name: hosts
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-hosts'].orValue('').split(',')
    - name: annotations
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-annotations'].orValue('').split(',')
  validations:
    - expression: variables.offered != ''
      message: the provider does not allow Ingresses for this tenant (share.ingressClassName)
    - expression: variables.offered == '' || has(object.spec.ingressClassName) && object.spec.ingressClassName == variables.offered
      message: a tenant's Ingress must use the class that the provider assigns
      messageExpression: "'a tenant Ingress must use the class ' + variables.offered"
    - expression: "!has(object.metadata.annotations) || !('kubernetes.io/ingress.class' in object.metadata.annotations)"
      message: a tenant's Ingress must not have the annotation kubernetes.io/ingress.class
    - expression: >-
        variables.hosts == [''] || !has(object.spec.defaultBackend) && object.spec.?rules.orValue([]).all(r, variables.hosts.exists(h,
        r.?host.orValue('') == h || h.startsWith('*.') && r.?host.orValue('').endsWith(h.substring(1))))
      message: a tenant's Ingress must use only allowed hosts (share.ingressHosts)
      messageExpression: "'a tenant Ingress must have no default backend and only use the hosts ' + variables.hosts.join(', ')"
    - expression: >-
        variables.annotations == [''] || object.metadata.?annotations.orValue({}).all(a, a.startsWith('spillway.dev/') ||
        variables.annotations.exists(n, a == n || n.endsWith('*') && a.startsWith(n.substring(0, size(n) - 1))))
      message: a tenant's Ingress must have only allowed annotations (share.ingressAnnotations)
      messageExpression: "'a tenant Ingress may only have annotations among ' + variables.annotations.join(', ')"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-ingress
spec:
  policyName: spillway-tenant-ingress
  validationActions: [Deny]
---
# The ingress controller resolves an ExternalName from inside this cluster, so it could reach Services outside the
# tenant. An Ingress must therefore not have an ExternalName Service as a backend (share.ingressExternalNames),
# regardless of which is created first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-ingress-names
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Service}
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/ingress-class, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [ingresses]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/ingress-external-names'].orValue('') != 'Refused' ||
        params == null || params.spec.type != 'ExternalName' ||
        object.spec.?defaultBackend.service.name.orValue('') != params.metadata.name && object.spec.?rules.orValue([]).all(r,
        r.?http.paths.orValue([]).all(p, p.backend.?service.name.orValue('') != params.metadata.name))
      message: a tenant's Ingress must not route to a Service of type ExternalName (share.ingressExternalNames)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-ingress-names
spec:
  policyName: spillway-tenant-ingress-names
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# The counterpart of spillway-tenant-ingress-names, for a Service that gets the type ExternalName when an Ingress
# already routes to it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-service-names
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: networking.k8s.io/v1, kind: Ingress}
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/ingress-class, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
    - name: another-name
      expression: object.spec.type == 'ExternalName'
  validations:
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/ingress-external-names'].orValue('') != 'Refused' || params == null ||
        params.spec.?defaultBackend.service.name.orValue('') != object.metadata.name && params.spec.?rules.orValue([]).all(r,
        r.?http.paths.orValue([]).all(p, p.backend.?service.name.orValue('') != object.metadata.name))
      message: a tenant's Service that is an Ingress backend must not be of type ExternalName (share.ingressExternalNames)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-service-names
spec:
  policyName: spillway-tenant-service-names
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# A tenant's EndpointSlices must point to its own cluster or to the Internet, because the ingress controller connects to
# them from inside this cluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-endpoints
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {spillway.dev/terms: enforced}
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [endpointslices]
  # Kubernetes creates the EndpointSlices for the tenant's pods in this cluster, so only the tenant's own requests are
  # checked.
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  variables:
    - name: ranges
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/endpoint-ranges'].orValue('').split(',').filter(r, r != '')
    - name: restricted
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/ingress-endpoints'].orValue('') == 'Restricted'
    - name: private
      expression: >-
        ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16', '0.0.0.0/8', 'fc00::/7', 'fe80::/10', '::/127']
  validations:
    - expression: >-
        size(variables.ranges) == 0 && !variables.restricted || object.addressType == 'FQDN' || object.endpoints.all(e, e.addresses.all(a,
        variables.ranges.exists(r, cidr(r).containsIP(a)) || !variables.private.exists(r, cidr(r).containsIP(a))))
      message: a tenant's EndpointSlice must point to the tenant's own cluster or to the Internet (share.endpointCIDRs)
    - expression: "!variables.restricted || object.addressType != 'FQDN'"
      message: a tenant's EndpointSlice must not be of type FQDN (share.ingressEndpoints)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-endpoints
spec:
  policyName: spillway-tenant-endpoints
  validationActions: [Deny]
---
# A tenant must not change or delete the provider's NetworkPolicies, or create one with their label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-networkpolicies
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [networking.k8s.io]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [networkpolicies]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "request.operation == 'CREATE' || !has(oldObject.metadata.labels) || !('spillway.dev/tenant' in oldObject.metadata.labels)"
      message: a tenant must not change or delete a NetworkPolicy that is the provider's
    - expression: "request.operation == 'DELETE' || !has(object.metadata.labels) || !('spillway.dev/tenant' in object.metadata.labels)"
      message: a tenant's NetworkPolicy must not have the label spillway.dev/tenant
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-networkpolicies
spec:
  policyName: spillway-tenant-networkpolicies
  validationActions: [Deny]
---
# A tenant's PVCs get dynamically provisioned volumes only, so that they cannot bind a volume that another user created
# or left behind.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-claims
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [persistentvolumeclaims]
  matchConditions:
    - name: judged
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-') ||
        request.operation == 'CREATE' && request.userInfo.username != 'system:serviceaccount:spillway-system:spillwayd'
  validations:
    - expression: "object.spec.?volumeName.orValue('') == (oldObject == null ? '' : oldObject.spec.?volumeName.orValue(''))"
      message: a tenant's PVC must not set volumeName
    - expression: "!has(object.spec.selector)"
      message: a tenant's PVC must not have a selector
    - expression: "!has(object.spec.storageClassName) || object.spec.storageClassName != ''"
      message: a tenant's PVC must not have an empty storageClassName
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-claims
spec:
  policyName: spillway-tenant-claims
  validationActions: [Deny]
---
# A tenant must not add finalizers, which would block the deletion of its namespaces after un-peering. Kubernetes' own
# finalizers, such as PVC protection, are allowed. Pods are exempt, because the provider's webhooks, such as Kueue's,
# add finalizers to new pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-finalizers
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: ["", discovery.k8s.io, networking.k8s.io, policy]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps, secrets, services, persistentvolumeclaims, endpointslices, ingresses, networkpolicies, poddisruptionbudgets]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: >-
        object.metadata.?finalizers.orValue([]).all(f, f in ['foregroundDeletion', 'orphan'] ||
        f == 'kubernetes.io/pvc-protection' && request.resource.resource == 'persistentvolumeclaims' ||
        oldObject != null && f in oldObject.metadata.?finalizers.orValue([]))
      message: a tenant must not add finalizers
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-finalizers
spec:
  policyName: spillway-tenant-finalizers
  validationActions: [Deny]
---
# Kubernetes would populate a Secret of type service-account-token with a token that never expires. The provider's
# controller watches ConfigMaps and Secrets with the label spillway.dev/tenant, and reads the tenant's namespace
# requests on every reconcile.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-data
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps, secrets]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: "request.resource.resource != 'secrets' || object.?type.orValue('') != 'kubernetes.io/service-account-token'"
      message: a tenant's Secret must not be of type kubernetes.io/service-account-token
    - expression: >-
        object.metadata.?labels[?'spillway.dev/tenant'].orValue('-') == (oldObject == null ? '-' : oldObject.metadata.?labels[?'spillway.dev/tenant'].orValue('-'))
      message: a tenant must not set or change the label spillway.dev/tenant
    - expression: >-
        !object.metadata.?labels[?'spillway.dev/tenant'].hasValue() || request.name != 'namespaces' || !has(object.data) || size(object.data) <= 10000
      message: a tenant may request at most 10000 namespaces
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-data
spec:
  policyName: spillway-tenant-data
  validationActions: [Deny]
---
# A tenant's tokens expire within an hour, and a stolen one cannot request its successor.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [serviceaccounts/token]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: "!has(object.spec.expirationSeconds) || object.spec.expirationSeconds == null || object.spec.expirationSeconds <= 3600"
      message: a tenant's token must expire within an hour
    # A request without audiences is validated with the API server's default audiences.
    - expression: >-
        !has(namespaceObject.metadata.annotations) || !('spillway.dev/api-audiences' in namespaceObject.metadata.annotations) ||
        object.spec.?audiences.orValue(null) == null || object.spec.audiences.all(a, a in namespaceObject.metadata.annotations['spillway.dev/api-audiences'].split(' '))
      message: a tenant's token must be for this cluster's API server
    - expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/token-renewal'].orValue('') != 'Credential' || request.userInfo.username.endsWith(':renewal')
      message: only a tenant's long-lived credential may request its tokens (share.tokenRenewal)
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-tokens
spec:
  policyName: spillway-tenant-tokens
  validationActions: [Deny]
---
# An invitation works once. A tenant's one-hour tokens, which may write ConfigMaps in the identity namespace to exchange
# Services, must not forge an invitation, disturb a rotation, or give the consumer another CA.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-credentials
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [configmaps]
  matchConditions:
    - name: in-identity-namespace
      expression: >-
        request.?name.orValue('') in ['invitation', 'rotation', 'kube-root-ca.crt'] && request.namespace.startsWith('spillway-tenant-') &&
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':')
  variables:
    - name: allowed
      expression: >-
        request.operation == 'UPDATE' && (request.name == 'rotation' && request.userInfo.username.endsWith(':renewal') ||
        request.name == 'invitation' && request.userInfo.username.endsWith(':invited'))
    - name: before
      expression: oldObject.?data.orValue({})
    - name: after
      expression: object.?data.orValue({})
  validations:
    - expression: variables.allowed
      message: only an invitation may update the ConfigMap invitation, and only the long-lived credential the ConfigMap rotation
      reason: Forbidden
    - expression: >-
        !variables.allowed || !has(object.binaryData) && !has(object.immutable) && !has(object.metadata.ownerReferences) &&
        object.metadata.?annotations.orValue({}) == oldObject.metadata.?annotations.orValue({}) &&
        variables.after.all(k, size(variables.after[k]) <= 16384 && (k in variables.before || k in ['request', 'confirmation']))
      message: a request for a credential must add only the keys request and confirmation, of at most 16 KiB each
    # The API server accepts the token of a replaced invitation for another ten seconds, so its UID is checked.
    - expression: >-
        !variables.allowed || request.name != 'invitation' ||
        request.userInfo.?uid.orValue('') == variables.before[?'id'].orValue('-') &&
        !('request' in variables.before) && !('response' in variables.before) &&
        'request' in variables.after && size(variables.after) == size(variables.before) + 1 &&
        variables.before.all(k, k in variables.after && variables.after[k] == variables.before[k])
      message: an invitation may add one request, and change nothing else
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-credentials
spec:
  policyName: spillway-tenant-credentials
  validationActions: [Deny]
---
# Protects the provider's own pods: a tenant's pods must use the assigned priority, run on the shared nodes, and
# terminate within the maximum grace period. Only the scheduler may choose their node. The Peering (spec.share) defines
# these terms, and annotations on the namespace mirror them. With pools, a pod must meet the terms of the pool that its
# label names, or of the first pool if it has no such label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-pods
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {spillway.dev/terms: enforced}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    # Of the checked fields, only tolerations and the pool label can change after creation. The others are not checked on
    # update, because a bound pod has a nodeName, and an existing pod keeps the terms under which it was created.
    - name: created-or-changed
      expression: >-
        request.operation == 'CREATE' ||
        object.metadata.?labels[?'spillway.dev/pool'].orValue('') != oldObject.metadata.?labels[?'spillway.dev/pool'].orValue('') ||
        object.spec.?tolerations.orValue([]).exists(t, !(t in oldObject.spec.?tolerations.orValue([])))
  variables:
    - name: created
      expression: request.operation == 'CREATE'
    - name: label
      expression: object.metadata.?labels[?'spillway.dev/pool'].orValue('')
    # Each line is NAME;CLASS;SELECTOR;TAINTS, or only NAME for a pool that is invalid.
    - name: pools
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/pools'].orValue('').split('\n').filter(p, p != '')
    # The fields of the pod's pool, or none.
    - name: pool
      expression: >-
        variables.pools.filter(p, variables.label == '' || p.startsWith(variables.label + ';'))[?0].orValue('').split(';')
    - name: pooled
      expression: size(variables.pool) == 4
    - name: class
      expression: >-
        variables.pooled ? variables.pool[1] : namespaceObject.metadata.?annotations[?'spillway.dev/priority-class'].orValue('')
    - name: nodes
      expression: >-
        [namespaceObject.metadata.?annotations[?'spillway.dev/node-selector'].orValue(''), variables.pooled ? variables.pool[2] : '']
        .filter(s, s != '').join(',')
    # GKE Autopilot adds a toleration for amd64 to every pod, before this policy sees it.
    - name: taints
      expression: >-
        namespaceObject.metadata.?annotations[?'spillway.dev/tolerable-taints'].orValue('').split(',') +
        (variables.pooled ? variables.pool[3] : '').split(',') + ['kubernetes.io/arch=amd64']
    - name: grace
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/max-grace-period-seconds'].orValue('')
    # Node health taints may always be tolerated, because Kubernetes adds these tolerations itself.
    - name: unwell
      expression: "['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable', 'node.kubernetes.io/memory-pressure']"
    - name: before
      expression: "variables.created ? [] : oldObject.spec.?tolerations.orValue([])"
    - name: refusedTolerations
      expression: >-
        object.spec.?tolerations.orValue([]).filter(t, !(t in variables.before || t.?key.orValue('') != '' && (
        t.key in variables.unwell || t.key in variables.taints ||
        t.?operator.orValue('Equal') == 'Equal' && (t.key + '=' + t.?value.orValue('')) in variables.taints)))
    - name: audiences
      expression: namespaceObject.metadata.?annotations[?'spillway.dev/api-audiences'].orValue('').split(' ')
  validations:
    - expression: "!variables.created || size(variables.pools) == 0 || variables.pooled"
      message: a tenant's pod must be in a pool that the provider offers (share.pools)
    # The label decides which pool's offer a pod counts towards.
    - expression: >-
        variables.created || size(variables.pools) == 0 ||
        variables.label == oldObject.metadata.?labels[?'spillway.dev/pool'].orValue('')
      message: a tenant's pod must keep its label spillway.dev/pool
    - expression: "!variables.created || variables.class == '' || object.spec.?priorityClassName.orValue('') == variables.class"
      message: a tenant's pod must have the PriorityClass that the provider assigns
      messageExpression: "'pods of a tenant must have the PriorityClass ' + variables.class"
    - expression: >-
        !variables.created || variables.nodes == '' ||
        variables.nodes.split(',').all(l, object.spec.?nodeSelector[?l.split('=')[0]].orValue('-') == l.split('=')[1])
      message: a tenant's pod must select the shared nodes
      messageExpression: "'pods of a tenant must have the node selector ' + variables.nodes"
    - expression: "!variables.created || object.spec.?nodeName.orValue('') == ''"
      message: a tenant's pod must not set nodeName
    # A tenant cannot create claims. But it could use those that the scheduler creates for extended resources, and their
    # devices would not count towards a pool.
    - expression: "!variables.created || !variables.pooled || size(object.spec.?resourceClaims.orValue([])) == 0"
      message: a tenant's pod in a pool must not have resourceClaims (request devices as an extended resource of the pool)
    - expression: size(variables.refusedTolerations) == 0
      message: a tenant's pod may only tolerate taints that the provider allows (share.tolerableTaints)
      messageExpression: >-
        "a tenant's pod may only tolerate taints that the provider allows (share.tolerableTaints), but it tolerates " +
        variables.refusedTolerations.map(t, string(t.?key.orValue('every taint'))).join(', ')
    # hostPath volumes are left to the Pod Security level.
    - expression: >-
        !variables.created || namespaceObject.metadata.?annotations[?'spillway.dev/volumes'].orValue('') != 'Portable' ||
        object.spec.?volumes.orValue([]).all(v, has(v.configMap) || has(v.csi) || has(v.downwardAPI) || has(v.emptyDir) || has(v.ephemeral) ||
        has(v.persistentVolumeClaim) || has(v.projected) || has(v.secret) || has(v.hostPath) || v.?image.hasValue())
      message: a tenant's pod must not mount inline network volumes, such as NFS (share.volumes)
    # Tokens for other audiences are allowed: the API server does not accept them, and sidecars that the provider
    # injects need them.
    - expression: >-
        !variables.created || object.spec.?volumes.orValue([]).all(v, !has(v.projected) || v.projected.?sources.orValue(null) == null ||
        v.projected.sources.all(s, !has(s.serviceAccountToken) || s.serviceAccountToken.?audience.orValue('') != '' &&
        !s.serviceAccountToken.audience.contains('kubernetes.default') && !(s.serviceAccountToken.audience in variables.audiences)))
      message: a tenant's pod must have no token for this cluster's API server (set automountServiceAccountToken to false)
    - expression: >-
        !variables.created || variables.grace == '' ||
        object.spec.?terminationGracePeriodSeconds.orValue(30) <= int(variables.grace)
      message: a tenant's pod must not exceed the maximum termination grace period
      messageExpression: "'pods of a tenant must terminate within ' + variables.grace + ' seconds (terminationGracePeriodSeconds)'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-pods
spec:
  policyName: spillway-tenant-pods
  validationActions: [Deny]
---
# Once a pod has held a cordoned node for share.holdDrainsSeconds, the provider labels it and removes the annotations that
# protect it from autoscalers. The tenant must not undo that.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-hold
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/hold-expired, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    - name: judged
      expression: request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-')
  validations:
    - expression: >-
        'spillway.dev/hold-expired' in object.metadata.?labels.orValue({}) &&
        object.metadata.?annotations[?'cluster-autoscaler.kubernetes.io/safe-to-evict'].orValue('') == 'true' &&
        !('karpenter.sh/do-not-disrupt' in object.metadata.?annotations.orValue({}))
      message: a tenant's pod must not hold a cordoned node beyond the limit (share.holdDrainsSeconds)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-hold
spec:
  policyName: spillway-tenant-hold
  validationActions: [Deny]
---
# Spillway knows a tenant namespace by these keys. Without them, it would start the tenant's pods again in another one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: spillway-tenant-namespaces
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: spillway.dev/tenant, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [namespaces]
  variables:
    - name: tenant
      expression: oldObject.metadata.?labels[?'spillway.dev/tenant'].orValue('not-joined.')
    - name: origin
      expression: oldObject.metadata.?annotations[?'spillway.dev/origin-namespace'].orValue('')
  validations:
    - expression: >-
        variables.tenant.startsWith('not-joined.') || object.metadata.?labels[?'spillway.dev/tenant'].orValue('') == variables.tenant &&
        (variables.origin == '' || object.metadata.?annotations[?'spillway.dev/origin-namespace'].orValue('') == variables.origin)
      message: >-
        a tenant namespace must keep its label spillway.dev/tenant and its annotation spillway.dev/origin-namespace, or its pods would
        start a second time elsewhere
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: spillway-tenant-namespaces
spec:
  policyName: spillway-tenant-namespaces
  validationActions: [Deny]
