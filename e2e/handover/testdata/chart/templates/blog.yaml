apiVersion: v1
kind: ConfigMap
metadata: {name: blog}
data: {title: {{ .Values.title | quote }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: blog}
spec:
  selector: {matchLabels: {app: blog}}
  template:
    metadata: {labels: {app: blog}}
    spec:
      containers: [{name: blog, image: "spillway.dev/lab/app:v1", args: [serve]}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: blog}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: blog}
  maxReplicas: 3
---
apiVersion: v1
kind: Service
metadata: {name: blog}
spec: {selector: {app: blog}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: blog}
spec:
  podSelector: {}
  ingress:
    - from:
        - namespaceSelector: {}
        {{- range .Values.cidrs }}
        - ipBlock: {cidr: {{ . }}}
        {{- end }}
