# Three servers that find each other by the name of their headless service. Before the first time:
#
#   kubectl create secret generic g-counter --from-literal=cluster-key=$(openssl rand -hex 32) \
#     --from-literal=token=$(openssl rand -hex 32)
#
# The image is that of deploy/Dockerfile, in a registry that the nodes reach.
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
apiVersion: v1
kind: Service
metadata:
  name: g-counter
  labels: { app: g-counter }
spec:
  selector: { app: g-counter }
  # Idempotency keys are not replicated, so a retry should reach the server that was asked first. The client of this
  # project counts once in any case.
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
      annotations: { prometheus.io/scrape: 'true', prometheus.io/port: '8080' }
    spec:
      # Otherwise Kubernetes sets variables such as DISCOVERY_PORT=tcp://10.3.0.1:7000.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The wait of preStop, 8 s for requests in flight and for peers, and the snapshot.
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
            # By itself, Node.js gives the heap only half of the container's memory.
            - { name: NODE_OPTIONS, value: --max-old-space-size=1536 }
            - name: CLUSTER_KEY
              valueFrom: { secretKeyRef: { name: g-counter, key: cluster-key } }
            - name: TOKEN
              valueFrom: { secretKeyRef: { name: g-counter, key: token } }
          ports: [{ name: http, containerPort: 8080 }]
          # While it starts, and when its disk has failed, it answers 503.
          readinessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 5
          # The page is served from the first moment on, whatever the disk does: a restart mends no full disk. A connection
          # alone would show nothing, since the kernel accepts it for a process that hangs.
          livenessProbe:
            httpGet: { path: /, port: http }
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Clients are still sent here until all nodes know that the pod is going.
            preStop: { exec: { command: [node, -e, 'setTimeout(() => {}, 5000)'] } }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            # Enough for all default limits together, with three totals in each counter.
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
