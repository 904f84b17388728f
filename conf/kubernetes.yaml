# A three-node ring for Kubernetes 1.26 or newer. Build conf/Dockerfile, push the image and put its
# name below. Then:
#
#   kubectl create secret generic redynamo \
#     --from-literal=password="$(openssl rand -hex 24)" \
#     --from-literal=peer-secret="$(openssl rand -hex 24)"
#   kubectl apply -f conf/kubernetes.yaml
#
# Clients connect to redynamo:6379. Read docs/operating/deployment.md before you scale the ring.

apiVersion: v1
kind: Service
metadata:
  name: redynamo
  labels: { app.kubernetes.io/name: redynamo }
spec:
  selector: { app.kubernetes.io/name: redynamo }
  ports:
    - { name: redis, port: 6379, targetPort: redis }
---
apiVersion: v1
kind: Service
metadata:
  name: redynamo-peers
  labels: { app.kubernetes.io/name: redynamo }
spec:
  clusterIP: None
  # Nodes must find each other before any of them can become ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: redynamo }
  ports:
    - { name: peer, port: 16379, targetPort: peer }
    - { name: metrics, port: 9121, targetPort: metrics }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redynamo
  labels: { app.kubernetes.io/name: redynamo }
spec:
  # The default quorum tolerates the loss of one node, whatever the size of the ring.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: redynamo }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redynamo
  labels: { app.kubernetes.io/name: redynamo }
spec:
  serviceName: redynamo-peers
  replicas: 3
  # The first pod cannot become ready alone.
  podManagementPolicy: Parallel
  # With that policy, a rolling update would delete a healthy pod while another is down. Run
  # conf/kubernetes-rollout.sh after each change instead.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app.kubernetes.io/name: redynamo }
  template:
    metadata:
      labels: { app.kubernetes.io/name: redynamo }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Covers the preStop hook and a clean shutdown, which takes up to 9 s.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Pods share a machine only if there are fewer machines than pods.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app.kubernetes.io/name: redynamo }
      containers:
        - name: redynamo
          image: redynamo:0.4.0
          args:
            - --node-name
            - $(POD_NAME)
            - --announce-host
            - $(POD_IP)
            - --seeds
            - redynamo-peers:16379
            # Must be more than half of `replicas` when the ring is created.
            - --bootstrap-expect
            - "3"
            - --port
            - "6379"
            - --metrics-port
            - "9121"
            # The volume's top directory belongs to root.
            - --dir
            - /data/redynamo
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            - { name: REDYNAMO_REQUIREPASS_FILE, value: /secrets/password }
            - { name: REDYNAMO_PEER_SECRET_FILE, value: /secrets/peer-secret }
            # For `kubectl exec redynamo-0 -- redynamo status`, and for redis-cli.
            - name: REDISCLI_AUTH
              valueFrom:
                secretKeyRef: { name: redynamo, key: password }
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: peer, containerPort: 16379 }
            - { name: metrics, containerPort: 9121 }
          # /livez responds while the node opens its storage or waits for its peers.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # Keeps serving until the Service has stopped sending new connections.
            preStop:
              exec: { command: [sleep, "5"] }
          # There is no CPU limit, because a throttled node delays the requests of its peers.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /secrets, readOnly: true }
      volumes:
        - name: secrets
          secret: { secretName: redynamo }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
