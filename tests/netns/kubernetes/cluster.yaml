# A Redis Cluster with all settings on the command line, and its files in an unusual place.
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: redis}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 6
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          command: [redis-server]
          args: [--cluster-enabled, "yes", --dir, /srv/redis, --appendonly, "yes", --requirepass, $(SECRET), --masterauth, $(SECRET)]
          env: [{name: SECRET, value: change-me}]
          ports: [{containerPort: 6379}]
          volumeMounts: [{name: files, mountPath: /srv/redis}]
  volumeClaimTemplates:
    - metadata: {name: files}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
