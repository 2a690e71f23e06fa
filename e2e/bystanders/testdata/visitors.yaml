# Pods of home that may run in either cluster. They ignore SIGTERM and request a grace period of five minutes.
apiVersion: v1
kind: Namespace
metadata: {name: travel, labels: {spillway.dev/offload: enabled}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: visitors, namespace: travel}
spec:
  replicas: 7
  selector: {matchLabels: {app: visitors}}
  template:
    metadata: {labels: {app: visitors}, annotations: {lab.spillway.dev/ignore-sigterm: ""}}
    spec:
      tolerations: [{key: spillway.dev/virtual-node, operator: Exists}]
      terminationGracePeriodSeconds: 300
      containers: [{name: app, image: app, resources: {requests: {cpu: 500m}}}]
