# Runs three servers that find each other through the DNS name of a headless service. Create their secret first:
#
#   printf 'cluster-key=%s\ntoken=%s\n' "$(openssl rand -hex 32)" "$(openssl rand -hex 32)" |
#     kubectl create secret generic g-counter --from-env-file=/dev/stdin
#
# Build the image from deploy/Dockerfile, push it to a registry that your nodes can reach, and set `image` below.
# Pods only read the secret when they start: see docs/operations.md#change-or-upgrade-on-kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: g-counter-peers
  labels: { app: g-counter }
spec:
  clusterIP: None
  # Servers have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: g-counter }
  ports: [{ name: http, port: 8080 }]
---
# For like buttons, other requests with `once` or an idempotency key, the server's page, and backups. The pods do not
# share their visitors and keys, so a repeat counts again unless it reaches the same pod. This Service is also the
# client's first endpoint, followed by pods 1 and 2: see docs/operations.md#kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: g-counter-first
  labels: { app: g-counter }
spec:
  selector: { app: g-counter, statefulset.kubernetes.io/pod-name: g-counter-0 }
  ports: [{ name: http, port: 80, targetPort: http }]
---
# For reads, views and other increments, which go on while any pod is ready.
apiVersion: v1
kind: Service
metadata:
  name: g-counter-any
  labels: { app: g-counter }
spec:
  selector: { app: g-counter }
  # Session affinity lets a caller read its own increments, and makes it much rarer that a request which a browser or a
  # proxy repeats counts at two pods. An ingress that routes straight to the pods bypasses it. For exact counts, see
  # docs/client.md#several-disks-behind-one-address.
  sessionAffinity: ClientIP
  ports: [{ name: http, port: 80, targetPort: http }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: g-counter
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: g-counter } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: g-counter
  labels: { app: g-counter }
spec:
  serviceName: g-counter-peers
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: g-counter } }
  template:
    metadata:
      labels: { app: g-counter }
      # The job that scrapes these pods must send a token: see docs/operations.md#monitoring.
      annotations: { prometheus.io/scrape: 'true', prometheus.io/port: '8080' }
    spec:
      # Service links would set variables such as DISCOVERY_PORT=tcp://10.3.0.1:7000, which clash with the server's settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # This covers the 5 s of preStop, up to 8 s to finish requests and update the peers, and writing the final snapshot.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: server
          image: g-counter
          env:
            - name: NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: ADVERTISE, value: $(NODE_ID).g-counter-peers:8080 }
            - { name: PEERS, value: 'g-counter-peers:8080' }
            - { name: DISABLE_DISCOVERY, value: 'yes' }
            # By default, Node.js limits its heap to half of the container's memory.
            - { name: NODE_OPTIONS, value: --max-old-space-size=1536 }
            - name: CLUSTER_KEY
              valueFrom: { secretKeyRef: { name: g-counter, key: cluster-key } }
            - name: TOKEN
              valueFrom: { secretKeyRef: { name: g-counter, key: token } }
          ports: [{ name: http, containerPort: 8080 }]
          # /health answers with 503 while the server is starting, and when its disk has failed.
          readinessProbe:
            httpGet: { path: /health, port: http }
            timeoutSeconds: 5
            periodSeconds: 5
          # Probe / instead of /health. The server serves / during startup and when its disk is full, which a restart would
          # not fix. A TCP probe is not enough, because the kernel accepts connections even if the process hangs.
          livenessProbe:
            httpGet: { path: /, port: http }
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Keep serving for 5 s, because requests are routed here until every node knows that the pod is terminating.
            preStop: { exec: { command: [node, -e, 'setTimeout(() => {}, 5000)'] } }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            # This is enough for a server that has reached all its default limits, if three servers add to each counter.
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
