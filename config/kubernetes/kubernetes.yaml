# Three pods with Redis, each with Segue as a sidecar. Change the release of the stores by their image: Kubernetes then replaces one
# pod after the other, and the way back is the same.
#
#   kubectl apply -f kubernetes.yaml
#   kubectl set image statefulset/redis store=redis:8.0
#
# The store of each pod follows the address 127.0.0.1:7400 of its sidecar, which leads to the master, wherever that is, and
# translates for a store that is older. Clients use the service `redis-master`. Before the master's pod stops, another store takes over;
# that needs Redis 6.2 or newer. `image: segue` stands for an image with the program; Debian's is enough as a base.
#
# The data are lost with the pod and come back from the master. With volumes that stay, a store may find the files of a newer
# release: let set-aside.sh move them away before it starts.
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
  name: segue
data:
  redis-0.toml: |
    [node]
    id = "redis-0"
    protocol = "redis"
    store = "127.0.0.1:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-1"
    store = "redis-1.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-2"
    store = "redis-2.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[link]]
    listen = "0.0.0.0:7400"
    to = "master"
    [metrics]
    listen = "0.0.0.0:9464"
    [state]
    dir = "/var/lib/segue"
  redis-1.toml: |
    [node]
    id = "redis-1"
    protocol = "redis"
    store = "127.0.0.1:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-0"
    store = "redis-0.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-2"
    store = "redis-2.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[link]]
    listen = "0.0.0.0:7400"
    to = "master"
    [metrics]
    listen = "0.0.0.0:9464"
    [state]
    dir = "/var/lib/segue"
  redis-2.toml: |
    [node]
    id = "redis-2"
    protocol = "redis"
    store = "127.0.0.1:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-0"
    store = "redis-0.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[peer]]
    id = "redis-1"
    store = "redis-1.redis:6379"
    password_file = "/run/secrets/redis/password"
    [[link]]
    listen = "0.0.0.0:7400"
    to = "master"
    [metrics]
    listen = "0.0.0.0:9464"
    [state]
    dir = "/var/lib/segue"
  start: |
    # The first pod starts as the master, unless there is one.
    export REDISCLI_AUTH="$PASSWORD"
    if [ "$POD" != redis-0 ] || [ "$(redis-cli -h 127.0.0.1 -p 7400 ping)" = PONG ]; then
        set -- --replicaof 127.0.0.1 7400
    fi
    exec redis-server --requirepass "$PASSWORD" --masterauth "$PASSWORD" "$@"
  stop: |
    # Moves the master's role away, without losing a write.
    export REDISCLI_AUTH="$PASSWORD"
    is_master() { [ "$(redis-cli role | head -n 1)" = master ]; }
    if is_master && redis-cli failover; then
        while is_master; do sleep 0.1; done
    fi
---
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  clusterIP: None
  # The stores find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: redis
  ports:
    - name: store
      port: 6379
---
apiVersion: v1
kind: Service
metadata:
  name: redis-master
spec:
  selector:
    app: redis
  ports:
    - name: master
      port: 6379
      targetPort: 7400
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
spec:
  serviceName: redis
  replicas: 3
  selector:
    matchLabels:
      app: redis
  template:
    metadata:
      labels:
        app: redis
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      terminationGracePeriodSeconds: 60
      initContainers:
        # With this policy, an init container is a sidecar: it starts before the store and ends after it.
        - name: segue
          restartPolicy: Always
          image: segue
          command: [segue, run, --config, /etc/segue/$(POD).toml]
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Without these, glibc keeps the freed memory of large commands for later.
            - name: MALLOC_MMAP_THRESHOLD_
              value: "1048576"
            - name: MALLOC_TRIM_THRESHOLD_
              value: "4194304"
          startupProbe:
            httpGet:
              path: /readyz
              port: 9464
            periodSeconds: 1
          volumeMounts:
            - name: config
              mountPath: /etc/segue
            - name: password
              mountPath: /run/secrets/redis
            - name: state
              mountPath: /var/lib/segue
      containers:
        - name: store
          image: redis:7.2
          command: [sh, -eu, /etc/segue/start]
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: PASSWORD
              valueFrom:
                secretKeyRef:
                  name: redis
                  key: password
          lifecycle:
            preStop:
              exec:
                command: [sh, -eu, /etc/segue/stop]
          # The next pod is replaced once this store has the master's data.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - REDISCLI_AUTH="$PASSWORD" redis-cli role | grep -Eqx 'master|connected'
            periodSeconds: 2
          volumeMounts:
            - name: config
              mountPath: /etc/segue
      volumes:
        - name: config
          configMap:
            name: segue
        - name: password
          secret:
            secretName: redis
        - name: state
          emptyDir: {}
