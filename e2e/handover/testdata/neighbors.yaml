# Beside docs/examples/shop.yaml: shop gets a CronJob, a StatefulSet without PVCs and an Ingress. legacy stays at home, and
# billing runs as a twin. Both call shop.
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: shop}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          containers:
            - name: report
              image: spillway.dev/lab/database:v1
              command: [sh, -c, 'until psql -h db -U postgres -c "INSERT INTO runs VALUES (''$JOB'')"; do /app sleep 1s; done']
              env: [{name: JOB, valueFrom: {fieldRef: {fieldPath: "metadata.labels['job-name']"}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ring, namespace: shop}
spec:
  serviceName: ring
  replicas: 2
  selector: {matchLabels: {app: ring}}
  template:
    metadata: {labels: {app: ring}}
    spec:
      containers: [{name: ring, image: "spillway.dev/lab/app:v1", args: [serve]}]
---
apiVersion: v1
kind: Service
metadata: {name: ring, namespace: shop}
spec: {clusterIP: None, selector: {app: ring}, ports: [{port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop, namespace: shop}
spec:
  defaultBackend: {service: {name: web, port: {number: 80}}}
---
apiVersion: v1
kind: Namespace
metadata: {name: legacy, labels: {spillway.dev/offload: services}}
---
apiVersion: v1
kind: Service
metadata: {name: erp, namespace: legacy}
spec: {selector: {app: erp}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: erp, namespace: legacy}
spec:
  selector: {matchLabels: {app: erp}}
  template:
    metadata: {labels: {app: erp}}
    spec:
      containers: [{name: erp, image: "spillway.dev/lab/app:v1", args: [serve]}]
---
apiVersion: v1
kind: Namespace
metadata: {name: billing}
---
apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {name: all, namespace: billing}
spec: {when: Always}
---
apiVersion: v1
kind: Service
metadata: {name: api, namespace: billing}
spec: {selector: {app: api}, ports: [{port: 80, targetPort: 8080}]}
