# Three identical pods, each of which runs one node and one copy of the program. README.md shows how
# to create the image and the Secret.

# The name of this Service resolves to the addresses of all pods. It includes those that are not
# ready, because the first pods become ready only when they have found each other.
apiVersion: v1
kind: Service
metadata:
  name: count
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: count}
  ports:
    - {name: gossip, port: 7741, protocol: UDP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: count
spec:
  replicas: 3
  selector:
    matchLabels: {app: count}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {app: count, app.kubernetes.io/name: count}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A node leaves within 30 seconds after its program has exited.
      terminationGracePeriodSeconds: 40
      securityContext: {runAsNonRoot: true, fsGroup: 999}
      containers:
        - name: peer
          image: count
          imagePullPolicy: IfNotPresent
          # DNS may not know a new Service for 30 seconds. The program waits for a majority of the
          # replicas, because each pod would otherwise begin alone and own every key.
          args: [run, --, count, "2"]
          ports:
            - {name: admin, containerPort: 7743}
          env:
            - {name: WEFT_CLUSTER_NAME, value: count}
            - {name: WEFT_CLUSTER_SEED, value: "count:7741"}
            - {name: WEFT_GOSSIP_BIND, value: "0.0.0.0:7741"}
            - {name: WEFT_SHUFFLE_BIND, value: "0.0.0.0:7742"}
            - {name: WEFT_SECURITY_KEY_FILE, value: /run/secrets/weft.key}
            - {name: WEFT_ADMIN_BIND, value: "0.0.0.0:7743"}
            - {name: WEFT_ADMIN_TOKEN_FILE, value: /run/secrets/admin.token}
          # A pod with a mistyped seed would still join, because the older pods find it through the
          # Service. This probe stalls such a rollout at its first pod.
          startupProbe:
            exec:
              command: [weft, check-config, --resolve]
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 60
          # A pod is ready when its node has met another, and its program has had the stage "count"
          # open for ten seconds. A rollout therefore stalls if its first pod cannot join, hangs at
          # its start, or crashes. The probe needs at least two replicas.
          readinessProbe:
            exec:
              command: [weft, health, count, --timeout, 3s]
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: socket, mountPath: /run/weft}
            - {name: key, mountPath: /run/secrets, readOnly: true}
      volumes:
        - {name: socket, emptyDir: {}}
        - name: key
          secret: {secretName: count, defaultMode: 0440}
