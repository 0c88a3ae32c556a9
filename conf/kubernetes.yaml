# An encrypted cluster of three nodes, with the example application and its PostgreSQL database.
# Each pod of the StatefulSet `weft` runs a node, a worker and a copy of the producer. This file
# needs Kubernetes 1.29 or later, and two Secrets that
# docs/sources-and-sinks/kubernetes-service.md describes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
data:
  # Keep this equal to `replicas`. It is not in the pod template, so changing it restarts no pod.
  WEFT_CHECKPOINT_EXPECT: "3"
---
apiVersion: v1
kind: Service
metadata:
  name: weft
  labels: &labels
    app.kubernetes.io/name: weft
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes find each other before they are ready
  selector: *labels
  ports:
    - {name: gossip, port: 7741, protocol: UDP}
    - {name: shuffle, port: 7742, protocol: TCP}
    - {name: admin, port: 7743, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weft
  labels: &labels
    app.kubernetes.io/name: weft
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft
  labels: &labels
    app.kubernetes.io/name: weft
spec:
  serviceName: weft
  replicas: 3 # Change this by one at a time, together with WEFT_CHECKPOINT_EXPECT above.
  minReadySeconds: 30 # Before Kubernetes 1.34, a rollout of Parallel pods ignores this.
  podManagementPolicy: Parallel
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        kubectl.kubernetes.io/default-container: weft
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The worker finishes its batch, and the node then leaves within 30 seconds.
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      # The node is a sidecar, so it starts before the programs and stops after them.
      initContainers:
        - name: weft
          restartPolicy: Always
          image: weft # built with docker/Dockerfile, in your registry
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: {name: weft}
          env:
            - {name: WEFT_CLUSTER_SEED, value: "weft:7741"}
            - {name: WEFT_SHUFFLE_MEMORY_BUDGET, value: 128MiB}
            - {name: WEFT_GOSSIP_BIND, value: "[::]:7741"}
            - {name: WEFT_SHUFFLE_BIND, value: "[::]:7742"}
            - {name: WEFT_ADMIN_BIND, value: "[::]:7743"}
            - {name: WEFT_SECURITY_KEY_FILE, value: /run/secrets/weft/weft.key}
            - {name: WEFT_ADMIN_TOKEN_FILE, value: /run/secrets/weft/admin.token}
          ports:
            - {name: gossip, containerPort: 7741, protocol: UDP}
            - {name: shuffle, containerPort: 7742, protocol: TCP}
            - {name: admin, containerPort: 7743, protocol: TCP}
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: admin}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 512Mi} # Allow twice the memory budget, plus 256Mi.
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: data, mountPath: /var/lib/weft}
            - {name: key, mountPath: /run/secrets/weft, readOnly: true}
      containers:
        # Replace these two containers with your own programs.
        - name: worker
          image: weft-orders # built with docker/python/Dockerfile, in your registry
          imagePullPolicy: IfNotPresent
          command: [python3, /app/worker.py]
          env:
            - {name: DATABASE_URL, value: "postgresql://shop@weft-postgres/shop"}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: weft-postgres, key: password}}}
          # A worker that is missing or reports an error is unready. The exception is an outage of
          # the database, which stops all workers and must not keep Kubernetes from replacing pods.
          readinessProbe:
            exec:
              command:
                - python3
                - -c
                - |
                  import os, sys, weft
                  answer = weft.connect().call("pipeline")
                  working = {sink["node"] for stage in answer["stages"] if stage["name"] == "orders"
                             for sink in stage["sink_rows"]
                             if sink["live"] and not sink["is_stale"] and not sink["error"]}
                  def database_is_up():
                      from psycopg import conninfo, pq
                      url = conninfo.make_conninfo(os.environ["DATABASE_URL"], connect_timeout=2)
                      state = pq.PGconn.ping(url.encode())
                      return state not in (pq.Ping.NO_RESPONSE, pq.Ping.REJECT)
                  if answer["node"] not in working and (working or database_is_up()):
                      sys.exit("this worker is not working; run weft stages to see why")
            # The delay gives a broken worker time to fail, also where minReadySeconds is ignored.
            initialDelaySeconds: 30
            timeoutSeconds: 10
            successThreshold: 2
            failureThreshold: 1
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext: *restricted
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: worker-tmp, mountPath: /tmp}
        # One pod's producer sends the orders. The others wait as standbys.
        - name: producer
          image: weft-orders
          imagePullPolicy: IfNotPresent
          command: [python3, /app/producer.py]
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext: *restricted
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: producer-tmp, mountPath: /tmp}
      volumes:
        - {name: run, emptyDir: {}}
        - {name: worker-tmp, emptyDir: {}}
        - {name: producer-tmp, emptyDir: {}}
        - name: key
          secret:
            secretName: weft
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weft
  labels: &labels
    app.kubernetes.io/name: weft
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: *labels
      ports:
        - {port: 7741, protocol: UDP}
        - {port: 7742, protocol: TCP}
    - from: # Prometheus, in any namespace. It needs the metrics token (docs/operate/kubernetes.md).
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {port: 7743, protocol: TCP}
---
# The rest of this file is a single PostgreSQL server, whose volume holds the only copy of the
# results. Production needs a replicated database instead.
apiVersion: v1
kind: Service
metadata:
  name: weft-postgres
  labels: &labels
    app.kubernetes.io/name: weft-postgres
spec:
  clusterIP: None
  selector: *labels
  ports:
    - {name: postgres, port: 5432, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft-postgres
  labels: &labels
    app.kubernetes.io/name: weft-postgres
spec:
  serviceName: weft-postgres
  replicas: 1 # A second pod would be a separate database, and not a replica.
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: postgres
          image: weft-postgres # built with docker/postgres/Dockerfile, in your registry
          imagePullPolicy: IfNotPresent
          env:
            - {name: POSTGRES_USER, value: shop}
            - {name: POSTGRES_DB, value: shop}
            - name: POSTGRES_PASSWORD
              valueFrom: {secretKeyRef: {name: weft-postgres, key: password}}
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          ports:
            - {name: postgres, containerPort: 5432, protocol: TCP}
          readinessProbe:
            exec:
              command: [pg_isready, --host, localhost, --username, shop]
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: run, mountPath: /var/run/postgresql}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: run, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi} # Unprocessed batches can take up 4 GiB.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weft-postgres
  labels: &labels
    app.kubernetes.io/name: weft-postgres
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: weft}
      ports:
        - {port: 5432, protocol: TCP}
