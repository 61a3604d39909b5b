# The shape of valkey-helm: pod 0 is always the master, and the image's own entrypoint is replaced by a short script.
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
  replicas: 3
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          command: [sh, -ec]
          args:
            - |
              [ "$(hostname)" = redis-0 ] || set -- --replicaof redis-0.redis 6379
              exec redis-server --dir /data --requirepass "$AUTH" --masterauth "$AUTH" "$@"
          env: [{name: AUTH, value: change-me}]
          ports: [{containerPort: 6379}]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
