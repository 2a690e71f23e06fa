apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: spillway.dev/lab/database:v1
          args: [serve]
          env: [{name: GREETING, value: {{ .Values.greeting | quote }}}]
