# Lets Prometheus scrape the sidecars of pods that another NetworkPolicy already isolates, as Bitnami's charts do by default.
# Copy that policy's podSelector. Don't select other pods: their first policy blocks everything it doesn't list, including clients.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: RELEASE-segue-metrics
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: RELEASE
  policyTypes: [Ingress]
  ingress:
    - from:
        # The namespace of Prometheus.
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      # Add the value of the annotation segue/metrics-port, if you set it.
      ports:
        - port: 9464
        - port: 29464
