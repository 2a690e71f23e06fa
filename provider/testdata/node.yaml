metadata:
  annotations:
    spillway.dev/peer-version: v1.36.3
  labels:
    kubernetes.io/arch: arm64
    kubernetes.io/os: linux
    node.kubernetes.io/exclude-disruption: "true"
    node.kubernetes.io/exclude-from-external-load-balancers: "true"
    peer.spillway.dev/cloud: ""
    spillway.dev/peer: cloud
    spillway.dev/zone: eu-1
    type: virtual-kubelet
  name: spillway-cloud
spec:
  providerID: spillway://spillway-cloud
  taints:
  - effect: NoSchedule
    key: spillway.dev/virtual-node
    value: cloud
status:
  addresses:
  - address: 192.0.2.7
    type: Hostname
  allocatable:
    cpu: "4"
  capacity:
    cpu: "4"
  conditions:
  - lastHeartbeatTime: null
    lastTransitionTime: "2027-01-15T08:00:00Z"
    message: peer cloud is reachable and accepts pods
    reason: PeerReady
    status: "True"
    type: Ready
  - lastHeartbeatTime: null
    lastTransitionTime: "2027-01-15T08:00:00Z"
    reason: NotApplicable
    status: "False"
    type: MemoryPressure
  - lastHeartbeatTime: null
    lastTransitionTime: "2027-01-15T08:00:00Z"
    reason: NotApplicable
    status: "False"
    type: DiskPressure
  - lastHeartbeatTime: null
    lastTransitionTime: "2027-01-15T08:00:00Z"
    reason: NotApplicable
    status: "False"
    type: PIDPressure
  daemonEndpoints:
    kubeletEndpoint:
      Port: 10351
  nodeInfo:
    architecture: arm64
    bootID: ""
    containerRuntimeVersion: ""
    kernelVersion: ""
    kubeProxyVersion: ""
    kubeletVersion: v1.37.1
    machineID: ""
    operatingSystem: linux
    osImage: ""
    systemUUID: ""
