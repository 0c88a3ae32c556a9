# An encrypted cluster of three nodes, each with a worker of the example application beside it:
#   weft keys gen > weft.key
#   openssl rand -hex 32 > admin.token
#   kubectl create secret generic weft --from-file=weft.key --from-file=admin.token
#   kubectl apply -f kubernetes.yaml
#   kubectl port-forward weft-0 7743    serves the console at http://127.0.0.1:7743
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
  replicas: 3 # keep WEFT_CHECKPOINT_EXPECT equal to this
  podManagementPolicy: Parallel
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15 # a node leaves within 8 seconds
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
      containers:
        - name: weft
          image: weft # built with docker/Dockerfile, in your registry
          imagePullPolicy: IfNotPresent
          env:
            - {name: WEFT_CLUSTER_SEED, value: "weft:7741"}
            - {name: WEFT_CHECKPOINT_EXPECT, value: "3"}
            - {name: WEFT_GOSSIP_BIND, value: "[::]:7741"}
            - {name: WEFT_SHUFFLE_BIND, value: "[::]:7742"}
            - {name: WEFT_ADMIN_BIND, value: "[::]:7743"}
            - {name: WEFT_SECURITY_KEY_FILE, value: /run/secrets/weft/weft.key}
            - {name: WEFT_ADMIN_TOKEN_FILE, value: /run/secrets/weft/admin.token}
          ports:
            - {name: gossip, containerPort: 7741, protocol: UDP}
            - {name: shuffle, containerPort: 7742, protocol: TCP}
            - {name: admin, containerPort: 7743, protocol: TCP}
          livenessProbe:
            httpGet: {path: /livez, port: admin}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: data, mountPath: /var/lib/weft}
            - {name: key, mountPath: /run/secrets/weft, readOnly: true}
        # Replace this container with your own program. To run only the nodes, delete it and the
        # claim `worker`.
        - name: worker
          image: weft-orders # built with docs/examples/orders/Dockerfile, in your registry
          imagePullPolicy: IfNotPresent
          # The pod weft-2 holds partition 2. A pod beyond the last partition runs only a node.
          command:
            - sh
            - -c
            - |
              ordinal=${POD_NAME##*-}
              if [ "$ordinal" -lt "$PARTITIONS" ]; then
                exec python3 /app/worker.py "$ordinal/$PARTITIONS"
              fi
              trap exit TERM
              sleep infinity & wait
          env:
            - {name: PARTITIONS, value: "3"} # at most `replicas`; do not change it when you scale
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext: *restricted
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: worker, mountPath: /data}
      volumes:
        - name: run
          emptyDir: {}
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
    - metadata:
        name: worker
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi} # Unprocessed batches can take up 4 GiB.
