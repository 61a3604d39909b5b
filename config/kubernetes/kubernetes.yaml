# Three Redis servers with Sentinel and volumes, for trying Segue without a chart. Nothing here refers to Segue: docs/kubernetes.md
# shows how to add it, upgrade and roll back. Clients query the Sentinels at redis:26379 for the master "main".
apiVersion: v1
kind: Secret
metadata:
  name: redis
stringData:
  password: change-me
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: redis
data:
  start: |
    domain=redis.$NAMESPACE.svc.cluster.local
    own=$(hostname).$domain
    tls=

    # Another pod's Sentinel knows the master. In a cold start, this pod's own file does.
    master=
    for pod in redis-0 redis-1 redis-2; do
        [ "$pod.$domain" = "$own" ] || [ -n "$master" ] ||
            master=$(timeout 2 redis-cli $tls -h "$pod.$domain" -p 26379 sentinel get-master-addr-by-name main | head -n 1)
    done 2>/dev/null
    [ -n "$master" ] || [ ! -e sentinel.conf ] || master=$(awk '$2 == "monitor" { print $4 }' sentinel.conf)
    master=${master:-redis-0.$domain}

    if [ "$1" = server ]; then
        set -- --appendonly yes --requirepass "$REDIS_PASSWORD" --masterauth "$REDIS_PASSWORD" --replica-announce-ip "$own"
        [ "$master" = "$own" ] || set -- "$@" --replicaof "$master" 6379
        exec redis-server "$@"
    fi
    cat >sentinel.conf <<END
    sentinel myid $(hostname | sha1sum | cut -c 1-40)
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel announce-ip $own
    sentinel monitor main $master 6379 2
    sentinel auth-pass main "$(printf %s "$REDIS_PASSWORD" | sed 's/["\\]/\\&/g')"
    sentinel down-after-milliseconds main 10000
    END
    exec redis-server sentinel.conf --sentinel
---
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  clusterIP: None
  # The servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
    - {name: sentinel, port: 26379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
spec:
  serviceName: redis
  replicas: 3
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      securityContext:
        runAsUser: 999
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: redis
          image: redis:7.0
          command: [sh, -eu, /scripts/start, server]
          workingDir: /data
          ports: [{containerPort: 6379}]
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 2}
          env: &env
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: redis, key: password}}}
          securityContext: &security
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            - {name: data, mountPath: /data}
            - {name: scripts, mountPath: /scripts}
        - name: sentinel
          image: redis:7.0
          command: [sh, -eu, /scripts/start, sentinel]
          workingDir: /data
          ports: [{containerPort: 26379}]
          readinessProbe: {tcpSocket: {port: 26379}, periodSeconds: 2}
          env: *env
          securityContext: *security
          volumeMounts: *mounts
      volumes:
        - {name: scripts, configMap: {name: redis}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
