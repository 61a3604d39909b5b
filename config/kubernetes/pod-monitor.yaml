# Lets the Prometheus Operator scrape the sidecars in every namespace. Add the labels that your podMonitorSelector requires.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: segue
spec:
  namespaceSelector:
    any: true
  # Only pods with a sidecar have this port.
  selector: {}
  podMetricsEndpoints:
    - port: segue-metrics
      relabelings:
        - targetLabel: job
          replacement: segue
