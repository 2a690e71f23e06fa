apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue, namespace: queue}
spec:
  selector: {matchLabels: {app: queue}}
  template:
    metadata: {labels: {app: queue}}
    spec:
      containers: [{name: queue, image: "spillway.dev/lab/app:v1", args: [serve]}]
