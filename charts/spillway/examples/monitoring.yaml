# Prometheus operator and Grafana: all metrics, the alerts and the dashboard. Also traces 1% of pods from binding until
# Ready.
metrics:
  serviceMonitor:
    enabled: true
    labels: {release: prometheus}
  podMonitor:
    enabled: true
    labels: {release: prometheus}
  scrapeConfig:
    enabled: true
    labels: {release: prometheus}
  prometheusRule:
    enabled: true
    labels: {release: prometheus}
  dashboard:
    enabled: true
tracing:
  endpoint: otel-collector.monitoring:4317
  sampleRatio: 0.01
