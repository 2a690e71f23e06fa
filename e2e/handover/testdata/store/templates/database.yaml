{{- $stored := dig "data" "password" "" (lookup "v1" "Secret" .Release.Namespace "db") }}
apiVersion: v1
kind: Secret
metadata: {name: db, namespace: {{ .Release.Namespace }}}
data:
  # As in many charts, helm upgrade keeps the password, and helm template generates another.
  password: {{ $stored | default (uuidv4 | b64enc) }}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: v1
kind: Service
metadata: {name: members}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: members
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      containers:
        - name: postgres
          image: spillway.dev/lab/database:v1
          args: [postgres, /data/postgres]
          readinessProbe: {exec: {command: [psql, -h, 127.0.0.1, -U, postgres, -c, SELECT 1]}, periodSeconds: 2, timeoutSeconds: 30}
          resources: {requests: {cpu: 20m}}
          volumeMounts: [{name: data, mountPath: /data}]
  {{- if not .Values.persistence }}
      volumes: [{name: data, emptyDir: {}}]
  {{- else }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 256Mi}}}
  {{- end }}
