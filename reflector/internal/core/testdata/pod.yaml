# A running pod of a Deployment. XXXXX stands for what differs between its pods.
metadata:
  name: web-7c9d5b6f48-XXXXX
  generateName: web-7c9d5b6f48-
  namespace: shop
  uid: 5b1f0c9e-3a47-4d2b-8c61-9e0a7d4XXXXX
  resourceVersion: "1XXXXX"
  generation: 1
  creationTimestamp: &at "2026-05-04T12:00:00Z"
  labels: {app.kubernetes.io/name: web, app.kubernetes.io/instance: shop, pod-template-hash: 7c9d5b6f48}
  ownerReferences:
    - {apiVersion: apps/v1, kind: ReplicaSet, name: web-7c9d5b6f48, uid: 0d3e6a1c-52f8-4b97-a0c4-7e1b9f2d6c35, controller: true, blockOwnerDeletion: true}
spec:
  nodeName: spillway-far
  restartPolicy: Always
  dnsPolicy: ClusterFirst
  schedulerName: default-scheduler
  serviceAccountName: default
  serviceAccount: default
  terminationGracePeriodSeconds: 30
  enableServiceLinks: true
  priority: 0
  preemptionPolicy: PreemptLowerPriority
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: spillway.dev/peer, operator: In, values: [far]}]}]
  tolerations:
    - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
    - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
    - {key: spillway.dev/virtual-node, operator: Exists, effect: NoSchedule}
  containers:
    - name: web
      image: &image registry.example.com/shop/web:1.42.0
      imagePullPolicy: IfNotPresent
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
      ports: [{name: http, containerPort: 8080, protocol: TCP}]
      env: [{name: LOG_LEVEL, value: info}, {name: DATABASE_HOST, value: db.shop.svc}]
      readinessProbe: {httpGet: {path: /ready, port: 8080, scheme: HTTP}, periodSeconds: 10}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      resources: &resources
        requests: &requests {cpu: 100m, memory: 128Mi}
        limits: {memory: 256Mi}
      volumeMounts: [{name: kube-api-access-XXXXX, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}]
  volumes:
    - name: kube-api-access-XXXXX
      projected:
        defaultMode: 420
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3607}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
status:
  observedGeneration: 1
  phase: Running
  qosClass: Burstable
  startTime: *at
  hostIP: 10.0.0.7
  hostIPs: [{ip: 10.0.0.7}]
  podIP: 10.101.3.17
  podIPs: [{ip: 10.101.3.17}]
  conditions:
    - {type: PodReadyToStartContainers, status: "True", lastTransitionTime: *at, observedGeneration: 1}
    - {type: Initialized, status: "True", lastTransitionTime: *at, observedGeneration: 1}
    - {type: Ready, status: "True", lastTransitionTime: *at, observedGeneration: 1}
    - {type: ContainersReady, status: "True", lastTransitionTime: *at, observedGeneration: 1}
    - {type: PodScheduled, status: "True", lastTransitionTime: *at, observedGeneration: 1}
  containerStatuses:
    - name: web
      ready: true
      started: true
      restartCount: 0
      state: {running: {startedAt: *at}}
      image: *image
      imageID: registry.example.com/shop/web@sha256:9f2c4e7a1b0d3856c9e2f4a7b1d0c3e6f9a2b5c8d1e4f7a0b3c6d9e2f5a8b1c4
      containerID: containerd://4e7a1b0d3856c9e2f4a7b1d0c3e6f9a2b5c8d1e4f7a0b3c6d9e2f5a8b1cXXXXX
      allocatedResources: *requests
      resources: *resources
      user: {linux: {uid: 1000, gid: 1000, supplementalGroups: [1000]}}
      volumeMounts:
        - {name: kube-api-access-XXXXX, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true, recursiveReadOnly: Disabled}
