# The image `shop` has durable-book[cluster] installed, and orders.py in its working directory.
x-node: &node
  image: shop
  # A list, so that no shell stands between SIGTERM and the node.
  command: [durable, node, --data, /data/node.db, --app, orders]
  init: true
  stop_signal: SIGTERM
  stop_grace_period: 30s
  restart: unless-stopped
  healthcheck:
    test: [CMD, durable, health, --local, --timeout, "3"]
    interval: 10s
    timeout: 10s
    start_period: 60s

x-cluster: &cluster
  CLUSTER_BIND_HOST: 0.0.0.0
  CLUSTER_SEED_NODES: node-1:7800,node-2:7800,node-3:7800
  CLUSTER_SECRET_KEY: ${CLUSTER_SECRET_KEY:?set it to a random key}

services:
  node-1:
    <<: *node
    environment: {<<: *cluster, CLUSTER_NODE_ID: node-1, CLUSTER_ADVERTISE_HOST: node-1}
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    environment: {<<: *cluster, CLUSTER_NODE_ID: node-2, CLUSTER_ADVERTISE_HOST: node-2}
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    environment: {<<: *cluster, CLUSTER_NODE_ID: node-3, CLUSTER_ADVERTISE_HOST: node-3}
    volumes: ["node-3:/data"]

volumes: {node-1: {}, node-2: {}, node-3: {}}
