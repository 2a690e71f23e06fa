# Offloaded pods that request more than the capacity of the provider.
apiVersion: v1
kind: Namespace
metadata: {name: travel, labels: {spillway.dev/offload: enabled}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: guests, namespace: travel}
spec:
  replicas: 30
  selector: {matchLabels: {app: guests}}
  template:
    metadata: {labels: {app: guests}}
    spec:
      nodeSelector: {type: virtual-kubelet}
      tolerations: [{key: spillway.dev/virtual-node, operator: Exists}]
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: app, resources: {requests: {cpu: 500m}}}]
