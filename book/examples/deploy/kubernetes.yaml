# The image `shop:1` has durable-book[cluster] installed, and orders.py in its working directory. First make the key:
#   kubectl create secret generic durable --from-file=key=./key
apiVersion: v1
kind: Service
metadata: {name: durable}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # the nodes have to find each other before any of them is ready
  selector: {app: durable}
  ports:
    - {name: journals, port: 7800, protocol: TCP}
    - {name: gossip, port: 7800, protocol: UDP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: durable}
spec:
  serviceName: durable
  replicas: 3
  podManagementPolicy: Parallel  # a cluster is founded only when all of its seeds are up
  selector:
    matchLabels: {app: durable}
  template:
    metadata:
      labels: {app: durable}
    spec:
      terminationGracePeriodSeconds: 30
      shareProcessNamespace: true  # then the node is not PID 1, and the orphans of its functions are reaped
      securityContext:
        fsGroup: 1000  # lets an image that does not run as root write to the volume
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: durable}
      containers:
        - name: node
          image: shop:1
          command: [durable, node, --data, /data/node.db, --app, orders]
          env:
            - name: CLUSTER_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: CLUSTER_SECRET_KEY
              valueFrom:
                secretKeyRef: {name: durable, key: key}
            - {name: CLUSTER_BIND_HOST, value: 0.0.0.0}
            - {name: CLUSTER_ADVERTISE_HOST, value: $(CLUSTER_NODE_ID).durable}
            - {name: CLUSTER_SEED_NODES, value: "durable-0.durable:7800,durable-1.durable:7800,durable-2.durable:7800"}
          volumeMounts:
            - {name: data, mountPath: /data}
          # A rolling update moves on when this node's replicas have caught up.
          readinessProbe:
            exec:
              command: [durable, health, --local, --timeout, "3"]
            periodSeconds: 10
            timeoutSeconds: 10
          startupProbe:
            tcpSocket: {port: 7800}
            periodSeconds: 5
            failureThreshold: 120
          # Only "does this node answer?". With `health`, one lost majority would restart every node.
          livenessProbe:
            exec:
              command: [durable, members, --json, --seed, "127.0.0.1:7800"]
            periodSeconds: 30
            timeoutSeconds: 15
            failureThreshold: 4
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: durable}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: durable}
